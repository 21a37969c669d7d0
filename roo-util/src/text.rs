//! Turns bytes into text. The encoding is UTF-8, unless a byte order mark says UTF-16. The mark is not part of the text.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// Why bytes could not be decoded as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are in another encoding, or are not text.
    #[error("line {line} has the byte 0x{byte:02X}, which is not UTF-8 text; save it as UTF-8")]
    NotUtf8 {
        /// Counted from 1.
        line: usize,
        /// The first byte that is not text.
        byte: u8,
    },
    /// The byte order mark says UTF-16, but the rest is not.
    #[error("it starts as UTF-16 text but is damaged or truncated; save it as UTF-8")]
    DamagedUtf16,
}

/// The text in `bytes`. UTF-8 is not copied.
///
/// # Errors
///
/// If the bytes are invalid in their encoding, or the text has a NUL. UTF-32, and UTF-16 without a mark, would otherwise
/// pass as text with NULs between its letters.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    if let Some(offset) = text.find('\0') {
        return Err(not_utf8(text.as_bytes(), offset));
    }

    match has_errors {
        false => Ok(text),
        true if encoding == UTF_8 => Err(not_utf8(bytes, Encoding::utf8_valid_up_to(bytes))),
        true => Err(DecodeError::DamagedUtf16),
    }
}

/// As [`decode`], but replaces invalid bytes and keeps NULs. For formats whose comments may be in any encoding.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

fn not_utf8(bytes: &[u8], offset: usize) -> DecodeError {
    let line = bytes[..offset].split(|byte| *byte == b'\n').count();
    DecodeError::NotUtf8 { line, byte: bytes[offset] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn the_byte_order_mark_selects_the_encoding_and_is_removed() {
        assert!(matches!(decode("\u{feff}é".as_bytes()), Ok(Cow::Borrowed("é"))));
        assert_eq!(decode(&utf16("\u{feff}é🦘")).as_deref(), Ok("é🦘"));
        assert_eq!(decode(b"\xfe\xff\0a").as_deref(), Ok("a"));
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        let utf32: Vec<u8> = "\u{feff}a\nb".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();

        assert_eq!(decode(b"a\ncaf\xe9\n"), Err(DecodeError::NotUtf8 { line: 2, byte: 0xe9 }));
        assert_eq!(decode(b"\xef\xbb\xbfa\ncaf\xc3"), Err(DecodeError::NotUtf8 { line: 2, byte: 0xc3 }));
        assert_eq!(decode(&utf16("a\nb")), Err(DecodeError::NotUtf8 { line: 1, byte: 0 }));
        assert_eq!(decode(&utf32), Err(DecodeError::NotUtf8 { line: 1, byte: 0 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(DecodeError::DamagedUtf16));
    }
}
