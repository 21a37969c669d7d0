//! Request and response headers.

use std::collections::BTreeSet;

use serde_json::Value;

use super::State;
use super::proxy::milliseconds;
use super::syntax::Directive;
use crate::rule::{self, edit_header};
use crate::template::{Piece, Template};
use crate::{general, is_listed, quoted};

/// Variables that only inform an upstream.
pub(super) const INFORMATIVE: &str = "$remote_port $server_addr $server_protocol $msec t=${msec} t=$msec \
    $ssl_early_data $ssl_protocol $ssl_cipher $hostname $upstream_cache_status $proxy_x_forwarded_ssl";

const FORWARDING: &str = "x-forwarded-for x-forwarded-proto x-forwarded-host x-forwarded-port x-real-ip x-request-id";

/// In a forwarding header, these amount to the value that Roo sets.
const USUAL: &str = "$remote_addr $proxy_add_x_forwarded_for $scheme $host $http_host $server_name $server_port \
    $host:$server_port $request_id $x_forwarded_proto $proxy_x_forwarded_*";

/// Roo describes the request to an auth service in its own headers.
const FOR_AUTH_SERVICES: &str = "host x-original-* x-forwarded-* x-real-ip x-scheme x-auth-request-redirect early-data";

/// One edit of a response header, as a directive writes it.
pub(super) struct HeaderEdit<'a> {
    pub(super) directive: &'a Directive,
    pub(super) operation: &'static str,
    pub(super) name: &'a str,
    pub(super) value: &'a str,
}

