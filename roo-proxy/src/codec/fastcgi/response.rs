//! Reads the records of a response.

use super::{END_REQUEST, HEADER_BYTES, REQUEST_ID, STDERR, STDOUT, VERSION};
use crate::codec::Malformed;

/// Of more error output, the middle is dropped: a fatal error comes last.
pub(super) const STDERR_BYTES_MAX: usize = 8192;

/// The content of `FCGI_END_REQUEST`, and the position of `protocolStatus` in it.
const END_BYTES: usize = 8;
const PROTOCOL_STATUS: usize = 4;

/// Separates the output and the error output, however the input is split.
#[derive(Default)]
pub(crate) struct RecordDecoder {
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    /// What is left of the current record.
    content: usize,
    padding: usize,
    has_ended: bool,
    stderr: Vec<u8>,
}

impl RecordDecoder {
    /// Moves the output in `bytes` to their front, and returns its length. Bytes after the end of the request are ignored.
    pub(crate) fn decode(&mut self, bytes: &mut [u8]) -> Result<usize, Malformed> {
        let (mut read, mut written) = (0, 0);
        while read < bytes.len() && !self.has_ended {
            if self.content == 0 {
                self.read_framing(bytes[read])?;
                read += 1;
                continue;
            }
            let length = self.content.min(bytes.len() - read);
            match self.header[1] {
                STDOUT => {
                    bytes.copy_within(read..read + length, written);
                    written += length;
                }
                STDERR => self.add_stderr(&bytes[read..][..length]),
                _ => self.read_end(&bytes[read..][..length])?,
            }
            self.content -= length;
            read += length;
        }
        Ok(written)
    }

    /// Whether the application has completed the request.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(crate) fn stderr(&self) -> &[u8] {
        &self.stderr
    }

    fn add_stderr(&mut self, bytes: &[u8]) {
        const GAP: &[u8] = b" [...] ";
        self.stderr.extend(bytes);
        if self.stderr.len() > STDERR_BYTES_MAX {
            let half = STDERR_BYTES_MAX / 2;
            self.stderr.splice(half - GAP.len()..self.stderr.len() - half, GAP.iter().copied());
        }
    }

    /// Takes a byte of padding or of a header.
    fn read_framing(&mut self, byte: u8) -> Result<(), Malformed> {
        if self.padding > 0 {
            self.padding -= 1;
            return Ok(());
        }
        if self.header_bytes == 0 && byte != VERSION {
            return Err(Malformed("the response is not FastCGI; for an HTTP server, write http:// in the route"));
        }
        self.header[self.header_bytes] = byte;
        self.header_bytes = (self.header_bytes + 1) % HEADER_BYTES;
        if self.header_bytes > 0 {
            return Ok(());
        }
        let [_, kind @ (STDOUT | STDERR | END_REQUEST), 0, REQUEST_ID, high, low, padding, _] = self.header else {
            return Err(Malformed("a FastCGI record has an unexpected type or request ID"));
        };
        (self.content, self.padding) = (u16::from_be_bytes([high, low]).into(), padding.into());
        if kind == END_REQUEST && self.content != END_BYTES {
            return Err(Malformed("the last FastCGI record has the wrong length"));
        }
        Ok(())
    }

    fn read_end(&mut self, part: &[u8]) -> Result<(), Malformed> {
        let status = PROTOCOL_STATUS.checked_sub(END_BYTES - self.content).and_then(|at| part.get(at));
        if status.is_some_and(|status| *status != 0) {
            return Err(Malformed("the FastCGI server rejected the request: it is overloaded, or is no responder"));
        }
        self.has_ended = part.len() == self.content;
        Ok(())
    }
}
