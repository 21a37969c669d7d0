//! Request and response headers.

use serde_json::{Value, json};

use super::State;
use crate::import::rule::{self, edit_header};
use crate::import::template::Template;
use crate::import::{is_listed, quoted};

/// Variables that only inform an upstream.
const INFORMATIVE: &str = "$remote_port $server_addr $server_protocol $request_method $msec t=${msec} t=$msec \
    $ssl_early_data $ssl_protocol $ssl_cipher $hostname $upstream_cache_status $proxy_x_forwarded_ssl";

impl State<'_> {
    pub(super) fn with_response_headers(&self, mut document: Value) -> Value {
        if rule::refuses(&document) && document["respond"].get("body").is_none() {
            return document;
        }
        if self.is("gzip", "on") || self.is("brotli", "on") {
            document["compress"] = true.into();
        }
        let mut edits: Vec<_> =
            self.all(&["add_header"]).into_iter().map(|it| (it, "add", it.arg(0), it.arg(1))).collect();
        for more in self.all(&["more_set_headers", "more_clear_headers"]) {
            let pairs = more.args.iter().map(|pair| pair.split_once(':').unwrap_or((pair, "")));
            edits.extend(
                pairs.map(|(name, value)| (more, if value.trim().is_empty() { "remove" } else { "set" }, name, value)),
            );
        }
        for (directive, operation, name, value) in edits {
            let (value, has_files) = (self.expand(value), rule::directory(&document).is_some());
            let operation = match name.to_ascii_lowercase().as_str() {
                _ if value.0.is_empty() && operation == "add" => continue,
                _ if name.trim().contains(' ') && operation == "remove" => continue,
                "content-type" if document.get("respond").is_some() => {
                    // A widely copied recipe for CORS lacks the semicolon.
                    document["respond"]["type"] = value.start().replace("plain charset", "plain; charset").into();
                    continue;
                }
                "cache-control" if has_files && value.start().contains("immutable") => {
                    document["files"]["immutable"] = json!(["/"]);
                    continue;
                }
                "cache-control" | "content-type" if has_files && operation == "add" => "set",
                _ => operation,
            };
            if let Err(fault) = edit_header(&mut document, "response", operation, name, &value) {
                self.context.warn(directive.fault(format!("of {} is left out: it {fault}", quoted(name))));
            }
        }
        document
    }

    /// `module` is `proxy` or `grpc`. By default nginx sends the `authority` of the URL as the host.
    pub(super) fn add_request_headers(
        &self,
        document: &mut Value,
        module: &str,
        authority: &str,
    ) -> Result<(), String> {
        let mut has_host = false;
        for header in self.all(&[&format!("{module}_set_header")]) {
            let (name, written) = (header.arg(0), header.arg(1));
            if rule::is_forwarding(name) && written.contains('$') {
                continue;
            }
            has_host |= name.eq_ignore_ascii_case("host");
            let value =
                self.expand(&written.replace("$proxy_host", authority).replace("$x_forwarded_scheme", "$scheme"));
            let is_lost = is_listed(INFORMATIVE, written) && value.with_placeholders().is_err();
            if is_lost {
                self.context
                    .warn(header.fault(format!("of {} removes the header: Roo has no such value", quoted(name))));
            }
            let (operation, value) =
                if is_lost || value.0.is_empty() { ("remove", Template::default()) } else { ("set", value) };
            edit_header(document, "request", operation, name, &value).map_err(|fault| header.fault(fault))?;
        }
        if !has_host && module == "proxy" {
            document["headers"]["request"]["set"]["Host"] = authority.into();
        }
        Ok(())
    }
}
