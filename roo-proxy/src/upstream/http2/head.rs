//! Heads between HTTP/1 and HTTP/2 (RFC 9113 §8.2, §8.3; RFC 8441 §5).

use bytes::{BufMut, BytesMut};
use h2::ext::Protocol;
use http::uri::{Authority, PathAndQuery};
use http::{HeaderMap, HeaderName, Method, Uri, response};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use roo_route::Scheme;

use crate::codec::{Encoder, Framing, Kind, Malformed, Request, write_capitalized, write_field};
use crate::message::header_cache::{HeaderCache, HeaderList};
use crate::message::{grpc, request_id, websocket};

/// The head of a stream, of one that HTTP/1 would send. A `websocket` is asked for by an extended `CONNECT`.
pub(super) fn request(
    head: &Request<'_>,
    scheme: Scheme,
    websocket: Option<Protocol>,
    cache: &HeaderCache,
) -> Result<http::Request<()>, Malformed> {
    let mut request = http::Request::new(());
    *request.method_mut() = match &websocket {
        Some(_) => Method::CONNECT,
        None => Method::from_bytes(head.method.as_bytes()).map_err(|_| Malformed("the method is not valid"))?,
    };
    *request.uri_mut() = uri(head, scheme)?;
    *request.headers_mut() = cache.map(&Forwarded { head, is_websocket: websocket.is_some() }, None);
    if let Some(protocol) = websocket {
        request.extensions_mut().insert(protocol);
    }
    Ok(request)
}

/// Whether the head of an HTTP/1 request asks for a WebSocket in a way that an extended `CONNECT` can express.
pub(crate) fn asks_for_websocket(head: &[u8]) -> bool {
    Request::parse_own(head).is_ok_and(|head| websocket_key(&head).is_some())
}

/// The key of a request that asks for a WebSocket.
pub(super) fn websocket_key<'a>(head: &Request<'a>) -> Option<&'a [u8]> {
    let asks = head.fields.names_upgrade() && head.fields.lists(Kind::Upgrade, websocket::WEBSOCKET);
    let mut fields = head.fields.iter().filter(|_| asks);
    fields.find(|field| field.name.eq_ignore_ascii_case(websocket::KEY.as_bytes())).map(|field| field.value)
}

fn uri(head: &Request<'_>, scheme: Scheme) -> Result<Uri, Malformed> {
    let host = head.fields.host()?.ok_or(Malformed("the Host header is missing"))?;
    let authority = Authority::try_from(host).map_err(|_| Malformed("the Host header is not valid"))?;
    let path = PathAndQuery::try_from(&*head.path)
        .or_else(|_| escaped(&head.path).try_into())
        .map_err(|_| Malformed("the request target is not valid"))?;
    let builder = Uri::builder().scheme(scheme.as_str()).authority(authority).path_and_query(path);
    builder.build().map_err(|_| Malformed("the request target is not valid"))
}

/// A target with the bytes percent-encoded that browsers encode and the `http` crate refuses.
#[cold]
fn escaped(target: &str) -> String {
    const REFUSED: &AsciiSet = &CONTROLS.add(b'"').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(target, REFUSED).to_string()
}

/// The headers of a request that go to the upstream: not those of the connection, nor those that frame the body.
struct Forwarded<'a> {
    head: &'a Request<'a>,
    is_websocket: bool,
}

impl HeaderList for Forwarded<'_> {
    fn key(&self) -> usize {
        self.head.fields.iter().fold(0, |key, field| key.wrapping_mul(33).wrapping_add(field.name.len()))
    }

    #[inline(always)]
    fn for_each(&self, mut header: impl FnMut(&[u8], &[u8])) {
        let passed = self.head.fields.iter().filter(|field| match field.kind {
            Kind::Host | Kind::Connection | Kind::TransferEncoding | Kind::Upgrade | Kind::Hop | Kind::KeepAlive => {
                false
            }
            Kind::Te => field.value.eq_ignore_ascii_case(b"trailers"),
            // The handshake is the stream's own (RFC 8441 §5.1).
            _ => !self.is_websocket || !field.name.eq_ignore_ascii_case(websocket::KEY.as_bytes()),
        });
        passed.for_each(|field| header(field.name, field.value));
    }

    /// A value that never repeats must not evict those that do.
    fn is_sensitive(name: &HeaderName) -> bool {
        name == request_id::NAME || name == "traceparent"
    }
}

