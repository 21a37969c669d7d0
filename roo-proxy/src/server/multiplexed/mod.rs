//! What HTTP/2 and HTTP/3 share. Each implements [`RequestStream`], which [`StreamDownstream`] adapts to the request loop.
//!
//! The [`scheduler`] decides which response writes next, and [`turns`] wakes that response. Until then, each protocol's
//! `outflow` holds the response's bytes above `h2` or quinn. HTTP/2 grants a turn when the kernel has little unsent
//! (`net::send_rate`). In HTTP/3, only the stream whose turn it is waits for quinn's send window.

mod downstream;
pub(crate) mod hold;
mod priority;
mod responder;
mod scheduler;
#[cfg(test)]
mod scheduler_test;
mod stream;
mod turns;
mod websocket;

use crate::codec::{self, FIELDS_MAX, Framing, Kind};
use crate::message::failure::Failure;
pub(crate) use downstream::StreamDownstream;
pub(crate) use priority::{Priority, Signal, UPDATE_BYTES_MAX};
pub(crate) use scheduler::SMALL_BYTES_MAX;
pub(crate) use stream::{Head, Headers, RequestStream, STREAM_BUFFER_BYTES, StreamError};
pub(crate) use turns::{Turns, Writer};

/// Refuses more fields than HTTP/1 may have, where cookies are one, however many pieces they came in (RFC 9113 §8.2.3). The
/// length that the client has given, none if there is no body, and otherwise the end of the stream. What follows a request
/// for a WebSocket is no body.
pub(crate) fn frame(request: &codec::Request<'_>, is_end: bool, is_websocket: bool) -> Result<Framing, Failure> {
    let fields = &request.fields;
    if fields.len() > FIELDS_MAX && fields.iter().filter(|field| field.kind != Kind::Cookie).count() > FIELDS_MAX {
        return Err(Failure::HeaderTooLarge);
    }
    Ok(match request.fields.content_length()? {
        Some(_) if is_websocket => {
            return Err(Failure::BadRequest { why: "an upgrade request must not have a body" });
        }
        None if is_websocket => Framing::None,
        // Only chunks have a place for trailers. That the length is kept to, the stream checks.
        Some(_) if !is_end && fields.iter().any(|field| field.name == b"trailer") => Framing::Chunked,
        // DATA frames may still follow and make the request malformed, so it is not complete before the end of the stream.
        Some(0) if !is_end => Framing::Chunked,
        Some(length) => Framing::Length(length),
        None if is_end => Framing::None,
        None => Framing::Chunked,
    })
}
