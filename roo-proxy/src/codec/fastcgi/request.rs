//! Writes the records of a request.

use bytes::{BufMut, BytesMut};

use super::{BEGIN_REQUEST, CONTENT_BYTES_MAX, HEADER_BYTES, PARAMS, STDIN, header};

/// The responder role, without `FCGI_KEEP_CONN`: an open connection would hold one of the application's workers.
const RESPONDER: [u8; 8] = [0, 1, 0, 0, 0, 0, 0, 0];

/// Writes `FCGI_BEGIN_REQUEST` and the parameters. No parameter spans two records, because PHP parses each record alone.
pub(crate) struct ParamWriter<'a> {
    out: &'a mut BytesMut,
    /// Where the content of the open record starts.
    start: usize,
    fits: bool,
}

impl<'a> ParamWriter<'a> {
    pub(crate) fn new(out: &'a mut BytesMut) -> ParamWriter<'a> {
        out.put_slice([header(BEGIN_REQUEST, RESPONDER.len()), RESPONDER, header(PARAMS, 0)].as_flattened());
        ParamWriter { start: out.len(), out, fits: true }
    }

    /// Adds a parameter whose value is the concatenation of `parts`.
    #[inline(always)]
    pub(crate) fn add(&mut self, name: &[u8], parts: &[&[u8]]) {
        let lengths = [name.len(), parts.iter().map(|part| part.len()).sum()];
        let bytes: usize = lengths.iter().map(|length| length + if *length < 128 { 1 } else { 4 }).sum();
        if bytes > CONTENT_BYTES_MAX {
            self.fits = false;
            return;
        }
        if self.out.len() - self.start + bytes > CONTENT_BYTES_MAX {
            self.next_record();
        }
        for length in lengths {
            match length {
                ..128 => self.out.extend_from_slice(&[length as u8]),
                _ => self.out.put_u32(length as u32 | 1 << 31),
            }
        }
        self.out.extend_from_slice(name);
        parts.iter().for_each(|part| self.out.extend_from_slice(part));
    }

    /// Ends the parameters. Returns false if one was too large for a record: the request must not be sent then.
    #[must_use]
    pub(crate) fn finish(mut self) -> bool {
        if self.out.len() > self.start {
            self.next_record();
        }
        self.fits
    }

    fn next_record(&mut self) {
        let closed = header(PARAMS, self.out.len() - self.start);
        self.out[self.start - HEADER_BYTES..self.start].copy_from_slice(&closed);
        self.out.put_slice(&header(PARAMS, 0));
        self.start = self.out.len();
    }
}

/// Appends a part of the request body.
pub(crate) fn write_stdin(out: &mut BytesMut, content: &[u8], is_last: bool) {
    for chunk in content.chunks(CONTENT_BYTES_MAX).chain(is_last.then_some(&[][..])) {
        out.put_slice(&header(STDIN, chunk.len()));
        out.put_slice(chunk);
    }
}
