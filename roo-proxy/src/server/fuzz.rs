//! The fuzz targets of the proxy. Each takes any bytes, and panics if a parser breaks one of its rules.

#![allow(clippy::unwrap_used)]

use bytes::{Buf, BytesMut};
use http::HeaderMap;

pub use super::http3::fuzz::{http3_frames, qpack};
pub use super::stream::hello::fuzz as client_hello;
pub use crate::codec::fastcgi::fuzz::fastcgi;
use crate::codec::proxy_protocol::Ends;
pub use crate::codec::proxy_protocol::fuzz as proxy_protocol;
use roo_route::policy::NamedPolicy;
use roo_route::{Route, RuleKey, Scheme};

use crate::codec::{Decoder, Encoder, Framing, HeadEnd, Kind, Request, Response, Step, only_passable, repair_response};
use crate::forward::{Incoming, Outgoing, client_framing, header_map, upgrade_wanted};
use crate::message::peer::Peer;
use crate::message::request_id::RequestId;
use crate::router::RouteTable;
pub use crate::router::spelling::fuzz as path;
use crate::router::target::{RecentHost, Target};
use crate::upstream::Upstreams;

/// An accepted request head is forwarded as exactly one request, with the same framing.
pub fn http1_request(input: &[u8]) {
    check_request(input, false);
    check_request(input, true);
}

/// An accepted response head is forwarded as exactly one response. The first byte holds the options.
pub fn http1_response(input: &[u8]) {
    let Some((options, bytes)) = input.split_first() else { return };
    check_response(bytes, [1, 2, 4, 8].map(|bit| options & bit != 0));
}

/// A chunked body decodes to the same result however it is split, and again after it is encoded.
pub fn chunked(input: &[u8]) {
    let (strict, tolerant) = (|| Decoder::new(Framing::Chunked), || Decoder::tolerant(Framing::Chunked));
    let (exact, lenient) = (decode(strict(), input, usize::MAX), decode(tolerant(), input, usize::MAX));
    for size in [1, 7] {
        assert_eq!(decode(strict(), input, size), exact);
        assert_eq!(decode(tolerant(), input, size), lenient);
    }
    assert!(exact.is_none() || exact == lenient, "{exact:?} {lenient:?}");
    let Some((content, trailers, _)) = lenient else { return };
    let mut out = BytesMut::new();
    Encoder::Chunked.content(&mut out, &content);
    Encoder::Chunked.end(&mut out, Some(&trailers));
    assert_eq!(decode(strict(), &out, usize::MAX), Some((content, trailers, out.len())));
}

/// The content, the trailers and the encoded length of a complete and valid body.
fn decode(mut decoder: Decoder, bytes: &[u8], piece_size: usize) -> Option<(Vec<u8>, HeaderMap, usize)> {
    let (mut input, mut content, mut received) = (BytesMut::new(), Vec::new(), 0);
    for piece in bytes.chunks(piece_size) {
        input.extend_from_slice(piece);
        received += piece.len();
        while let Step::Content(length) = decoder.step(&mut input).ok()? {
            content.extend_from_slice(&input[..length]);
            input.advance(length);
            decoder.took(length);
        }
        if decoder.is_end() {
            // The decoder for responses keeps more trailers than the one for requests.
            let mut trailers = decoder.take_trailers().unwrap_or_default();
            only_passable(&mut trailers);
            return Some((content, trailers, received - input.len()));
        }
    }
    None
}

/// The canonical JSON of an accepted route or policy parses to the same value, and a route table takes the route.
pub fn route_document(input: &[u8]) {
    if let Ok(policy) = NamedPolicy::parse(input) {
        let json = policy.to_json();
        assert_eq!(NamedPolicy::parse(json.as_bytes()).map(|again| again.to_json()), Ok(json));
    }
    let Ok(document) = Route::parse(input) else {
        return assert!(Route::parse_new(input).is_err(), "a new route must load once it is stored");
    };
    let json = document.to_json();
    assert_eq!(Route::parse(json.as_bytes()).as_ref(), Ok(&document), "{json}");
    let mut table = RouteTable::new([]);
    for key in ["shop.test:https", "shop.test:https/api/;canary", "*:5432:tcp", "*:53:udp"] {
        let key: RuleKey = key.parse().unwrap();
        if document.check(&key).is_ok() {
            table.set_rule(&key, document.clone());
        }
    }
}

