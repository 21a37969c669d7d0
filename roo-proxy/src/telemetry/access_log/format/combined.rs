//! The combined log format: `client - user [time] "request" status bytes "referer" "agent"`.

use super::{FIELD_BYTES_MAX, cut, field, number, path};
use crate::codec::Request;
use crate::config::AccessFormat;
use crate::telemetry::access_log::clock::Clock;
use crate::telemetry::access_log::entry::{Note, Summary};
use crate::telemetry::access_log::escape::{escaped, quoted};
use crate::telemetry::access_log::redact::masked;

const FORMAT: AccessFormat = AccessFormat::Combined;

/// Notes the request, and behind it what stands behind the answer.
pub(crate) fn ask(note: &mut Note, request: Option<&Request<'_>>) {
    let out = &mut note.asked;
    out.push(b'"');
    if let Some(request) = request {
        escaped(out, request.method.as_bytes(), FORMAT);
        out.push(b' ');
        masked(out, path(request), FORMAT);
        out.push(b' ');
        out.extend_from_slice(version(request).as_bytes());
    }
    out.extend_from_slice(b"\" ");
    note.split = out.len();
    let value = |name| request.and_then(|request| field(request, name));
    out.extend_from_slice(b" \"");
    match value("referer") {
        Some(referer) => masked(out, referer, FORMAT),
        None => out.push(b'-'),
    }
    out.extend_from_slice(b"\" ");
    quoted(out, value("user-agent").unwrap_or(b"-"), FORMAT);
}

pub(super) fn version(request: &Request<'_>) -> &'static str {
    match request.version {
        http::Version::HTTP_10 => "HTTP/1.0",
        http::Version::HTTP_2 => "HTTP/2.0",
        http::Version::HTTP_3 => "HTTP/3.0",
        _ => "HTTP/1.1",
    }
}

/// Appends the line.
pub(crate) fn line(out: &mut Vec<u8>, note: &Note, summary: &Summary<'_>, clock: &Clock) {
    let (request, behind) = note.asked[note.host_bytes..].split_at(note.split - note.host_bytes);
    match note.behind {
        Some(client) => out.extend_from_slice(summary.address_text(client).as_bytes()),
        None => out.extend_from_slice(summary.peer_text().as_bytes()),
    }
    out.extend_from_slice(b" - ");
    // fail2ban tells a wrong password from the first challenge by the name. Apache also writes `""` for an empty one.
    match (note.user.as_deref(), note.refused_user.as_deref()) {
        (None, Some("" | "-")) => out.extend_from_slice(b"\"\""),
        (None, None) | (Some(""), _) => out.push(b'-'),
        (Some(user), _) | (None, Some(user)) => unquoted(out, cut(user.as_bytes(), FIELD_BYTES_MAX)),
    }
    out.extend_from_slice(b" [");
    clock.write(out, summary.began);
    out.extend_from_slice(b"] ");
    out.extend_from_slice(request);
    number(out, summary.status);
    out.push(b' ');
    number(out, summary.sent);
    out.extend_from_slice(behind);
    out.push(b'\n');
}

/// Appends a field without quotes, which a space would end.
fn unquoted(out: &mut Vec<u8>, text: &[u8]) {
    for (index, word) in text.split(|byte| *byte == b' ').enumerate() {
        if index > 0 {
            out.extend_from_slice(b"\\x20");
        }
        escaped(out, word, FORMAT);
    }
}
