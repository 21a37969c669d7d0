//! Translates the headers of a CGI response (RFC 3875 §6) to an HTTP/1.1 head, which the usual parser then validates.

use bytes::{BufMut, BytesMut};

use crate::codec::limits::HEAD_BYTES_MAX;
use crate::codec::{HeadEnd, Malformed, TOKEN, write_number};

/// Collects the output of a script until its headers are complete.
pub(crate) struct HeadTranslator {
    output: Vec<u8>,
    end: HeadEnd,
    is_head_request: bool,
}

impl HeadTranslator {
    pub(crate) fn new(is_head_request: bool) -> HeadTranslator {
        // With the end of an imaginary status line, a response without headers needs no special case.
        HeadTranslator { output: vec![b'\n'], end: HeadEnd::default(), is_head_request }
    }

    /// Returns the HTTP head, followed by the body so far, once the headers are complete. The response gets a
    /// `Content-Length` if `is_last` is set by then.
    pub(crate) fn push(&mut self, output: &[u8], is_last: bool) -> Result<Option<BytesMut>, Malformed> {
        self.output.extend_from_slice(output);
        let length = self.end.find_tolerant(&self.output);
        if length.unwrap_or(self.output.len()) > HEAD_BYTES_MAX {
            return Err(Malformed("the response headers are larger than 128 KiB"));
        }
        let Some(length) = length else {
            return if is_last { Err(Malformed("the FastCGI response ends within its headers")) } else { Ok(None) };
        };
        let (headers, body) = self.output.split_at(length);
        let mut out = BytesMut::with_capacity(self.output.len() + 64);
        write_head(&mut out, headers, (is_last && !self.is_head_request).then_some(body.len()))?;
        out.put_slice(body);
        Ok(Some(out))
    }
}

fn write_head(out: &mut BytesMut, headers: &[u8], body_bytes: Option<usize>) -> Result<(), Malformed> {
    let lines = headers.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
    let lines: Vec<&[u8]> = lines.filter(|line| is_usable(line)).collect();
    let find = |name| lines.iter().find_map(|line| value_of(line, name));
    let status = find("status").unwrap_or_else(|| if find("location").is_some() { b"302 Found" } else { b"200 OK" });
    let Some((code @ [b'2'..=b'9', b'0'..=b'9', b'0'..=b'9'], reason)) =
        status.split_first_chunk().filter(|(_, rest)| !rest.first().is_some_and(u8::is_ascii_digit))
    else {
        return Err(Malformed("the Status header of the FastCGI response has no code from 200 to 999"));
    };
    for part in [b"HTTP/1.1 ", &code[..], b" ", reason.strip_prefix(b":").unwrap_or(reason).trim_ascii(), b"\r\n"] {
        out.put_slice(part);
    }
    for line in lines.iter().filter(|line| value_of(line, "status").is_none()) {
        out.put_slice(line);
        out.put_slice(b"\r\n");
    }
    if let Some(bytes) = body_bytes.filter(|_| !matches!(code, b"204" | b"304") && find("content-length").is_none()) {
        write_number(out, "Content-Length", bytes as u64);
    }
    out.put_slice(b"\r\n");
    Ok(())
}

/// Records frame the body, so a line that is no header, and a script's mistakes about framing, can be dropped safely.
fn is_usable(line: &[u8]) -> bool {
    let is_folded = matches!(line, [b' ' | b'\t', ..]);
    let Some(colon) = memchr::memchr(b':', line).filter(|_| !is_folded) else { return is_folded };
    let (name, value) = (line[..colon].trim_ascii_end(), line[colon + 1..].trim_ascii());
    let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
    if is("content-length") {
        return name.len() == colon && !value.is_empty() && value.iter().all(u8::is_ascii_digit);
    }
    !name.is_empty()
        && name.iter().all(|byte| TOKEN[usize::from(*byte)])
        && !is("transfer-encoding")
        && !is("connection")
}

fn value_of<'a>(line: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let (own, rest) = line.split_at_checked(name.len())?;
    rest.strip_prefix(b":").filter(|_| own.eq_ignore_ascii_case(name.as_bytes())).map(<[u8]>::trim_ascii)
}
