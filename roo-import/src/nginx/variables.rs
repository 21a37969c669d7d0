//! Expands nginx's variables as far as they are known.

use super::locations::expression;
use super::syntax::{Directive, named};
use super::{State, servers};
use crate::pattern::Unit;
use crate::template::{Piece, Template};

/// Of maps that use other maps.
const DEPTH_MAX: usize = 4;

impl State<'_> {
    pub(super) fn expand(&self, text: &str) -> Template {
        self.expand_at(text, 0)
    }

    /// An argument that must be the same for all requests.
    pub(super) fn constant(&self, directive: &Directive, at: usize) -> Result<String, String> {
        self.expand(directive.arg(at)).at_host(&self.origin.host).constant().map_err(|fault| directive.fault(fault))
    }

    fn expand_at(&self, text: &str, depth: usize) -> Template {
        if self.context.spend(1 + text.len() / 32).is_err() {
            return Template(vec![Piece::Unknown(String::new())]);
        }
        let text = text.replace("$query_string", "$args");
        let text = if text.contains("?$args&") { text.replace("?$args&", "?") + "&$args" } else { text };
        let before_query = ["$is_args$args", "?$args", "&$args"].iter().find_map(|end| text.strip_suffix(end));
        let mut parts = before_query.unwrap_or(&text).split('$');
        let start = Piece::Text(parts.next().unwrap_or_default().to_owned());
        let rest = parts.flat_map(|part| {
            let (name, rest) = match part.strip_prefix('{') {
                Some(braced) => braced.split_once('}').unwrap_or((braced, "")),
                None if part.starts_with(|c: char| c.is_ascii_digit()) => part.split_at(1),
                None => {
                    part.split_at(part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len()))
                }
            };
            let value = self.variable(&name.to_ascii_lowercase(), depth);
            value
                .unwrap_or_else(|| vec![Piece::Unknown(format!("${name}"))])
                .into_iter()
                .chain([Piece::Text(rest.to_owned())])
        });
        [start].into_iter().chain(rest).chain(before_query.map(|_| Piece::Query)).collect()
    }

    fn variable(&self, name: &str, depth: usize) -> Option<Vec<Piece>> {
        if let Some(value) = self.variables.get(name) {
            return Some(value.0.clone());
        }
        if let Some(map) = self.http.definition("map", name) {
            return (depth < DEPTH_MAX).then(|| self.mapped(map, depth + 1)).flatten().map(|value| value.0);
        }
        let text = |text: &str| Piece::Text(text.to_owned());
        Some(vec![match name {
            "http_host" => return Some(vec![Piece::placeholder("host"), text(&self.origin.port_suffix())]),
            "request_uri" => return Some(vec![Piece::path(0), Piece::Query]),
            "uri" | "document_uri" | "fastcgi_script_name" => {
                self.request.fixed_path().map_or(Piece::path(self.request.stage()), text)
            }
            "scheme" => text(self.origin.scheme()),
            "https" => text(if self.origin.is_https { "on" } else { "" }),
            "server_port" => text(&self.origin.port.to_string()),
            "server_name" => text(servers::names(self.server).next()?.trim_start_matches('.')),
            "host" | "request_id" => Piece::placeholder(name),
            "remote_addr" | "proxy_add_x_forwarded_for" => Piece::placeholder("client_ip"),
            "remote_user" => Piece::placeholder("user"),
            // Without a subrequest it has no value.
            _ if self.all(&["auth_request_set"]).iter().any(|set| set.arg(0).get(1..) == Some(name)) => text(""),
            _ => Piece::placeholder(&format!("header.{}", name.strip_prefix("http_")?.replace('_', "-"))),
        }])
    }

    /// The value of a map whose source is the same for all requests.
    fn mapped(&self, map: &Directive, depth: usize) -> Option<Template> {
        self.context.spend(map.block.len()).ok()?;
        let source = self.expand_at(map.arg(0), depth).at_host(&self.origin.host).constant().ok()?;
        if map.block.iter().any(|entry| matches!(entry.name.as_str(), "hostnames" | "include")) {
            return None;
        }
        let mut found = map.block.iter().find(|entry| entry.name.eq_ignore_ascii_case(&source));
        for entry in map.block.iter().filter(|entry| entry.name.starts_with('~')) {
            let text = expression(entry.name.split_at(if entry.name.starts_with("~*") { 2 } else { 1 }))?;
            if found.is_none() && self.context.patterns.get(&text)?.matches(&source) {
                // It may have groups of the expression.
                found = Some(Some(entry).filter(|entry| !entry.arg(0).contains('$'))?);
            }
        }
        Some(self.expand_at(found.or(named(&map.block, "default").next()).map_or("", |entry| entry.arg(0)), depth))
    }

    pub(super) fn forget_groups(&mut self) {
        self.variables.retain(|name, _| !name.starts_with(|c: char| c.is_ascii_digit()));
    }

    /// Sets the groups of an expression that has matched the path.
    pub(super) fn capture(&mut self, text: &str) {
        self.forget_groups();
        let Some(pattern) = self.context.patterns.for_path(text, Unit::Byte) else { return };
        for (number, name) in pattern.0.capture_names().enumerate().skip(1) {
            let group = Piece::group(pattern.as_str(), number, self.request.stage());
            for name in name.map(str::to_ascii_lowercase).into_iter().chain([number.to_string()]) {
                self.variables.insert(name, Template(vec![group.clone()]));
            }
        }
    }
}
