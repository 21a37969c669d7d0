//! Placeholders in the values of edited headers.

pub(crate) const NAMES: &[&str] =
    &["{client_ip}", "{host}", "{scheme}", "{path}", "{method}", "{request_id}", "{user}", "{header.NAME}"];

/// A part of a header value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Literal text.
    Text(String),
    /// `{client_ip}`.
    ClientIp,
    /// `{host}`.
    Host,
    /// `{scheme}`.
    Scheme,
    /// `{path}`, with the query.
    Path,
    /// `{method}`.
    Method,
    /// `{request_id}`.
    RequestId,
    /// `{user}`.
    User,
    /// `{header.NAME}`.
    Header(http::HeaderName),
}

/// The parts of a value; `None` if it has no placeholder. Braces around anything else, as in JSON, are text.
pub fn pieces(value: &http::HeaderValue) -> Option<Vec<Piece>> {
    let mut rest = std::str::from_utf8(value.as_bytes()).ok()?;
    let (mut pieces, mut text) = (Vec::new(), String::new());
    while let Some((before, after)) = rest.split_once('{') {
        text.push_str(before);
        rest = after;
        let end = after.find(['{', '}']).filter(|end| after[*end..].starts_with('}'));
        match end.and_then(|end| Some((placeholder(&after[..end])?, end))) {
            Some((piece, end)) => {
                pieces.extend([Piece::Text(std::mem::take(&mut text)), piece]);
                rest = &after[end + 1..];
            }
            None => text.push('{'),
        }
    }
    if pieces.is_empty() {
        return None;
    }
    pieces.push(Piece::Text(text + rest));
    Some(pieces)
}

fn placeholder(name: &str) -> Option<Piece> {
    Some(match name {
        "client_ip" => Piece::ClientIp,
        "host" => Piece::Host,
        "scheme" => Piece::Scheme,
        "path" => Piece::Path,
        "method" => Piece::Method,
        "request_id" => Piece::RequestId,
        "user" => Piece::User,
        _ => Piece::Header(name.strip_prefix("header.")?.parse().ok()?),
    })
}
