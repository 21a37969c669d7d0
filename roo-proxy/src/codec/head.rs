//! Where a head ends, and how one is written.

use bytes::{BufMut, BytesMut};
use memchr::memchr;

use super::Malformed;
use super::scan::empty_line;
pub(crate) use crate::codec::limits::FIELDS_MAX;

/// Looks for the empty line that ends a head, going on where it stopped when more has come.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeadEnd {
    /// Everything before this was looked at.
    seen: usize,
}

impl HeadEnd {
    /// As [`HeadEnd::find_tolerant`], for a response that is parsed next. If it came whole and has a bare LF, the length may
    /// be too large: then parsing fails, and the repair finds the right one.
    #[inline]
    pub(crate) fn find_response(&mut self, bytes: &[u8]) -> Option<usize> {
        if bytes.is_empty() {
            return None;
        }
        // In pieces, each is looked at once.
        if self.seen == 0
            && let Some(end) = empty_line(bytes)
        {
            return Some(end);
        }
        self.find_tolerant(bytes)
    }

    /// As [`HeadEnd::find`], where a line may also end with a bare LF.
    pub(crate) fn find_tolerant(&mut self, bytes: &[u8]) -> Option<usize> {
        while let Some(at) = memchr(b'\n', &bytes[self.seen..]) {
            let lf = self.seen + at;
            match bytes[lf + 1..] {
                [b'\n', ..] => return Some(lf + 2),
                [b'\r', b'\n', ..] => return Some(lf + 3),
                [] | [b'\r'] => {
                    self.seen = lf;
                    return None;
                }
                _ => self.seen = lf + 1,
            }
        }
        self.seen = bytes.len();
        None
    }

    /// The length of the head at the front of `bytes`, its last line included, once it is complete.
    ///
    /// # Errors
    ///
    /// If a line ends with a bare LF: readers differ in whether that ends a line (RFC 9112 §2.2).
    pub(crate) fn find(&mut self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        while let Some(at) = memchr(b'\n', &bytes[self.seen..]) {
            let lf = self.seen + at;
            if lf == 0 || bytes[lf - 1] != b'\r' {
                return Err(Malformed("a line ends with a bare LF"));
            }
            match bytes[lf + 1..] {
                [b'\r', b'\n', ..] => return Ok(Some(lf + 3)),
                [] | [b'\r'] => {
                    // To be looked at again with what follows.
                    self.seen = lf;
                    return Ok(None);
                }
                _ => self.seen = lf + 1,
            }
        }
        self.seen = bytes.len();
        Ok(None)
    }
}

/// Writes one field line.
#[inline]
pub(crate) fn write_field(out: &mut BytesMut, name: impl AsRef<[u8]>, value: &[u8]) {
    let name = name.as_ref();
    out.reserve(name.len() + value.len() + 4);
    out.put_slice(name);
    out.put_slice(b": ");
    out.put_slice(value);
    out.put_slice(b"\r\n");
}

/// Writes one field line with a number.
#[inline(always)]
pub(crate) fn write_number(out: &mut BytesMut, name: &str, number: u64) {
    write_field(out, name, itoa::Buffer::new().format(number).as_bytes());
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_empty_line_ends_it() {
        let find = |text: &str| HeadEnd::default().find(text.as_bytes());
        assert_eq!(find("GET / HTTP/1.1\r\n\r\nrest"), Ok(Some(18)));
        assert_eq!(find("GET / HTTP/1.1\r\nA: b\r\n\r\n"), Ok(Some(24)));
        assert_eq!(find("GET / HTTP/1.1\r\nA: b\r\n\r"), Ok(None));
        assert!(find("GET / HTTP/1.1\n\n").is_err());
        assert!(find("GET / HTTP/1.1\r\nA: b\n\r\n").is_err());
        assert!(find("GET / HTTP/1.1\r\nA: b\r\n\n").is_err());
        assert!(find("\n").is_err());
    }

    proptest! {
        #[test]
        fn a_whole_head_ends_at_its_first_empty_line(text in "(a{1,40}\r\n){1,4}(\r\n[a\r\n]{0,20}|\r|)") {
            prop_assert_eq!(empty_line(text.as_bytes()), text.find("\r\n\r\n").map(|at| at + 4));
        }

        #[test]
        fn pieces_make_no_difference(cuts in proptest::collection::vec(0usize..40, 0..6)) {
            let text = b"GET / HTTP/1.1\r\nHost: a.example\r\n\r\nbody";
            let mut end = HeadEnd::default();
            let mut found = None;
            let mut lengths: Vec<usize> = cuts.into_iter().map(|cut| cut.min(text.len())).collect();
            lengths.sort_unstable();
            for length in lengths.into_iter().chain([text.len()]) {
                found = found.or(end.find(&text[..length]).unwrap());
            }
            prop_assert_eq!(found, Some(35));
        }
    }
}
