//! Frames (RFC 9114 §7). No frame is buffered before its length has been checked.

use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use quinn::{RecvStream, VarInt};

use super::connection::Connection;
use super::error::{Error, FRAME_ERROR, FRAME_UNEXPECTED};

pub(super) const DATA: u64 = 0x0;
pub(super) const HEADERS: u64 = 0x1;
pub(super) const CANCEL_PUSH: u64 = 0x3;
pub(super) const SETTINGS: u64 = 0x4;
pub(super) const GOAWAY: u64 = 0x7;
pub(super) const MAX_PUSH_ID: u64 = 0xd;
/// For a request stream (RFC 9218 §7.2).
pub(super) const PRIORITY_UPDATE: u64 = 0xf0700;

pub(super) const UNEXPECTED: Error = Error::Connection(FRAME_UNEXPECTED, "a frame is not allowed here");
pub(super) const TRUNCATED: Error = Error::Connection(FRAME_ERROR, "a frame is truncated");

/// quinn joins small fragments into chunks of any size, and what is read no longer counts towards flow control.
const CHUNK_BYTES_MAX: usize = 16 * 1024;

/// Whether a frame type has a meaning in HTTP/3, or is forbidden because it has one in HTTP/2. Others are ignored.
pub(super) fn is_defined(kind: u64) -> bool {
    kind <= 0x9 || kind == MAX_PUSH_ID
}

/// Appends a variable-length integer (RFC 9000 §16), which must be below 2^62.
pub(super) fn write_varint(out: &mut Vec<u8>, value: u64) {
    match value {
        ..0x40 => out.push(value as u8),
        0x40..0x4000 => out.extend_from_slice(&(value as u16 | 0x4000).to_be_bytes()),
        0x4000..0x4000_0000 => out.extend_from_slice(&(value as u32 | 0x8000_0000).to_be_bytes()),
        _ => out.extend_from_slice(&(value | 0xc0 << 56).to_be_bytes()),
    }
}

/// Takes a variable-length integer from the front; `None` if it is incomplete.
pub(super) fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (own, rest) = bytes.split_at_checked(1 << (bytes.first()? >> 6))?;
    *bytes = rest;
    Some(own[1..].iter().fold(u64::from(own[0] & 0x3f), |value, byte| value << 8 | u64::from(*byte)))
}

pub(super) fn write_frame(out: &mut Vec<u8>, kind: u64, payload: &[u8]) {
    out.reserve(payload.len() + 9);
    write_varint(out, kind);
    write_varint(out, payload.len() as u64);
    out.extend_from_slice(payload);
}

