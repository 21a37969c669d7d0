//! An HTTP/3 client that sends any bytes on QUIC streams.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, ConnectionError, Endpoint, ReadError, RecvStream, SendStream, TransportConfig};
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::time::timeout;

use super::wait::PATIENCE;

pub const DATA: u64 = 0x0;
pub const HEADERS: u64 = 0x1;
pub const SETTINGS: u64 = 0x4;
pub const GOAWAY: u64 = 0x7;
/// A frame or stream type that must be ignored.
pub const RESERVED: u64 = 0x21;

pub const NO_ERROR: u64 = 0x100;
pub const EXCESSIVE_LOAD: u64 = 0x107;
pub const REQUEST_REJECTED: u64 = 0x10b;
pub const REQUEST_CANCELLED: u32 = 0x10c;
pub const REQUEST_INCOMPLETE: u64 = 0x10d;

pub fn varint(value: u64) -> Vec<u8> {
    if value < 64 { vec![value as u8] } else { (value | 3 << 62).to_be_bytes().to_vec() }
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let own = bytes.split_off(..1 << (bytes.first()? >> 6))?;
    Some(own[1..].iter().fold(u64::from(own[0] & 63), |value, byte| value << 8 | u64::from(*byte)))
}

/// The type and the claimed length of a frame.
pub fn frame_header(kind: u64, length: u64) -> Vec<u8> {
    [varint(kind), varint(length)].concat()
}

pub fn frame(kind: u64, payload: impl AsRef<[u8]>) -> Vec<u8> {
    [&frame_header(kind, payload.as_ref().len() as u64), payload.as_ref()].concat()
}

/// A HEADERS frame with literal names and values.
pub fn headers<T: AsRef<[u8]>>(fields: &[(T, T)]) -> Vec<u8> {
    let mut section = vec![0, 0];
    for (name, value) in fields {
        for (flags, max, text) in [(0x20, 7, name.as_ref()), (0, 127, value.as_ref())] {
            section.push(flags | text.len().min(max) as u8);
            if let Some(mut rest) = text.len().checked_sub(max) {
                while rest >= 128 {
                    section.push(rest as u8 | 128);
                    rest >>= 7;
                }
                section.push(rest as u8);
            }
            section.extend_from_slice(text);
        }
    }
    frame(HEADERS, section)
}

pub fn request(method: &str, host: &str, path: &str, more: &[(&str, &str)]) -> Vec<u8> {
    headers(&[&[(":method", method), (":scheme", "https"), (":authority", host), (":path", path)], more].concat())
}

pub type Fields = Vec<(String, String)>;

/// Decodes what Roo writes: no Huffman coding and no dynamic table.
fn decode(section: &[u8]) -> Fields {
    fn integer(bytes: &mut &[u8], max: usize) -> usize {
        let mut next = || usize::from(*bytes.split_off_first().expect("an integer is complete"));
        let (mut value, mut shift) = (next() & max, 0);
        let mut continues = value == max;
        while continues {
            let byte = next();
            (value, shift, continues) = (value + ((byte & 127) << shift), shift + 7, byte >= 128);
        }
        value
    }
    fn string(bytes: &mut &[u8], max: usize) -> String {
        let length = integer(bytes, max);
        String::from_utf8_lossy(bytes.split_off(..length).expect("a string is complete")).into_owned()
    }
    let (bytes, mut fields) = (&mut &section[2..], Vec::new());
    while let Some(first) = bytes.first() {
        fields.push(match first {
            0xc0.. => {
                let (name, value) = static_entry(integer(bytes, 63));
                (name.to_owned(), value.to_owned())
            }
            0x40.. => (static_entry(integer(bytes, 15)).0.to_owned(), string(bytes, 127)),
            _ => (string(bytes, 7), string(bytes, 127)),
        });
    }
    fields
}

/// Trusts the certificates in `pem`, and uses 0-RTT if the server allows it.
pub fn config(pem: &str) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    let mut tls = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    (tls.alpn_protocols, tls.enable_early_data) = (vec![b"h3".to_vec()], true);
    ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).expect("a QUIC configuration")))
}

/// The same, accepting only so many unread bytes per stream.
pub fn with_window(mut config: ClientConfig, bytes: u32) -> ClientConfig {
    let mut transport = TransportConfig::default();
    transport.stream_receive_window(bytes.into());
    config.transport_config(Arc::new(transport));
    config
}

pub fn endpoint() -> Endpoint {
    Endpoint::client(([127, 0, 0, 1], 0).into()).expect("a UDP socket")
}

pub struct Client {
    pub quic: quinn::Connection,
    /// The control stream, after its SETTINGS.
    pub control: SendStream,
}

impl Client {
    pub async fn connect(config: &ClientConfig, to: SocketAddr, name: &str) -> Result<Client, ConnectionError> {
        let unspecified = || Endpoint::client(([0; 4], 0).into()).expect("a UDP socket");
        let endpoint = if to.ip().is_loopback() { endpoint() } else { unspecified() };
        let quic = endpoint.connect_with(config.clone(), to, name).expect("a valid name").await?;
        let mut control = quic.open_uni().await?;
        let _ = control.write_all(&[varint(0), frame(SETTINGS, [])].concat()).await;
        Ok(Client { quic, control })
    }

