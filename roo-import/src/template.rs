//! Text with nginx's variables or Caddy's placeholders, and its form in a header, a redirect and a rewrite.

use serde_json::{Value, json};

use super::{pattern, quoted};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Piece {
    Text(String),
    /// One of Roo's, without the braces.
    Placeholder(String),
    /// A group of an expression, which was matched against the path after `stage` rewrites.
    Group {
        pattern: String,
        name: String,
        stage: usize,
    },
    /// The query with its `?`, if there is one.
    Query,
    /// By its name in the original.
    Unknown(String),
}

pub(super) const WHOLE_PATH: &str = "^(.*)$";

impl Piece {
    pub(super) fn path(stage: usize) -> Self {
        Self::group(WHOLE_PATH, 1, stage)
    }

    pub(super) fn group(pattern: &str, number: usize, stage: usize) -> Self {
        Self::Group { pattern: pattern.to_owned(), name: number.to_string(), stage }
    }

    pub(super) fn placeholder(name: &str) -> Self {
        Self::Placeholder(name.to_ascii_lowercase())
    }

    fn refusal(&self) -> String {
        let what = match self {
            Self::Unknown(name) | Self::Placeholder(name) => quoted(name),
            _ => "a part of the URL".to_owned(),
        };
        format!("uses {what}, which Roo cannot insert there; write a fixed value")
    }
}

/// No text is empty or follows another.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Template(pub(super) Vec<Piece>);

impl FromIterator<Piece> for Template {
    fn from_iter<I: IntoIterator<Item = Piece>>(all: I) -> Self {
        let mut pieces = Vec::new();
        for piece in all {
            match (pieces.last_mut(), piece) {
                (Some(Piece::Text(last)), Piece::Text(text)) => last.push_str(&text),
                (_, Piece::Text(text)) if text.is_empty() => {}
                (_, piece) => pieces.push(piece),
            }
            // Variables can double each other.
            if pieces.len() > 64 || matches!(pieces.last(), Some(Piece::Text(text)) if text.len() > 16 << 10) {
                return Self(vec![Piece::Unknown("a value that is too long".into())]);
            }
        }
        Self(pieces)
    }
}

impl Template {
    pub(super) fn of(text: &str) -> Self {
        Self::from_iter([Piece::Text(text.to_owned())])
    }

    /// The text before the first variable.
    pub(super) fn start(&self) -> &str {
        if let Some(Piece::Text(text)) = self.0.first() { text } else { "" }
    }

    pub(super) fn constant(&self) -> Result<String, String> {
        match self.0.iter().find(|piece| !matches!(piece, Piece::Text(_))) {
            Some(piece) => Err(piece.refusal()),
            None => Ok(self.start().to_owned()),
        }
    }

    pub(super) fn has_query(&self) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Text(text) if text.contains('?')) || *piece == Piece::Query)
    }

    /// Followed by the request's query.
    pub(super) fn with_query(mut self) -> Self {
        self.0.extend((!self.0.contains(&Piece::Query)).then_some(Piece::Query));
        self
    }

    /// With the name in place of `{host}`, unless it is a wildcard.
    pub(super) fn at_host(self, host: &str) -> Self {
        let is_known = |piece: &Piece| *piece == Piece::placeholder("host") && !host.starts_with('*');
        self.0.into_iter().map(|piece| if is_known(&piece) { Piece::Text(host.into()) } else { piece }).collect()
    }

    /// With Roo's placeholders, as for a header.
    pub(super) fn with_placeholders(&self) -> Result<String, String> {
        let (mut value, mut pieces) = (String::new(), self.0.iter());
        while let Some(piece) = pieces.next() {
            match piece {
                Piece::Text(text) => value.push_str(text),
                Piece::Placeholder(name) => value.extend(["{", name, "}"]),
                _ if *piece == Piece::path(0) && pieces.next() == Some(&Piece::Query) => value.push_str("{path}"),
                _ => return Err(piece.refusal()),
            }
        }
        Ok(value)
    }

    /// An entry of `files.try`.
    pub(super) fn file(&self, stage: usize) -> Result<String, String> {
        let part = |piece: &Piece| match piece {
            Piece::Text(text) => Ok(text.clone()),
            _ if *piece == Piece::path(stage) => Ok("{path}".to_owned()),
            _ => Err(piece.refusal()),
        };
        self.0.iter().map(part).collect()
    }

    /// The field `redirect`.
    pub(super) fn redirect(&self, status: u16) -> Result<Value, String> {
        if let Ok(to) = self.with_placeholders() {
            return Ok(json!({ "to": to, "status": status }));
        }
        let (from, to) = self.with_groups(0, true)?;
        Ok(json!({ "from": pattern::with_query(from), "to": to, "status": status }))
    }

    /// An item of the field `rewrite` that replaces the path and the query.
    pub(super) fn rewrite(&self, stage: usize) -> Result<Value, String> {
        let (pieces, end) = self.0.strip_suffix(&[Piece::Query]).map_or((&self.0[..], "?"), |pieces| (pieces, ""));
        let own = Self(pieces.to_vec());
        let (from, to) = own.with_groups(stage, false)?;
        Ok(json!({ "from": pattern::whole(from), "to": format!("{}{end}", to.trim_end_matches('?')) }))
    }

    /// The one expression that its groups are of, and the replacement.
    fn with_groups(&self, own_stage: usize, is_redirect: bool) -> Result<(&str, String), String> {
        let (mut from, mut to) = (None, String::new());
        for (at, piece) in self.0.iter().enumerate() {
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
            let needs_braces = matches!(self.0.get(at + 1), Some(Piece::Text(next)) if next.starts_with(is_name));
            match piece {
                Piece::Text(text) => to.push_str(&text.replace('$', "$$").replace(' ', "%20")),
                Piece::Group { pattern, name, stage }
                    if *stage == own_stage && *from.get_or_insert(pattern) == pattern =>
                {
                    to.extend(if needs_braces { ["${", name, "}"] } else { ["$", name, ""] });
                }
                Piece::Placeholder(name) if is_redirect && name == "host" => to.push_str("{host}"),
                Piece::Query if is_redirect => to.push_str(if to.contains('?') { "" } else { "$query" }),
                _ => return Err(piece.refusal()),
            }
        }
        Ok((from.map_or("^/.*$", String::as_str), to))
    }
}