impl State<'_> {
    pub(super) fn with_response_headers(&self, mut document: Value) -> Value {
        if rule::refuses(&document) && document["respond"].get("body").is_none() || self.is_subrequest {
            return document;
        }

        if self.is("gzip", "on") || self.is("brotli", "on") {
            document["compress"] = true.into();
        }
        let has_files = rule::directory(&document).is_some();
        let lifetime = self.lifetime();
        if lifetime.is_some() {
            self.context.add_to_site(general::EXPIRES);
        }

        for HeaderEdit { directive, operation, name, value } in self.response_edits(lifetime.as_deref()) {
            let mut value = self.expand(value);
            let lower = name.to_ascii_lowercase();
            let is_lifetime =
                lower == "cache-control" && value.start().contains("max-age") && !value.start().contains("max-age=0");
            if is_lifetime
                && rule::forwards(&document)
                && !directive.has("always")
                && !directive.name.starts_with("more")
            {
                self.context.warn(
                    directive.fault("also lets clients cache the upstream's errors; send it from the application"),
                );
            }

            let (operation, name) = match lower.as_str() {
                _ if value.0.is_empty() && operation == "add" => continue,
                _ if name.trim().contains(' ') && operation == "remove" => continue,
                "content-type" if document.get("respond").is_some() => {
                    // A widely copied recipe for CORS lacks the semicolon.
                    document["respond"]["type"] = value.start().replace("plain charset", "plain; charset").into();
                    continue;
                }
                "content-type" if has_files && operation == "add" => ("set", "Content-Type"),
                // Together they replace the upstream's value, or the one that Roo gives a file.
                "cache-control" if (has_files || lifetime.is_some()) && operation == "add" => {
                    if let Some(earlier) = document["headers"]["response"]["set"]["Cache-Control"].as_str() {
                        value = [Piece::Text(format!("{earlier}, "))].into_iter().chain(value.0).collect();
                    }
                    ("set", "Cache-Control")
                }
                _ => (operation, name),
            };

            if let Err(fault) = edit_header(&mut document, "response", operation, name, &value) {
                self.context.warn(directive.fault(format!("of {} is left out: it {fault}", quoted(name))));
            }
        }
        document
    }

    /// The edits in the order in which they apply. `lifetime` is the `Cache-Control` of `expires`.
    pub(super) fn response_edits<'s>(&'s self, lifetime: Option<&'s str>) -> Vec<HeaderEdit<'s>> {
        let mut edits = Vec::new();
        if let Some((directive, value)) = self.get("expires").zip(lifetime) {
            edits.push(HeaderEdit { directive, operation: "set", name: "Cache-Control", value });
        }
        for directive in self.all(&["add_header"]) {
            edits.push(HeaderEdit { directive, operation: "add", name: directive.arg(0), value: directive.arg(1) });
        }
        for directive in self.all(&["more_set_headers", "more_clear_headers"]) {
            for (name, value) in directive.args.iter().map(|pair| pair.split_once(':').unwrap_or((pair, ""))) {
                let operation = if value.trim().is_empty() { "remove" } else { "set" };
                edits.push(HeaderEdit { directive, operation, name, value });
            }
        }
        edits
    }

    /// The `Cache-Control` of `expires`.
    pub(super) fn lifetime(&self) -> Option<String> {
        let expires = self.get("expires")?;
        let seconds = match self.constant(expires, 0).as_deref() {
            Ok("off" | "") => return None,
            Ok(time) if time == "epoch" || time.starts_with('-') => return Some("no-cache".into()),
            Ok("max") => Some(315_360_000),
            Ok(time) => milliseconds(time.trim_start_matches('+')).map(|time| time / 1000),
            Err(_) => None,
        };
        if seconds.is_none() {
            self.context.warn(expires.fault("is left out, so clients cache less; write a fixed time such as 7d"));
        }
        Some(format!("max-age={}", seconds?))
    }

    /// `module` is `proxy` or `grpc`. By default nginx sends the `authority` of the URL as the host.
    pub(super) fn add_request_headers(
        &self,
        document: &mut Value,
        module: &str,
        authority: &str,
    ) -> Result<(), String> {
        let mut has_host = self.is_subrequest;
        let mut seen = BTreeSet::<String>::new();
        for header in self.all(&[&format!("{module}_set_header")]) {
            let name = header.arg(0);
            let written = header.arg(1);
            let warn = |how: &str| self.context.warn(header.fault(format!("of {} {how}", quoted(name))));
            let is_forwarding = is_listed(FORWARDING, &name.to_ascii_lowercase());
            if is_forwarding && is_listed(USUAL, written)
                || self.is_subrequest
                    && is_listed(FOR_AUTH_SERVICES, &name.to_ascii_lowercase())
                    && written.contains('$')
            {
                continue;
            }

            has_host |= name.eq_ignore_ascii_case("host");
            let text = written.replace("$proxy_host", authority).replace("$x_forwarded_scheme", "$scheme");
            let value = self.expand(&text.replace("$request_method", "{method}"));
            if self.origin.is_own_host(name, &value) {
                continue;
            }

            let placeholders = value.with_placeholders();
            let is_copy = placeholders.as_ref().is_ok_and(|it| it.eq_ignore_ascii_case(&format!("{{header.{name}}}")));
            if is_forwarding && (is_copy || placeholders.is_err()) {
                match &value.0[..] {
                    [_, .., Piece::Text(rest)] if name.eq_ignore_ascii_case("x-forwarded-host") => {
                        let [before, after] = ["$host", "{host}"].map(|host| quoted(&format!("{host}{rest}")));
                        warn(&format!("gets Roo's own value; write {before}, which becomes {after}"));
                    }
                    _ => warn("gets Roo's own value; to keep that of a load balancer, set --trusted-proxies"),
                }
                continue;
            }
            let is_lost =
                placeholders.is_err() && (is_listed(INFORMATIVE, written) || name.eq_ignore_ascii_case("forwarded"));
            // Roo accepts no early data, so nginx would not send that header either.
            if is_lost && written != "$ssl_early_data" {
                warn("removes the header: Roo has no such value");
            }

            // nginx sends a repeated header twice, and Roo would keep the last value.
            let lower = name.to_ascii_lowercase();
            let (operation, value) = match is_lost || value.0.is_empty() {
                true if seen.contains(&lower) => continue,
                true => ("remove", Template::default()),
                false if is_forwarding || lower == "host" || seen.insert(lower) => ("set", value),
                false if document["headers"]["request"]["set"][name].as_str() == placeholders.as_deref().ok() => {
                    continue;
                }
                false => ("add", value),
            };
            edit_header(document, "request", operation, name, &value).map_err(|fault| header.fault(fault))?;
        }

        if !has_host && module == "proxy" {
            document["headers"]["request"]["set"]["Host"] = authority.into();
        }
        Ok(())
    }
}
