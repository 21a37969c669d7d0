//! Expands Caddy's placeholders as far as they are known.

use super::routes::State;
use crate::template::{Piece, Template};
use crate::{is_listed, members, texts};

impl State<'_> {
    /// Braces around anything else, as in JSON, are text.
    pub(super) fn expand(&self, text: &str) -> Template {
        let query = "{http.request.uri.prefixed_query}";
        let text = text.replace("?{http.request.uri.query}", query).replace("&{http.request.uri.query}", query);
        let mut parts = text.split('{');
        let start = Piece::Text(parts.next().unwrap_or_default().to_owned());
        let rest = parts.flat_map(|part| match part.split_once('}').filter(|(name, _)| Self::is_placeholder(name)) {
            Some((name, rest)) => {
                let value = self.placeholder(name).unwrap_or_else(|| vec![Piece::Unknown(format!("{{{name}}}"))]);
                [value, vec![Piece::Text(rest.to_owned())]].concat()
            }
            None => vec![Piece::Text(format!("{{{part}"))],
        });
        [start].into_iter().chain(rest).collect()
    }

    /// A value that must be the same for all requests.
    pub(super) fn constant(&self, directive: &str, text: &str) -> Result<String, String> {
        self.expand(text).at_host(&self.site.origin.host).constant().map_err(|fault| self.site.fault(directive, fault))
    }

    fn is_placeholder(name: &str) -> bool {
        let is_word = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        is_word || is_listed("http.* env.* file.*", name)
    }

    fn edits_request_header(&self, name: &str) -> bool {
        let edits = members(&self.fields["headers"]["request"]);
        let mut names = edits.flat_map(|(_, edit)| members(edit).map(|(own, _)| own).chain(texts(edit)));
        names.any(|own| own.eq_ignore_ascii_case(name))
    }

    fn placeholder(&self, name: &str) -> Option<Vec<Piece>> {
        let (origin, text) = (self.site.origin, |text: &str| Piece::Text(text.to_owned()));
        let path = || self.request.fixed_path().map_or(Piece::path(self.request.stage()), text);
        let own = name.strip_prefix("http.request.").unwrap_or(name);
        Some(vec![match own {
            "uri" => return Some(vec![path(), Piece::Query]),
            "orig_uri" => return Some(vec![Piece::path(0), Piece::Query]),
            "hostport" => return Some(vec![Piece::placeholder("host"), text(&origin.port_suffix())]),
            "uri.path" => path(),
            "orig_uri.path" => Piece::path(0),
            "uri.prefixed_query" | "orig_uri.prefixed_query" => Piece::Query,
            "scheme" => text(origin.scheme()),
            "port" => text(&origin.port.to_string()),
            "host" => Piece::placeholder("host"),
            "remote" | "remote.host" | "http.vars.client_ip" => Piece::placeholder("client_ip"),
            "uuid" => Piece::placeholder("request_id"),
            "http.auth.user.id" => Piece::placeholder("user"),
            // Roo would insert the client's value.
            _ if own.strip_prefix("header.").is_some_and(|name| self.edits_request_header(name)) => return None,
            _ if own.starts_with("header.") => Piece::placeholder(own),
            _ => match own.strip_prefix("host.labels.") {
                Some(number) => text(origin.host.rsplit('.').nth(number.parse().ok()?).filter(|label| *label != "*")?),
                None => self.captures.get(name)?.clone(),
            },
        }])
    }
}
