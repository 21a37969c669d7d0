//! Apache's `vhost_combined`: `host:port`, and then a line of the combined log format.

use std::borrow::Cow;

use roo_route::normal_host_name;

use super::{combined, host, number};
use crate::codec::Request;
use crate::telemetry::access_log::clock::Clock;
use crate::telemetry::access_log::entry::{Note, Summary};

/// Notes the request. Its host is `-` if it has no valid name, so a client cannot add fields to the line.
pub(crate) fn ask(note: &mut Note, request: Option<&Request<'_>>) {
    let name = request.and_then(host).and_then(name_of);
    note.asked.extend_from_slice(name.as_deref().unwrap_or("-").as_bytes());
    note.host_bytes = note.asked.len();

    combined::ask(note, request);
}

/// All spellings of a name become one, so that a site's lines can be selected by it.
fn name_of(authority: &[u8]) -> Option<Cow<'_, str>> {
    let name = std::str::from_utf8(authority).ok()?.split(':').next()?;
    normal_host_name(name).ok()
}

/// Appends the line, with the port that the client has connected to.
pub(crate) fn line(out: &mut Vec<u8>, note: &Note, summary: &Summary<'_>, clock: &Clock) {
    out.extend_from_slice(&note.asked[..note.host_bytes]);
    out.push(b':');
    number(out, summary.peer.ends.destination.port());
    out.push(b' ');

    combined::line(out, note, summary, clock);
}