/// How a response's body comes, and with it how it is coded.
pub(super) fn coding(head: &response::Parts, is_end: bool) -> Framing {
    match head.headers.get(http::header::CONTENT_LENGTH) {
        _ if is_end => Framing::None,
        // Only the chunked coding has a place for trailers. A call has them without saying so.
        Some(_) if !is_call(&head.headers) && !head.headers.contains_key(http::header::TRAILER) => Framing::UntilClose,
        _ => Framing::Chunked,
    }
}

fn is_call(fields: &HeaderMap) -> bool {
    fields.get(http::header::CONTENT_TYPE).is_some_and(|content_type| grpc::is_grpc(content_type.as_bytes()))
}

/// Appends a response's head as HTTP/1 has it. The connection is told to end with it, since it can't be used again.
pub(super) fn write_response(out: &mut BytesMut, head: &response::Parts, coding: Framing) {
    write_status(out, head.status.as_u16());
    write_fields(out, &head.headers, coding);
    if Encoder::new(coding) == Encoder::Chunked {
        write_field(out, "transfer-encoding", b"chunked");
    }
    out.put_slice(b"connection: close\r\n\r\n");
}

/// Appends a head that is followed by another one.
pub(super) fn write_interim(out: &mut BytesMut, head: &response::Parts) {
    write_status(out, head.status.as_u16());
    write_fields(out, &head.headers, Framing::Chunked);
    out.put_slice(b"\r\n");
}

/// Appends what tells that the protocol is changed, for a client that has sent `key`.
pub(super) fn write_websocket(out: &mut BytesMut, head: &response::Parts, key: &[u8]) {
    write_status(out, 101);
    write_fields(out, &head.headers, Framing::Chunked);
    out.put_slice(b"connection: upgrade\r\nupgrade: websocket\r\n");
    write_capitalized(out, websocket::ACCEPT.as_bytes(), websocket::accept(key).as_bytes());
    out.put_slice(b"\r\n");
}

fn write_status(out: &mut BytesMut, status: u16) {
    out.put_slice(b"HTTP/1.1 ");
    out.put_slice(itoa::Buffer::new().format(status).as_bytes());
    out.put_slice(b" \r\n");
}

