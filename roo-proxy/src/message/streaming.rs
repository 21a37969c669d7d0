//! Recognizes streams by their headers.

use crate::codec::{Fields, Response};

pub(crate) const EVENT_STREAM: &str = "text/event-stream";

/// The types whose client may stop reading for minutes.
pub(crate) const AUDIO_AND_VIDEO: [&str; 2] = ["audio/", "video/"];

/// Whether the `Content-Type` starts with one of `prefixes`.
pub(crate) fn has_type(fields: &Fields<'_>, prefixes: &[&str]) -> bool {
    let field = fields.iter().find(|field| field.name.eq_ignore_ascii_case(b"content-type"));
    field.is_some_and(|field| starts_with_any(field.value, prefixes))
}

/// Whether a `Content-Type` starts with one of `prefixes`.
pub(crate) fn starts_with_any(content_type: &[u8], prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| {
        content_type.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
    })
}

/// Whether the body is a stream of messages: gRPC, gRPC-Web, Connect or server-sent events.
pub(crate) fn is_stream(fields: &Fields<'_>) -> bool {
    has_type(fields, &["application/grpc", "application/connect+", EVENT_STREAM])
}

pub(crate) fn is_event_stream(fields: &Fields<'_>) -> bool {
    has_type(fields, &[EVENT_STREAM])
}

/// Whether a response is for a player, which may skip most of it, or wants the newest frame.
pub(crate) fn is_media(response: &Response<'_>) -> bool {
    response.status == 206 || has_type(&response.fields, &["video/", "audio/", "multipart/x-mixed-replace"])
}

/// Whether a response has `X-Accel-Buffering: no`.
pub(crate) fn forbids_buffering(fields: &Fields<'_>) -> bool {
    fields
        .iter()
        .any(|field| field.name.eq_ignore_ascii_case(b"x-accel-buffering") && field.value.eq_ignore_ascii_case(b"no"))
}
