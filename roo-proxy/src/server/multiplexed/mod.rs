//! One request on a stream of HTTP/2 or HTTP/3. Each protocol implements [`RequestStream`]; the rest is shared.

mod downstream;
mod exchange;
mod relay;
mod stream;
mod websocket;

pub(crate) use downstream::Downlink;
pub(crate) use exchange::{answer, frame};
pub(crate) use stream::{Head, Headers, RequestStream, StreamError};
