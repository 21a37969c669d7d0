//! The usual capitals of header names. HTTP/2 has only lower case, but some HTTP/1 servers and clients compare names by
//! case. For example, firmware updaters look for `Content-Length: `.
//!
//! In HTTP/1, Roo therefore uses the conventional form for its own headers, and for those of HTTP/2 and HTTP/3 clients.

use std::sync::Arc;

use bytes::BytesMut;

use super::write_field;

/// Writes a header line whose `name` is in lower case, with the name as HTTP/1 clients spell it.
pub(crate) fn write_capitalized(out: &mut BytesMut, name: &[u8], value: &[u8]) {
    if let Some(spelled) = irregular(name).or_else(|| frequent(name)) {
        return write_field(out, spelled, value);
    }
    let start = out.len();
    write_field(out, name, value);
    let mut starts_word = true;
    for byte in &mut out[start..start + name.len()] {
        if starts_word {
            byte.make_ascii_uppercase();
        }
        starts_word = *byte == b'-';
    }
}

/// As [`write_capitalized`], but faster for the names that most responses have.
pub(crate) fn write_capitalized_response_header(out: &mut BytesMut, name: &[u8], value: &[u8]) {
    let Some(start) = frequent_in_responses(name) else { return write_capitalized(out, name, value) };
    out.extend_from_slice(start.as_bytes());
    out.extend_from_slice(value);
    out.extend_from_slice(b"\r\n");
}

/// The names of an upstream's response that [`write_capitalized`] would spell differently. For example, S3 clients take
/// the key `sha256` from `x-amz-meta-sha256`, so a cached response must not make that `X-Amz-Meta-Sha256`.
#[derive(Clone)]
pub(crate) struct Spellings(Arc<[Box<[u8]>]>);

impl Spellings {
    /// `None` if there is no such name. The names that most responses have always get their usual capitals.
    pub(crate) fn of<'a>(names: impl Iterator<Item = &'a [u8]>) -> Option<Spellings> {
        let mut unusual = Vec::new();
        let mut line = BytesMut::new();
        for name in names {
            let lower_case = name.to_ascii_lowercase();
            line.clear();
            write_capitalized(&mut line, &lower_case, b"");
            if !line.starts_with(name) && frequent_in_responses(&lower_case).is_none() {
                unusual.push(Box::from(name));
            }
        }
        (!unusual.is_empty()).then(|| Spellings(unusual.into()))
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.0.iter().map(AsRef::as_ref).find(|spelled: &&[u8]| spelled.eq_ignore_ascii_case(name))
    }

    /// The memory that the names take.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|name| name.len() + size_of::<Box<[u8]>>()).sum()
    }
}

/// With the separator, so that the line takes one copy less, which pays for the lookup.
#[inline(always)]
fn frequent_in_responses(name: &[u8]) -> Option<&'static str> {
    Some(match name {
        b"accept-ranges" => "Accept-Ranges: ",
        b"age" => "Age: ",
        b"alt-svc" => "Alt-Svc: ",
        b"cache-control" => "Cache-Control: ",
        b"cache-status" => "Cache-Status: ",
        b"content-encoding" => "Content-Encoding: ",
        b"content-type" => "Content-Type: ",
        b"date" => "Date: ",
        b"etag" => "ETag: ",
        b"last-modified" => "Last-Modified: ",
        b"location" => "Location: ",
        b"server" => "Server: ",
        b"strict-transport-security" => "Strict-Transport-Security: ",
        b"vary" => "Vary: ",
        b"x-content-type-options" => "X-Content-Type-Options: ",
        _ => return None,
    })
}

/// Names that most requests have. A lookup costs less than capitalizing them.
fn frequent(name: &[u8]) -> Option<&'static str> {
    Some(match name {
        b"accept" => "Accept",
        b"accept-encoding" => "Accept-Encoding",
        b"accept-language" => "Accept-Language",
        b"referer" => "Referer",
        b"user-agent" => "User-Agent",
        _ => return None,
    })
}

/// Names that are not simply capitalized word by word.
fn irregular(name: &[u8]) -> Option<&'static str> {
    Some(match name {
        b"content-id" => "Content-ID",
        b"content-md5" => "Content-MD5",
        b"dnt" => "DNT",
        b"etag" => "ETag",
        b"last-event-id" => "Last-Event-ID",
        b"mime-version" => "MIME-Version",
        b"sec-websocket-accept" => "Sec-WebSocket-Accept",
        b"sec-websocket-extensions" => "Sec-WebSocket-Extensions",
        b"sec-websocket-key" => "Sec-WebSocket-Key",
        b"sec-websocket-protocol" => "Sec-WebSocket-Protocol",
        b"sec-websocket-version" => "Sec-WebSocket-Version",
        b"soapaction" => "SOAPAction",
        b"www-authenticate" => "WWW-Authenticate",
        b"x-api-key" => "X-API-Key",
        b"x-csrf-token" => "X-CSRF-Token",
        b"x-http-method-override" => "X-HTTP-Method-Override",
        b"x-real-ip" => "X-Real-IP",
        b"x-xsrf-token" => "X-XSRF-TOKEN",
        b"x-xss-protection" => "X-XSS-Protection",
        _ => return None,
    })
}