    /// Opens a request stream and writes to it. `None` if the connection has ended.
    pub async fn try_open(&self, bytes: &[u8]) -> Option<Stream> {
        let (send, receive) = timeout(PATIENCE, self.quic.open_bi()).await.expect("a stream is granted").ok()?;
        let mut stream = Stream { send, frames: Frames { receive, buffer: Vec::new() } };
        stream.write(bytes).await;
        Some(stream)
    }

    pub async fn open(&self, bytes: &[u8]) -> Stream {
        self.try_open(bytes).await.expect("the connection is open")
    }

    /// Sends a whole request.
    pub async fn send(&self, bytes: &[u8]) -> Response {
        let mut stream = self.open(bytes).await;
        stream.finish();
        stream.response().await
    }

    pub async fn get(&self, host: &str, path: &str) -> Response {
        self.send(&request("GET", host, path, &[])).await
    }

    /// The frames of the server's control stream.
    pub async fn server_control(&self) -> Frames {
        let mut receive = self.quic.accept_uni().await.expect("a control stream");
        receive.read_exact(&mut [0]).await.expect("a stream type");
        Frames { receive, buffer: Vec::new() }
    }

    /// Waits until the server closes the connection, and returns its HTTP/3 error code.
    pub async fn closed(&self) -> u64 {
        match timeout(PATIENCE, self.quic.closed()).await.expect("the server closes the connection") {
            ConnectionError::ApplicationClosed(close) => close.error_code.into(),
            other => panic!("the connection ended with: {other}"),
        }
    }
}

pub struct Frames {
    receive: RecvStream,
    buffer: Vec<u8>,
}

impl Frames {
    /// The type and payload of the next frame; `None` at the end of the stream.
    pub async fn next(&mut self) -> Result<Option<(u64, Vec<u8>)>, ReadError> {
        loop {
            let mut rest = &self.buffer[..];
            if let Some((kind, length)) = read_varint(&mut rest).zip(read_varint(&mut rest))
                && let Some((payload, rest)) = rest.split_at_checked(length as usize)
            {
                let payload = payload.to_vec();
                self.buffer = rest.to_vec();
                return Ok(Some((kind, payload)));
            }
            match timeout(PATIENCE, self.receive.read_chunk(usize::MAX, true)).await.expect("the server sends")? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk.bytes),
                None => {
                    assert!(self.buffer.is_empty(), "the stream ends within a frame");
                    return Ok(None);
                }
            }
        }
    }

    /// The stream id in the next GOAWAY.
    pub async fn go_away(&mut self) -> u64 {
        loop {
            if let (GOAWAY, payload) = self.next().await.ok().flatten().expect("GOAWAY comes first") {
                return read_varint(&mut &payload[..]).expect("a stream id");
            }
        }
    }
}

pub struct Stream {
    pub send: SendStream,
    pub frames: Frames,
}

impl Stream {
    /// Whether the server has taken the bytes.
    pub async fn write(&mut self, bytes: &[u8]) -> bool {
        timeout(PATIENCE, self.send.write_all(bytes)).await.expect("the server reads or refuses").is_ok()
    }

    pub fn finish(&mut self) {
        let _ = self.send.finish();
    }

    /// Cancels both directions.
    pub fn cancel(&mut self) {
        let _ = (self.send.reset(REQUEST_CANCELLED.into()), self.frames.receive.stop(REQUEST_CANCELLED.into()));
    }

    /// The next frame, which must be HEADERS.
    pub async fn head(&mut self) -> Response {
        let mut response = Response::default();
        match self.frames.next().await {
            Ok(Some((HEADERS, section))) => response.add_section(&section),
            other => panic!("expected HEADERS: {other:?}"),
        }
        response
    }

    /// All that is left of the response.
    pub async fn response(&mut self) -> Response {
        let mut response = Response::default();
        loop {
            match self.frames.next().await {
                Ok(Some((HEADERS, section))) => response.add_section(&section),
                Ok(Some((DATA, data))) => response.body.extend(data),
                Ok(Some((kind, _))) => panic!("a frame of type {kind} in a response"),
                Ok(None) => return response,
                Err(error) => return Response { error: Some(error), ..response },
            }
        }
    }
}

#[derive(Debug, Default)]
pub struct Response {
    pub status: u16,
    pub headers: Fields,
    pub body: Vec<u8>,
    pub trailers: Fields,
    /// Set if it did not end in order.
    pub error: Option<ReadError>,
}

impl Response {
    /// A final head replaces an interim one.
    fn add_section(&mut self, section: &[u8]) {
        let fields = decode(section);
        match fields.first().filter(|(name, _)| name == ":status") {
            Some((_, status)) => (self.status, self.headers) = (status.parse().expect("a status"), fields),
            None => self.trailers = fields,
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// The body of a complete 200 response.
    pub fn text(&self) -> String {
        assert!(self.status == 200 && self.error.is_none(), "{} {:?} {:?}", self.status, self.headers, self.error);
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The code with which the server has reset the stream.
    pub fn reset(&self) -> Option<u64> {
        if let Some(ReadError::Reset(code)) = self.error { Some(code.into()) } else { None }
    }
}

/// A name and value from QPACK's static table (RFC 9204 appendix A).
fn static_entry(index: usize) -> (&'static str, &'static str) {
    let line = include_str!("qpack_static_table.txt").lines().nth(index).expect("an index of the static table");
    line.split_once(' ').unwrap_or((line, ""))
}
