//! FastCGI 1.0 in the responder role, with one request per connection.

mod cgi;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod request;
mod response;

pub(crate) use cgi::HeadTranslator;
pub(crate) use request::{ParamWriter, write_stdin};
pub(crate) use response::RecordDecoder;

const VERSION: u8 = 1;
const REQUEST_ID: u8 = 1;
const HEADER_BYTES: usize = 8;
const CONTENT_BYTES_MAX: usize = u16::MAX as usize;

const BEGIN_REQUEST: u8 = 1;
const END_REQUEST: u8 = 3;
const PARAMS: u8 = 4;
const STDIN: u8 = 5;
const STDOUT: u8 = 6;
const STDERR: u8 = 7;

/// The header of a record without padding.
fn header(kind: u8, length: usize) -> [u8; HEADER_BYTES] {
    debug_assert!(length <= CONTENT_BYTES_MAX);
    let [high, low] = (length as u16).to_be_bytes();
    [VERSION, kind, 0, REQUEST_ID, high, low, 0, 0]
}
