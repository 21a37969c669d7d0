//! Hostile bytes through every parser and out of every writer: whatever is let in must leave as one message, framed the
//! same way and read the same way. `PROPTEST_CASES` sets how many are tried; the checks are those of the fuzz targets.

#![allow(clippy::unwrap_used)]

use bytes::{Buf, BytesMut};
use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Version};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::fuzz::{check_request, check_response, forwarded, is_one_request};
use crate::codec::{Decoder, Fields, Framing, Request, Step};

/// What messages are made of, and what has fooled parsers before.
const PIECES: &[&str] = &[
    "GET",
    "POST",
    "HEAD",
    "OPTIONS",
    "CONNECT",
    " ",
    "  ",
    "/",
    "/a?b",
    "*",
    "http://shop.test/",
    "//",
    "#",
    "%00",
    " HTTP/1.1\r\n",
    " HTTP/1.0\r\n",
    " HTTP/2\r\n",
    "HTTP/1.1 200 OK\r\n",
    "HTTP/1.0 200\r\n",
    "HTTP/1.1 100 Continue\r\n\r\n",
    "HTTP/1.1 304 \r\n",
    "HTTP/1.1 101 \r\n",
    "Host: shop.test\r\n",
    "Host: SHOP.test.:80\r\n",
    "host:\r\n",
    "Host: [::1]\r\n",
    "Content-Length: 5\r\n",
    "Content-Length: +5\r\n",
    "content-length: 0005\r\n",
    "Content-Length: 99999999999999999999\r\n",
    "Transfer-Encoding: chunked\r\n",
    "Transfer-Encoding: chunked, gzip\r\n",
    "Transfer_Encoding: chunked\r\n",
    "Transfer-Encoding : chunked\r\n",
    "Connection: close, x-own\r\n",
    "Connection: keep-alive\r\n",
    "Connection: upgrade\r\n",
    "Upgrade: websocket\r\n",
    "TE: trailers\r\n",
    "Expect: 100-continue\r\n",
    "X-Own: 1\r\n",
    "X-Forwarded-For: evil\r\n",
    "X_Real_IP: evil\r\n",
    "Cookie: a=1\r\n",
    "Cookie: b=2; c\r\n",
    "Set-Cookie: a=1\r\n",
    "Trailer: x\r\n",
    ": ",
    ":",
    "\r\n",
    "\n",
    "\r",
    "\r\n\r\n",
    "\r\n ",
    "\t",
    "\0",
    "\u{fc}",
    "5\r\nhello\r\n",
    "0\r\n\r\n",
    "0\r\nX: 1\r\n\r\n",
    "ffffffff\r\n",
    "1;a=\"b\"\r\nx\r\n",
    "0x5\r\n",
    "-1\r\n",
];

fn pieces() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop_oneof![
        9 => proptest::sample::select(PIECES).prop_map(|piece| piece.as_bytes().to_vec()),
        1 => proptest::collection::vec(any::<u8>(), 1..4),
    ];
    proptest::collection::vec(piece, 0..24).prop_map(|pieces| pieces.concat())
}

/// A head that begins as one should, so that more than the first line is looked at.
fn heads(first: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let begin = proptest::sample::select(vec![first, ""]);
    (begin, pieces()).prop_map(|(begin, rest)| [begin.as_bytes(), &rest[..], b"\r\n\r\n"].concat())
}

