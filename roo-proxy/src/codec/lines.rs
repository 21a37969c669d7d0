//! Taking a head apart: one pass finds every line, checks each of its bytes, and sees where it ends
//! (RFC 9112 §2 to §5). Stricter than the RFC's leave for robustness: a line ends with CR LF and nothing else.

use super::field::Field;
use super::scan;

/// The lines of a head, read from the front.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lines<'a> {
    head: &'a [u8],
    /// Everything before this was read.
    at: usize,
}

/// Why a head can't be read on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LineFault {
    /// It is right so far, but not all of it is there.
    Incomplete,
    /// A first line that is none.
    First,
    Version,
    Name,
    Value,
    /// A line does not end with CR LF.
    End,
    /// There are too many field lines.
    Many,
}

impl<'a> Lines<'a> {
    pub(super) fn new(head: &'a [u8]) -> Lines<'a> {
        Lines { head, at: 0 }
    }

    /// How many bytes were read.
    pub(super) fn read(&self) -> usize {
        self.at
    }

    /// The bytes up to a space, at least one, which is read as well. `allowed` says which they may be.
    #[inline(always)]
    pub(super) fn word(&mut self, allowed: &[bool; 256]) -> Result<&'a [u8], LineFault> {
        let rest = self.rest();
        let length = run(rest, allowed);
        match rest.get(length) {
            Some(b' ') if length > 0 => {
                self.at += length + 1;
                Ok(&rest[..length])
            }
            None => Err(LineFault::Incomplete),
            Some(_) => Err(LineFault::First),
        }
    }

    /// The version, and whether it is 1.0 rather than 1.1.
    #[inline(always)]
    pub(super) fn is_http10(&mut self) -> Result<bool, LineFault> {
        let rest = self.rest();
        match rest.first_chunk() {
            Some(b"HTTP/1.1") => self.at += 8,
            Some(b"HTTP/1.0") => {
                self.at += 8;
                return Ok(true);
            }
            None if b"HTTP/1.".starts_with(&rest[..rest.len().min(7)]) => return Err(LineFault::Incomplete),
            _ => return Err(LineFault::Version),
        }
        Ok(false)
    }

    /// The three digits of a status and the words behind it.
    #[inline(always)]
    pub(super) fn status(&mut self) -> Result<(u16, &'a [u8]), LineFault> {
        if self.rest().starts_with(b" 200 OK\r\n") {
            self.at += 9;
            return Ok((200, b"OK"));
        }
        let &[b' ', a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', ref rest @ ..] = self.rest() else {
            return Err(if self.rest().len() < 4 { LineFault::Incomplete } else { LineFault::First });
        };
        let digit = |byte: u8| u16::from(byte - b'0');
        let status = 100 * digit(a) + 10 * digit(b) + digit(c);
        self.at += 4;
        match rest.first() {
            Some(b' ') => {
                self.at += 1;
                Ok((status, self.text()?))
            }
            Some(b'\r') => Ok((status, self.text()?)),
            None => Err(LineFault::Incomplete),
            Some(_) => Err(LineFault::First),
        }
    }

    /// The end of a line.
    #[inline(always)]
    pub(super) fn end(&mut self) -> Result<(), LineFault> {
        match self.rest() {
            [b'\r', b'\n', ..] => self.at += 2,
            [] | [b'\r'] => return Err(LineFault::Incomplete),
            _ => return Err(LineFault::End),
        }
        Ok(())
    }

    /// Reads the empty line, if that is next.
    #[inline(always)]
    pub(super) fn is_last(&mut self) -> bool {
        let is_last = self.rest().starts_with(b"\r\n");
        self.at += if is_last { 2 } else { 0 };
        is_last
    }

    /// The next field line if it is as we would write it, as nearly all are. Else nothing is read.
    #[inline(always)]
    pub(super) fn usual_field(&mut self) -> Option<Field<'a>> {
        let colon = scan::sign(self.head, self.at)?;
        let end = scan::control(self.head, colon)?;
        let line = self.head.get(self.at..end + 2)?;
        let (name, rest) = line.split_at_checked(colon - self.at)?;
        let (separator, rest) = rest.split_first_chunk()?;
        let (value, line_end) = rest.split_last_chunk()?;
        if separator != b": " || line_end != b"\r\n" || name.is_empty() || matches!(value, [] | [b' ', ..] | [.., b' '])
        {
            return None;
        }
        self.at = end + 2;
        Some(Field::read(name, value, Some(line)))
    }

    /// The next field line, however it is written, and the lines behind it.
    #[cold]
    pub(super) fn any_field(mut self) -> Result<(Field<'a>, Lines<'a>), LineFault> {
        let (name, rest) = self.rest().split_at(run(self.rest(), &TOKEN));
        match (name, rest) {
            ([_, ..], [b':', ..]) => self.at += name.len() + 1,
            (_, []) | ([], [b'\r']) => return Err(LineFault::Incomplete),
            ([], [b'\r' | b'\n', ..]) => return Err(LineFault::End),
            _ => return Err(LineFault::Name),
        }
        let value = self.text()?.trim_ascii();
        Ok((Field::new(name, value), self))
    }

    /// The rest of a line, its end read but not part of it: no control is in it but tabs.
    fn text(&mut self) -> Result<&'a [u8], LineFault> {
        let length = self.rest().iter().take_while(|byte| !byte.is_ascii_control() || **byte == b'\t').count();
        let (text, rest) = self.rest().split_at(length);
        self.at += length;
        match rest {
            [] | [b'\r' | b'\n', ..] => self.end().map(|()| text),
            _ => Err(LineFault::Value),
        }
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.head[self.at..]
    }
}

/// What names and methods are made of (RFC 9110 §5.6.2).
pub(crate) static TOKEN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        table[byte] = (byte as u8).is_ascii_alphanumeric();
        byte += 1;
    }
    let signs = b"!#$%&'*+-.^_`|~";
    let mut index = 0;
    while index < signs.len() {
        table[signs[index] as usize] = true;
        index += 1;
    }
    table
};

/// What a target is made of here: everything but blanks, controls, and the fragment's `#`.
pub(crate) static TARGET: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0x21;
    while byte < 256 {
        table[byte] = byte != 0x7f && byte != b'#' as usize;
        byte += 1;
    }
    table
};

/// How many bytes at the front are allowed.
#[inline]
fn run(bytes: &[u8], allowed: &[bool; 256]) -> usize {
    bytes.iter().position(|byte| !allowed[usize::from(*byte)]).unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_usual_line_is_read_as_any_other(
            text in "[A-Za-z0-9-]{0,20}(|||_| ):( | | |\t|)[ -~\u{80}-\u{ff}]{0,40}(||||\t|\u{0}|\r|\u{7f})(\r\n|\r\n|\n).{0,20}",
        ) {
            let mut lines = Lines::new(text.as_bytes());
            let any = lines.any_field().map(|(field, lines)| (field.name, field.value, lines.read()));
            match lines.usual_field() {
                Some(field) => prop_assert_eq!(Ok((field.name, field.value, lines.read())), any),
                None => prop_assert_eq!(lines.read(), 0),
            }
        }
    }
}
