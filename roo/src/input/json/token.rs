//! A JSON tokenizer that allocates nothing and accepts any text, for the limits and for repeated keys.

use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// `{` or `[`.
    Open,
    Close,
    Comma,
    Colon,
    /// With its quotes.
    String,
    /// A number, `true`, `false`, `null`, or anything invalid.
    Word,
}

pub(super) struct Token {
    pub(super) kind: Kind,
    /// Starts and ends at character boundaries.
    pub(super) span: Range<usize>,
}

pub(super) struct Tokens<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { bytes: text.as_bytes(), offset: 0 }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let rest = self.bytes[self.offset..].trim_ascii_start();
        let until = |ends: fn(&u8) -> bool| rest.iter().position(ends).unwrap_or(rest.len());
        let (kind, length) = match rest {
            [] => return None,
            [b'{' | b'[', ..] => (Kind::Open, 1),
            [b'}' | b']', ..] => (Kind::Close, 1),
            [b',', ..] => (Kind::Comma, 1),
            [b':', ..] => (Kind::Colon, 1),
            [b'"', ..] => (Kind::String, string_length(rest)),
            _ => (Kind::Word, until(|byte| byte.is_ascii_whitespace() || b"{}[],:\"".contains(byte))),
        };
        let start = self.bytes.len() - rest.len();
        self.offset = start + length;
        Some(Token { kind, span: start..self.offset })
    }
}

fn string_length(bytes: &[u8]) -> usize {
    let mut index = 1;
    while let Some(byte) = bytes.get(index) {
        match byte {
            b'"' => return index + 1,
            b'\\' => index += 2,
            _ => index += 1,
        }
    }
    bytes.len()
}
