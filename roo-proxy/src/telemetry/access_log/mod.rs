//! The access log: a line for each request, written off the request path.
//!
//! A worker puts lines into a buffer of its own and hands whole buffers to the one thread that writes. The queue between
//! them is bounded: where the disk is slower than the requests, lines are lost and counted, and requests go on.

mod buffer;
mod clock;
mod entry;
mod escape;
mod format;
mod redact;
mod writer;

pub(crate) use buffer::Journal;
pub(crate) use entry::{End, Note, Summary};
pub(crate) use redact::masked;
pub(crate) use writer::Writer;
