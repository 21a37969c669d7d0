//! `header`, `request_header`, `header_up` and `header_down`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::routes::State;
use crate::template::Template;
use crate::{is_listed, members, rule, texts};

/// When Caddy edits a response's headers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Before there is a response, whose own headers are then added.
    Early,
    /// `header_down` edits only the upstream's values.
    Upstream,
    /// When the response is written. The last handler comes first.
    Deferred(std::cmp::Reverse<usize>),
}

#[derive(Clone)]
pub(super) struct ResponseEdit {
    phase: Phase,
    /// `add`, `set`, `default` or `remove`.
    operation: &'static str,
    name: String,
    value: Template,
    /// Whether its route has the matcher `file`.
    pub(super) is_for_files: bool,
}

impl ResponseEdit {
    pub(super) fn is_early(&self) -> bool {
        self.phase == Phase::Early
    }
}

/// What all edits do to one header.
#[derive(Default)]
struct EditedHeader<'a> {
    name: &'a str,
    values: Vec<&'a Template>,
    default: Option<&'a Template>,
    drops_upstreams: bool,
    is_for_files: bool,
}

impl State<'_> {
    /// For the edits of `reverse_proxy`, `upstream` is the address that its placeholders stand for.
    pub(super) fn headers(&mut self, edits: &Value, upstream: Option<&str>) -> Result<(), String> {
        let site = self.site;
        let response = &edits["response"];
        site.check_fields(edits, "request response")?;
        site.check_fields(&edits["request"], "add set delete")?;
        site.check_fields(response, "add set delete deferred require replace")?;

        let left_out = |what: &str| {
            site.context.warn(site.fault("header", format!("{what}, and is left out; see `headers.response`")))
        };
        if response.get("replace").is_some() {
            left_out("replaces a part of a response header");
        }

        let required = &response["require"];
        let is_default = members(required).count() == 1
            && members(&required["headers"]).next().is_some()
            && members(&required["headers"])
                .all(|(name, value)| value.is_null() && response["set"].get(name).is_some());
        let phase = match upstream {
            Some(_) => Phase::Upstream,
            None if response["deferred"] == true || is_default => Phase::Deferred(std::cmp::Reverse(self.edits.len())),
            None => Phase::Early,
        };

        for (side, own) in members(edits) {
            if side == "response" && !required.is_null() && !is_default {
                left_out("depends on the response");
                continue;
            }

            for (operation, name, mut value) in operations(own) {
                if let Some((address, (host, _))) = upstream.and_then(|it| Some((it, it.rsplit_once(':')?))) {
                    value = value.replace("{http.reverse_proxy.upstream.hostport}", address.trim_end_matches(":443"));
                    value = value.replace("{http.reverse_proxy.upstream.host}", host);
                }
                site.context.spend(1 + members(&self.fields["headers"]["request"]["set"]).count() / 8)?;

                let operation =
                    if side == "response" && is_default && operation == "set" { "default" } else { operation };
                let edit = ResponseEdit {
                    phase,
                    operation,
                    name: name.to_owned(),
                    value: self.expand(&value),
                    is_for_files: false,
                };
                self.add_header_edit(side, edit, &value)?;
            }
        }
        Ok(())
    }

    /// Applies an edit of the request, or keeps one of the response. `written` is its value before expansion.
    fn add_header_edit(&mut self, side: &str, edit: ResponseEdit, written: &str) -> Result<(), String> {
        let site = self.site;
        let name = edit.name.as_str();
        let checked = match edit.operation {
            _ if name.contains('*') => Err("has a wildcard; name each header".to_owned()),
            "default" => edit.value.constant().map(drop),
            _ if side == "response" => edit.value.with_placeholders().map(drop),
            _ if is_usual_forwarding(name, written) || site.origin.is_own_host(name, &edit.value) => Ok(()),
            _ => rule::edit_header(&mut self.fields, side, edit.operation, name, &edit.value),
        };

        match (side, checked) {
            ("response", Ok(())) => self.edits.push(edit),
            ("response", Err(fault)) => site.context.warn(site.fault(name, format!("is left out: it {fault}"))),
            (_, checked) => checked.map_err(|fault| site.fault(name, fault))?,
        }
        Ok(())
    }

    /// By the header's name in lower case.
    fn edited(&self, is_file: bool) -> BTreeMap<String, EditedHeader<'_>> {
        let mut edits = Vec::from_iter(self.edits.iter().filter(|edit| is_file || !edit.is_for_files));
        let mut headers = BTreeMap::<String, EditedHeader<'_>>::new();
        edits.sort_by_key(|edit| edit.phase);
        for ResponseEdit { phase, operation, name, value, is_for_files } in edits {
            let header = headers
                .entry(name.to_ascii_lowercase())
                .or_insert_with(|| EditedHeader { name, ..EditedHeader::default() });
            header.is_for_files |= is_for_files;
            if matches!(*operation, "set" | "remove") {
                header.drops_upstreams |= *phase != Phase::Early;
                header.values.retain(|_| *phase == Phase::Upstream);
                header.default = None;
            }
            match *operation {
                "default" if header.values.is_empty() => header.default = header.default.or(Some(value)),
                "add" | "set" => header.values.push(value),
                _ => {}
            }
        }
        headers
    }

    /// Writes `headers.response`, whose form depends on what answers, and `files.headers`.
    pub(super) fn add_response_headers(&self, document: &mut Value) -> Result<(), String> {
        let forwards = rule::forwards(document);
        for header in self.edited(true).into_values().filter(|header| header.is_for_files) {
            if rule::directory(document).is_some() {
                let values = header.values.into_iter().chain(header.default).map(Template::with_placeholders);
                document["files"]["headers"][header.name] = values.collect::<Result<Vec<_>, _>>()?.join(", ").into();
            } else if forwards && !self.is_beside_files {
                let fault = "depends on a file that the upstream serves, and is left out; match by path alone";
                self.site.context.warn(self.site.fault(header.name, fault));
            }
        }
        for (lower, EditedHeader { name, values, mut default, drops_upstreams, .. }) in self.edited(false) {
            // Caddy's file server sends these too, so no default applies, and it adds to `Vary`.
            default.take_if(|_| {
                rule::directory(document).is_some() && is_listed("content-type etag last-modified", &lower)
            });
            let adds = !drops_upstreams && (forwards || lower == "vary");
            if drops_upstreams && values.is_empty() {
                rule::edit_header(document, "response", "remove", name, &Template::default())?;
            }
            for (at, value) in values.into_iter().enumerate() {
                rule::edit_header(document, "response", if adds || at > 0 { "add" } else { "set" }, name, value)?;
            }
            if let Some(value) = default {
                document["headers"]["response"]["default"][name] = value.start().into();
            }
        }
        Ok(())
    }
}

/// The operation, the header's name and the value of each edit of a request or a response.
fn operations(edits: &Value) -> impl Iterator<Item = (&'static str, &str, String)> {
    let written = ["add", "set"].into_iter().flat_map(move |operation| {
        members(&edits[operation]).flat_map(move |(name, all)| {
            let all = Vec::from_iter(texts(all).map(str::to_owned));
            let values = if operation == "add" { all } else { vec![all.join(",")] };
            values.into_iter().map(move |value| (operation, name, value))
        })
    });
    written.chain(texts(&edits["delete"]).map(|it| ("remove", it, String::new())))
}

/// Whether Roo sends this request header with the same value by itself.
pub(super) fn is_usual_forwarding(name: &str, value: &str) -> bool {
    let usual = match name.to_ascii_lowercase().as_str() {
        "x-forwarded-for" | "x-real-ip" => "remote remote.host http.vars.client_ip",
        "x-forwarded-proto" => "scheme",
        "x-forwarded-host" => "host hostport",
        "x-forwarded-port" => "port local.port server_port",
        "x-request-id" => "uuid",
        _ => "",
    };
    let placeholder = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    placeholder.is_some_and(|own| is_listed(usual, own.trim_start_matches("http.request.")))
}
