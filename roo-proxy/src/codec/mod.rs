//! HTTP/1 on the wire (RFC 9112): heads, framing, bodies. No sockets, no routes, no policy.
//!
//! Messages are parsed once, strictly, and written anew from what was understood: nothing of a sender's spelling
//! reaches the other side but the names and values of fields that are for it. What two readers might understand
//! differently is refused. Only responses may deviate from the syntax, where they have one meaning: see `repair`.
//!
//! `proxy_protocol` is the header that may precede HTTP on a connection. `fastcgi` replaces HTTP towards PHP.
//! `shell_word` quotes the arguments of printed commands.

mod capitals;
mod decoder;
mod encoder;
pub(crate) mod fastcgi;
mod field;
mod fields;
mod framing;
mod head;
pub(crate) mod limits;
mod lines;
pub(crate) mod proxy_protocol;
mod repair;
mod request;
mod response;
mod scan;
mod trailers;
pub(crate) mod websocket;

pub(crate) use capitals::{Spellings, write_capitalized, write_capitalized_response_header};
pub(crate) use decoder::{Decoder, Step};
pub(crate) use encoder::Encoder;
pub(crate) use field::{Claim, Field, Kind, normalized};
pub(crate) use fields::{Fields, items};
pub(crate) use framing::Framing;
pub(crate) use head::{FIELDS_MAX, HeadEnd, write_field, write_number};
pub(crate) use lines::{TARGET, TOKEN};
pub(crate) use repair::{may_be_response, repair_response};
pub(crate) use request::{Request, RequestFault, split_raw_query};
pub(crate) use response::Response;
pub(crate) use scan::line_end;
pub(crate) use trailers::only_passable;

/// What is wrong with a message, in words for its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Malformed(pub(crate) &'static str);