/// The next bytes of a stream, copied: a slice would keep all of quinn's buffer allocated, which may be a whole window.
fn poll_chunk(stream: &mut RecvStream, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Error>> {
    let chunk = ready!(pin!(stream.read_chunk(CHUNK_BYTES_MAX, true)).poll(context)).map_err(|_| Error::Closed)?;
    Poll::Ready(Ok(chunk.map(|chunk| Bytes::copy_from_slice(&chunk.bytes))))
}

/// Splits the bytes of a stream into frames. A method that returns `None` has consumed all of `chunk`.
#[derive(Default)]
pub(super) struct Decoder {
    /// Received and not yet consumed.
    pub(super) chunk: Bytes,
    /// An incomplete integer, and how many of its bytes are missing.
    integer: (u64, u8),
    /// The type of a frame whose length is incomplete.
    kind: Option<u64>,
    /// Unread bytes of the current frame's payload.
    pub(super) remaining: u64,
}

impl Decoder {
    fn varint(&mut self) -> Option<u64> {
        loop {
            let byte = self.chunk.try_get_u8().ok()?;
            self.integer = match self.integer {
                (_, 0) => (u64::from(byte & 0x3f), (1 << (byte >> 6)) - 1),
                (value, missing) => (value << 8 | u64::from(byte), missing - 1),
            };
            if let (value, 0) = self.integer {
                return Some(value);
            }
        }
    }

    /// Skips what is left of the current frame, and returns the type of the next.
    pub(super) fn frame(&mut self) -> Option<u64> {
        if self.remaining > 0 {
            self.part();
        }
        if self.kind.is_none() {
            self.kind = Some(self.varint()?);
        }
        self.remaining = self.varint()?;
        self.kind.take()
    }

    /// As much of the current frame's payload as has been received.
    pub(super) fn part(&mut self) -> Bytes {
        let length = self.chunk.len().min(usize::try_from(self.remaining).unwrap_or(usize::MAX));
        self.remaining -= length as u64;
        self.chunk.split_to(length)
    }

    /// Whether the stream may end here.
    pub(super) fn is_between_frames(&self) -> bool {
        self.remaining == 0 && self.kind.is_none() && self.integer.1 == 0
    }
}

/// Reads the frames of one stream.
pub(super) struct Reader {
    pub(super) connection: Rc<Connection>,
    stream: RecvStream,
    decoder: Decoder,
    is_finished: bool,
    /// An incomplete payload. It counts towards the connection's limit.
    buffered: Vec<u8>,
}

impl Reader {
    pub(super) fn new(connection: Rc<Connection>, stream: RecvStream) -> Reader {
        Reader { connection, stream, decoder: Decoder::default(), is_finished: false, buffered: Vec::new() }
    }

    /// Unread bytes of the current frame's payload.
    pub(super) fn remaining(&self) -> u64 {
        self.decoder.remaining
    }

    /// Asks the client to send no more on this stream.
    pub(super) fn stop(&mut self, code: VarInt) {
        if !self.is_finished {
            // Fails only if the stream has ended already.
            let _ = self.stream.stop(code);
        }
    }

    /// Ready with `true` once there are bytes in `chunk`, with `false` at the end of the stream.
    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, Error>> {
        while self.decoder.chunk.is_empty() && !self.is_finished {
            match ready!(poll_chunk(&mut self.stream, context))? {
                Some(chunk) => {
                    self.connection.check_address()?;
                    self.connection.client.activity.read(chunk.len());
                    self.decoder.chunk = chunk;
                }
                None => self.is_finished = true,
            }
        }
        Poll::Ready(Ok(!self.decoder.chunk.is_empty()))
    }

    /// The next bytes, regardless of frames; empty at the end of the stream.
    pub(super) fn poll_bytes(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Error>> {
        self.poll_fill(context).map_ok(|_| std::mem::take(&mut self.decoder.chunk))
    }

    /// `None` if the stream ends before the integer does.
    pub(super) fn poll_varint(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<u64>, Error>> {
        while ready!(self.poll_fill(context))? {
            if let Some(value) = self.decoder.varint() {
                return Poll::Ready(Ok(Some(value)));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// Skips what is left of the current frame, and returns the type of the next; `None` at the end of the stream.
    pub(super) fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<u64>, Error>> {
        while ready!(self.poll_fill(context))? {
            if let Some(kind) = self.decoder.frame() {
                return Poll::Ready(Ok(Some(kind)));
            }
        }
        Poll::Ready(if self.decoder.is_between_frames() { Ok(None) } else { Err(TRUNCATED) })
    }

    /// The next part of a payload that has bytes remaining.
    pub(super) fn poll_part(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Error>> {
        if !ready!(self.poll_fill(context))? {
            return Poll::Ready(Err(TRUNCATED));
        }
        Poll::Ready(Ok(self.decoder.part()))
    }

    /// The whole payload, unless it is longer than a field section may be.
    pub(super) fn poll_payload(&mut self, context: &mut Context<'_>) -> Poll<Result<Bytes, Error>> {
        if self.decoder.remaining > self.connection.section_bytes_max as u64 {
            return Poll::Ready(Err(Error::TooLarge));
        }
        while self.decoder.remaining > 0 {
            let part = ready!(self.poll_part(context))?;
            if self.decoder.remaining == 0 && self.buffered.is_empty() {
                return Poll::Ready(Ok(part));
            }
            self.connection.reserve_buffer(part.len())?;
            self.buffered.extend_from_slice(&part);
        }
        self.connection.release_buffer(self.buffered.len());
        Poll::Ready(Ok(std::mem::take(&mut self.buffered).into()))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.connection.release_buffer(self.buffered.len());
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::poll_fn;
    use std::sync::Arc;

    use quinn::{ClientConfig, Endpoint, ServerConfig};
    use rustls_pki_types::PrivatePkcs8KeyDer;

    use super::*;

    #[tokio::test]
    async fn a_chunk_of_joined_fragments_is_small_and_holds_no_larger_buffer() {
        const FRAGMENTS: usize = 3_000;
        let pair = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(pair.signing_key.serialize_der());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(pair.cert.der().clone()).unwrap();
        let config = ServerConfig::with_single_cert(vec![pair.cert.der().clone()], key.into()).unwrap();
        let endpoint = Endpoint::server(config, ([127, 0, 0, 1], 0).into()).unwrap();
        let config = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
        let connecting = endpoint.connect_with(config, endpoint.local_addr().unwrap(), "a.test").unwrap();
        let (client, server) = tokio::join!(connecting, async { endpoint.accept().await.unwrap().await.unwrap() });
        let client = client.unwrap();
        let mut send = client.open_uni().await.unwrap();
        for _ in 0..FRAGMENTS {
            send.write_all(&[0; 20]).await.unwrap();
            let packets = client.stats().udp_tx.datagrams;
            while client.stats().udp_tx.datagrams == packets {
                tokio::task::yield_now().await;
            }
        }
        send.finish().unwrap();
        send.stopped().await.unwrap();
        let (mut receive, mut lengths) = (server.accept_uni().await.unwrap(), Vec::new());
        while let Some(chunk) = poll_fn(|context| poll_chunk(&mut receive, context)).await.unwrap() {
            let length = chunk.len();
            assert_eq!(chunk.try_into_mut().map(|owned| owned.capacity()).ok(), Some(length));
            lengths.push(length);
        }
        assert_eq!((lengths.iter().sum(), lengths.iter().max()), (20 * FRAGMENTS, Some(&CHUNK_BYTES_MAX)));
    }

    #[test]
    fn integers_match_the_examples_of_rfc_9000() {
        let examples: [(u64, &[u8]); 4] = [
            (151_288_809_941_952_652, b"\xc2\x19\x7c\x5e\xff\x14\xe8\x8c"),
            (494_878_333, b"\x9d\x7f\x3e\x7d"),
            (15_293, b"\x7b\xbd"),
            (37, b"\x25"),
        ];
        for (value, bytes) in examples {
            let mut out = Vec::new();
            write_varint(&mut out, value);
            assert_eq!(out, bytes);
            assert_eq!(read_varint(&mut &bytes[..]), Some(value));
            assert_eq!(read_varint(&mut &bytes[..bytes.len() - 1]), None);
        }
    }
}
