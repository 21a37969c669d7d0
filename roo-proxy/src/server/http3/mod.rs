//! HTTP/3 towards clients (RFC 9114): Roo's own framing and QPACK on the streams of quinn.
//!
//! Each UDP socket belongs to one worker, which runs a QUIC endpoint on it. Requests continue in `exchange`.

mod connection;
mod control;
mod endpoint;
mod error;
mod flood_budget;
mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub(super) mod fuzz;
mod handshake;
mod outflow;
mod qpack;
mod receive_window;
mod request;
mod send_window;
mod socket;
mod stream;

pub(crate) use endpoint::{CLOSE_TIMEOUT, listen};