/// A length only where it says where the body ends. What may not be in HTTP/2, the library has refused.
fn write_fields(out: &mut BytesMut, fields: &HeaderMap, coding: Framing) {
    for (name, value) in fields {
        let passes = match name.as_str() {
            "content-length" => coding != Framing::Chunked,
            websocket::ACCEPT => false,
            _ => true,
        };
        if passes {
            write_field(out, name.as_str(), value.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use http::HeaderValue;

    use super::*;
    use crate::codec::{HeadEnd, Response};

    fn translated(head: &str, websocket: bool) -> Result<Vec<String>, Malformed> {
        let head = Request::parse(head.as_bytes()).unwrap();
        let protocol = websocket.then(|| Protocol::from_static("websocket"));
        let request = request(&head, Scheme::Https, protocol, &HeaderCache::default())?;
        let mut lines = vec![format!("{} {}", request.method(), request.uri())];
        let fields = request.headers().iter();
        lines.extend(fields.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())));
        Ok(lines)
    }

    #[test]
    fn what_belongs_to_the_connection_stays_behind() {
        let head = "POST /a?b HTTP/1.1\r\nHost: a.example:81\r\nX-Own: 1\r\nConnection: te\r\nTE: trailers\r\n\
                    Transfer-Encoding: chunked\r\nKeep-Alive: 1\r\nUpgrade: other\r\n\r\n";
        let sent = translated(head, false).unwrap();
        assert_eq!(sent, ["POST https://a.example:81/a?b", "x-own: 1", "te: trailers"]);
    }

    #[test]
    fn a_request_gets_no_value_of_an_earlier_one() {
        let cache = HeaderCache::default();
        let [first, second] =
            ["Authorization: a\r\nX-Request-Id: 1", "Authorization: b\r\nX-Request-Id: 2"].map(|lines| {
                let head = format!("GET / HTTP/1.1\r\nHost: a.example\r\n{lines}\r\n\r\n");
                request(&Request::parse(head.as_bytes()).unwrap(), Scheme::Http, None, &cache).unwrap()
            });
        for (request, expected) in [(first, ["a", "1"]), (second, ["b", "2"])] {
            assert_eq!(request.headers().values().collect::<Vec<_>>(), expected);
            assert_eq!(request.headers().values().map(HeaderValue::is_sensitive).collect::<Vec<_>>(), [false, true]);
        }
    }

    #[test]
    fn options_may_ask_for_all() {
        let head = Request::parse(b"OPTIONS * HTTP/1.1\r\nHost: a.example\r\n\r\n").unwrap();
        let request = request(&head, Scheme::Http, None, &HeaderCache::default()).unwrap();
        assert_eq!(request.uri().path_and_query().unwrap(), "*");
    }

    #[test]
    fn a_websocket_is_asked_for_by_connect() {
        let head = "GET /chat HTTP/1.1\r\nHost: a.example\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\
                    Sec-WebSocket-Key: x\r\nSec-WebSocket-Version: 13\r\n\r\n";
        let sent = translated(head, true).unwrap();
        assert_eq!(sent, ["CONNECT https://a.example/chat", "sec-websocket-version: 13"]);
    }

    #[test]
    fn a_response_is_told_as_http1_has_it() {
        let told = |is_end: bool, fields: &[(&str, &str)]| {
            let mut response = http::Response::builder().status(200);
            for (name, value) in fields {
                response = response.header(*name, *value);
            }
            let (head, ()) = response.body(()).unwrap().into_parts();
            let mut out = BytesMut::new();
            write_response(&mut out, &head, coding(&head, is_end));
            String::from_utf8(out.to_vec()).unwrap()
        };
        let close = "connection: close\r\n\r\n";
        assert_eq!(told(false, &[]), format!("HTTP/1.1 200 \r\ntransfer-encoding: chunked\r\n{close}"));
        assert_eq!(told(true, &[("a", "b")]), format!("HTTP/1.1 200 \r\na: b\r\n{close}"));
        let length = ("content-length", "3");
        assert_eq!(told(false, &[length]), format!("HTTP/1.1 200 \r\ncontent-length: 3\r\n{close}"));
        let grpc = told(false, &[length, ("content-type", "application/grpc+proto")]);
        assert!(grpc.contains("chunked") && !grpc.contains("content-length"), "{grpc}");
    }

    proptest::proptest! {
        /// Whatever an upstream says in HTTP/2 is one head in HTTP/1, which nobody reads otherwise.
        #[test]
        fn responses_are_one_head(
            status in 200_u16..600,
            is_end: bool,
            lines in proptest::collection::vec((
                proptest::prop_oneof!["content-length|content-type|set-cookie|date|sec-websocket-accept|x-own", "[a-z-]{1,8}"],
                proptest::prop_oneof!["[0-9]{1,3}", "application/grpc", ".{0,12}"],
            ), 0..8),
        ) {
            let mut response = http::Response::new(());
            *response.status_mut() = http::StatusCode::from_u16(status).unwrap();
            for (name, value) in &lines {
                // These the library refuses in HTTP/2 (RFC 9113 §8.2.2).
                let is_hop = matches!(&**name, "connection" | "keep-alive" | "upgrade" | "te" | "transfer-encoding");
                if let (false, Ok(name), Ok(value)) = (is_hop, HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes())) {
                    response.headers_mut().append(name, value);
                }
            }
            let (parts, ()) = response.into_parts();
            let coding = coding(&parts, is_end);
            let mut out = BytesMut::new();
            write_response(&mut out, &parts, coding);
            let text = String::from_utf8_lossy(&out);
            assert_eq!(HeadEnd::default().find(&out).unwrap(), Some(out.len()), "{text}");
            let read = Response::parse(&out).unwrap();
            assert_eq!((read.status, read.fields.keeps(false)), (status, false), "{text}");
            if coding == Framing::Chunked {
                let framing = Framing::of_response(&read.fields, false, 200, false);
                assert_eq!(framing, Ok(Framing::Chunked), "{text}");
            }
        }
    }
}