proptest! {
    #[test]
    fn requests(bytes in heads("POST / HTTP/1.1\r\nHost: shop.test\r\n"), trusted: bool) {
        check_request(&bytes, trusted);
    }

    #[test]
    fn responses(bytes in heads("HTTP/1.1 200 OK\r\n"), to_head: bool, is_http10: bool, keeps: bool, repair: bool) {
        check_response(&bytes, [to_head, is_http10, keeps, repair]);
    }

    /// What HTTP/2 lets through is more than what HTTP/1 may carry.
    #[test]
    fn http2_to_http1(request in http2_requests()) {
        if let Some((out, framing)) = request.forwarded() {
            is_one_request(&out, "POST", if framing == Framing::None { Framing::Length(0) } else { framing });
        }
    }

    #[test]
    fn bodies(parts in proptest::collection::vec(pieces(), 1..12), piece in 1_usize..40) {
        let bytes = parts.concat();
        prop_assert!(decode(bytes.chunks(piece)) <= bytes.len());
    }

    /// However long a line or a section of trailers goes on, no more is kept than such a section may have.
    #[test]
    fn endless_bodies(
        begin in proptest::sample::select(vec!["1", "1;", "1;a=\"", "0\r\n", "0\r\nA: ", "1\r\nx\r\n0\r\nA: b\r\n"]),
        again in prop_oneof![pieces(), "[a0 ]{1,9}|A: b{1,99}\r\n".prop_map(String::into_bytes)],
    ) {
        let piece = again.repeat(4_096 / again.len().max(1) + 1);
        decode([begin.as_bytes()].into_iter().chain([&piece[..]; 20]));
    }
}

/// Decodes chunks as they come, until their end or a fault; gives the bytes of content.
fn decode<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> usize {
    let (mut body, mut input, mut content) = (Decoder::new(Framing::Chunked), BytesMut::new(), 0);
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            match body.step(&mut input) {
                Ok(Step::Content(found)) => {
                    input.advance(found);
                    body.took(found);
                    content += found;
                }
                Ok(Step::More) => break,
                Ok(Step::End) | Err(_) => return content,
            }
        }
        assert!(input.len() <= 64 * 1024, "{} bytes are kept", input.len());
    }
    content
}

/// What a client of HTTP/2 says.
#[derive(Debug)]
struct Http2Request {
    path: String,
    lines: Vec<(String, Vec<u8>)>,
    is_end: bool,
}

/// Most are in order but for a part or two, so that they get far.
fn http2_requests() -> impl Strategy<Value = Http2Request> {
    let path = prop_oneof![8 => "/[a-z./?=&;-]{0,20}", 2 => "/[!-~]{0,20}", 1 => "[ -~\\x80-\\xff]{0,20}"];
    let telling = "host|te|trailer|connection|upgrade|expect|content-length|transfer-encoding|x_real_ip";
    let name = prop_oneof![4 => "cookie", 2 => "x-own", 2 => telling, 1 => "[!-~]{1,8}"];
    let value = prop_oneof![
        "[0-9]{1,2}|chunked|trailers|shop.test|[a-z =;,\t]{0,12}".prop_map(String::into_bytes),
        proptest::collection::vec(any::<u8>(), 0..12),
    ];
    (path, proptest::collection::vec((name, value), 0..12), any::<bool>())
        .prop_map(|(path, lines, is_end)| Http2Request { path, lines, is_end })
}

impl Http2Request {
    /// What an upstream of HTTP/1 gets, if the library and we let it pass.
    fn forwarded(&self) -> Option<(BytesMut, Framing)> {
        let path = PathAndQuery::try_from(self.path.as_bytes()).ok()?;
        let line = |(name, value): &(String, Vec<u8>)| {
            Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::from_bytes(value).ok()?))
        };
        let lines: Vec<_> = self.lines.iter().filter_map(line).collect();
        let mut request = Request {
            method: "POST",
            version: Version::HTTP_2,
            scheme: Some("https"),
            authority: Some("shop.test"),
            path: path.as_str().into(),
            fields: Fields::of(lines.iter().map(|(name, value)| (name.as_str(), value.as_bytes()))),
            framing: Framing::None,
        };
        request.framing = crate::server::multiplexed::frame(&request, self.is_end, false).ok()?;
        Some((forwarded(&request, false)?, request.framing))
    }
}

#[test]
fn many_of_the_requests_of_http2_get_as_far_as_an_upstream() {
    let (mut runner, requests) = (TestRunner::deterministic(), http2_requests());
    let passed = (0..200).filter_map(|_| requests.new_tree(&mut runner).unwrap().current().forwarded()).count();
    assert!(passed > 60, "{passed}");
}
