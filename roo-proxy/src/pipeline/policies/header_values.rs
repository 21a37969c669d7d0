//! Header edits whose values depend on the request.

use http::header::COOKIE;
use http::{HeaderName, HeaderValue};
use roo_route::policy::placeholders::{Piece, pieces};
use roo_route::policy::{HeaderRules, is_credential};

use crate::message::cookie;
use crate::message::header_edits::HeaderEdits;
use crate::pipeline::context::RequestContext;

/// Of all values of one direction. A value can repeat a large request header many times.
const BYTES_MAX: usize = 64 * 1024;

/// All `set` and `add` edits of one direction, in their order.
pub(super) struct Templates {
    edits: Vec<Template>,
    /// The request headers for which a placeholder gives the client's value, and not the edited one.
    unedited: Vec<HeaderName>,
}

struct Template {
    name: HeaderName,
    replaces: bool,
    value: HeaderValue,
    pieces: Option<Vec<Piece>>,
}

impl Templates {
    /// Takes `set` and `add` out of `rules` if one of their values has a placeholder.
    pub(super) fn take(rules: &mut HeaderRules) -> Option<Templates> {
        rules.has_placeholders().then(|| {
            let all = rules.set.drain(..).map(|edit| (edit, true)).chain(rules.add.drain(..).map(|edit| (edit, false)));
            let edits = all.map(|((name, value), replaces)| Template { name, replaces, pieces: pieces(&value), value });
            Templates { edits: edits.collect(), unedited: Vec::new() }
        })
    }

    /// As [`Templates::take`]. A visitor reads the response, so no placeholder gives a credential that `request` sets.
    pub(super) fn take_for_response(rules: &mut HeaderRules, request: &HeaderRules) -> Option<Templates> {
        let stored = request.set.iter().chain(&request.add);
        let credentials =
            stored.filter(|(name, value)| is_credential(name.as_str(), &String::from_utf8_lossy(value.as_bytes())));
        Some(Templates { unedited: credentials.map(|(name, _)| name.clone()).collect(), ..Templates::take(rules)? })
    }

    /// The value of each edit; `None` if they are too long together.
    pub(super) fn values(&self, context: &RequestContext<'_>) -> Option<Vec<HeaderValue>> {
        let mut room = BYTES_MAX;
        let value = |template: &Template| {
            let Some(pieces) = &template.pieces else { return Some(template.value.clone()) };
            let mut bytes = Vec::new();
            for piece in pieces {
                write(piece, context, &self.unedited, &mut bytes);
                room.checked_sub(bytes.len())?;
            }
            room -= bytes.len();
            HeaderValue::from_bytes(bytes.trim_ascii()).ok()
        };
        self.edits.iter().map(value).collect()
    }

    /// The values without their placeholders filled in. A client must not suppress an edit by sending a long header.
    pub(super) fn fixed_values(&self) -> Vec<HeaderValue> {
        self.edits.iter().map(|template| template.value.clone()).collect()
    }

    pub(super) fn apply(&self, values: Vec<HeaderValue>, edits: &mut HeaderEdits) {
        for (Template { name, replaces, .. }, value) in self.edits.iter().zip(values) {
            if *replaces { edits.set(name.clone(), value) } else { edits.append(name.clone(), value) }
        }
    }
}

fn write(piece: &Piece, context: &RequestContext<'_>, unedited: &[HeaderName], out: &mut Vec<u8>) {
    // A user name from a token may have any character.
    let mut push = |text: &[u8]| out.extend(text.iter().map(|byte| if byte.is_ascii_control() { b' ' } else { *byte }));
    match piece {
        Piece::Text(text) => push(text.as_bytes()),
        Piece::ClientIp => push(context.client_ip().to_canonical().to_string().as_bytes()),
        Piece::Host => push(context.target.host.as_str().as_bytes()),
        Piece::Scheme => push(if context.is_https() { "https" } else { "http" }.as_bytes()),
        Piece::Path => push(context.request.path.as_bytes()),
        Piece::Method => push(context.request.method.as_bytes()),
        Piece::RequestId => push(context.id.as_str().as_bytes()),
        Piece::User => push(context.user.as_deref().unwrap_or_default().as_bytes()),
        Piece::Header(name) => {
            let values: Vec<&[u8]> = match unedited.contains(name) {
                true => context.original_header(name).collect(),
                false => context.header(name).collect(),
            };
            if name == COOKIE {
                push(&values.into_iter().flat_map(cookie::without_own).collect::<Vec<_>>().join(&b"; "[..]));
            } else {
                push(&values.join(&b", "[..]));
            }
        }
    }
}