pub(super) fn check_request(bytes: &[u8], trusted: bool) {
    let Ok((request, length)) = Request::parse_front(bytes) else { return };
    assert_eq!(head(bytes).map(<[u8]>::len), Some(length));
    if let Some(out) = forwarded(&request, trusted) {
        is_one_request(&out, request.method, request.framing);
    }
}

pub(super) fn check_response(bytes: &[u8], [to_head, is_http10, keeps, repair]: [bool; 4]) {
    let mut bytes = BytesMut::from(bytes);
    let length = if repair { repair_response(&mut bytes).ok() } else { head(&bytes).map(<[u8]>::len) };
    let Some(length) = length else { return };
    let Ok(response) = Response::parse(&bytes[..length]) else { return };
    let Ok(framing) = Framing::of_response(&response.fields, response.is_http10, response.status, to_head) else {
        return;
    };
    // What clients of HTTP/2 get: names and values that their library has checked again.
    let _ = header_map(&response, framing, None);
    if response.status < 200 {
        return;
    }
    let (towards, id) = (client_framing(framing, is_http10), RequestId::new());
    let keeps = keeps && towards != Framing::UntilClose;
    let mut out = BytesMut::new();
    Incoming { response: &response, id: &id, framing: towards, is_http10, keeps, date: "now" }.write(&mut out);
    let text = String::from_utf8_lossy(&out);
    assert_eq!(HeadEnd::default().find(&out).unwrap(), Some(out.len()), "{text}");
    // The proxy adds headers, also to a response that is at the limit.
    let again = Response::parse_within(&out, usize::MAX).unwrap();
    assert_eq!(again.status, response.status, "{text}");
    let framed = Framing::of_response(&again.fields, again.is_http10, again.status, to_head).unwrap();
    assert_eq!(framed, towards, "{text}");
    assert_eq!(again.fields.keeps(again.is_http10), keeps, "{text}");
}

/// The head at the front of the bytes, if there is one.
fn head(bytes: &[u8]) -> Option<&[u8]> {
    let length = HeadEnd::default().find(bytes).ok()??;
    Some(&bytes[..length])
}

/// What an upstream gets of a request that passes.
pub(super) fn forwarded(request: &Request<'_>, trusted: bool) -> Option<BytesMut> {
    let target = Target::of(request, &RecentHost::default()).ok()?;
    if request.fields.has_framing_alias() || !(request.path.starts_with('/') || request.path == "*") {
        return None;
    }
    let ends = Ends::new(([192, 0, 2, 7], 1).into(), ([192, 0, 2, 1], 443).into());
    let (id, peer) = (RequestId::new(), Peer::new(1, ends, trusted, Scheme::Https));
    let upgrade = upgrade_wanted(request);
    let began = tokio::time::Instant::now();
    let outgoing = Outgoing {
        buffered: None,
        request,
        target: &target,
        id: &id,
        peer: &peer,
        behind: None,
        upgrade,
        trace: None,
        began,
        edits: None,
    };
    let route: Route = "http://192.0.2.1:81/base".parse().unwrap();
    let mut out = BytesMut::new();
    outgoing.write(&mut out, &Upstreams::new(&route, "shop.test:http".into()).list[0]);
    Some(out)
}

/// The bytes are one head, and nothing in them could be taken for another.
pub(super) fn is_one_request(out: &[u8], method: &str, framing: Framing) {
    let text = String::from_utf8_lossy(out);
    assert_eq!(head(out).map(<[u8]>::len), Some(out.len()), "{text}");
    let again = Request::parse_own(out).unwrap_or_else(|fault| panic!("{fault:?}: {text}"));
    assert_eq!((again.method, again.framing), (method, framing), "{text}");
    assert_eq!(again.fields.of_kind(Kind::Host).count(), 1, "{text}");
    assert!(again.fields.of_kind(Kind::Cookie).count() <= 1, "{text}");
    assert!(!again.fields.has_framing_alias() && again.fields.of_kind(Kind::Alias).next().is_none(), "{text}");
}

#[cfg(test)]
roo_test_support::replay_tests!(
    http1_request,
    http1_response,
    chunked,
    proxy_protocol,
    fastcgi,
    client_hello,
    http3_frames,
    qpack,
    path,
    route_document
);
