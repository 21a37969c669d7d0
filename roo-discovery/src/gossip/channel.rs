//! A connection between two members that know the same key: the handshake, and frames.
//!
//! The listener speaks first, in plain text: [`GREETING`], [`TLS_OFFER`] and padding. The caller then starts TLS.

use std::net::Ipv4Addr;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::error::Error;
use super::message::{Frame, MESSAGE_BYTES_MAX};
use super::tls;

const GREETING: &[u8; 13] = b"roo-gossip 1\n";
/// A member of 0.1.0 greets without it.
const TLS_OFFER: &[u8; 8] = b"tls 1.3\n";
/// Callers read so many more bytes, and ignore them.
const PADDING_BYTES: usize = 24;
/// The content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 22;
/// The frames of all connections. Small ones do not count, so that heartbeats always pass.
const BUFFERED_BYTES_MAX: usize = 48 << 20;
const COUNTED_BYTES_MIN: usize = 128 << 10;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for S {}

/// What all connections of a member share.
pub(super) struct Endpoint {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
    buffers: Semaphore,
}

/// A connection whose peer has proved that it knows the key.
pub(super) struct Channel<'a> {
    stream: Box<dyn Stream>,
    buffers: &'a Semaphore,
}

impl Endpoint {
    pub(super) fn new(key: &str) -> Result<Self, rustls::Error> {
        let (connector, acceptor) = tls::configure(key)?;
        Ok(Self { connector, acceptor, buffers: Semaphore::new(BUFFERED_BYTES_MAX) })
    }

    /// Sends nothing at all to a peer that does not greet.
    pub(super) async fn call(&self, mut stream: impl Stream) -> Result<Channel<'_>, Error> {
        read_greeting(&mut stream).await?;
        let mut offer = [0; TLS_OFFER.len() + PADDING_BYTES];
        stream.read_exact(&mut offer).await?;
        if !offer.starts_with(TLS_OFFER) {
            return Err(Error::NoTls);
        }

        // An address as the name: no SNI is sent.
        let name = ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED));
        Ok(self.channel(self.connector.connect(name, stream).await?))
    }

    pub(super) async fn accept(&self, mut stream: impl Stream) -> Result<Channel<'_>, Error> {
        stream.write_all(&[&GREETING[..], TLS_OFFER, &[0; PADDING_BYTES]].concat()).await?;
        let mut stream = BufReader::with_capacity(1, stream);
        if stream.fill_buf().await?.first() == Some(&TLS_HANDSHAKE) {
            return Ok(self.channel(self.acceptor.accept(stream).await?));
        }

        // A member of 0.1.0 answers with the greeting.
        let error = read_greeting(&mut stream).await.err().unwrap_or(Error::NoTls);
        refuse(&mut stream, &error).await;
        Err(error)
    }

    fn channel(&self, stream: impl Stream) -> Channel<'_> {
        Channel { stream: Box::new(stream), buffers: &self.buffers }
    }
}

async fn read_greeting(stream: &mut impl Stream) -> Result<(), Error> {
    let mut greeting = [0; GREETING.len()];
    stream.read_exact(&mut greeting).await?;
    if greeting == *GREETING { Ok(()) } else { Err(Error::Protocol) }
}

/// Tells a caller without TLS why it is refused. A member of 0.1.0 logs the text after the `-`.
async fn refuse(stream: &mut impl Stream, error: &Error) {
    let _ = stream.write_all(format!("-{error}\n").as_bytes()).await;
    let _ = stream.shutdown().await;
    // Closing with unread input would reset the connection, and lose the text.
    let _ = tokio::io::copy(&mut stream.take(4096), &mut tokio::io::sink()).await;
}

impl<'a> Channel<'a> {
    pub(super) async fn send(&mut self, frame: Frame) -> Result<(), Error> {
        let bytes = frame.encode();
        drop(frame);
        let _buffer = self.reserve(bytes.len())?;
        let length = u32::try_from(bytes.len()).map_err(|_| Error::TooLong(bytes.len()))?;
        let bytes = [&length.to_be_bytes()[..], &bytes[..]].concat();
        self.stream.write_all(&bytes).await?;
        Ok(self.stream.flush().await?)
    }

    /// The next frame. An invalid one is answered with an error frame; an error frame is returned as an error.
    pub(super) async fn receive(&mut self) -> Result<Frame, Error> {
        match self.read().await {
            Ok(Frame::Error(text)) => Err(Error::Refused(text)),
            Err(error) if !matches!(error, Error::Io(_)) => {
                let _ = self.send(Frame::Error(error.to_string())).await;
                Err(error)
            }
            other => other,
        }
    }

    async fn read(&mut self) -> Result<Frame, Error> {
        let length = self.stream.read_u32().await? as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(Error::TooLong(length));
        }
        let _buffer = self.reserve(length)?;
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).await?;
        Frame::decode(&bytes).map_err(Error::Invalid)
    }

    fn reserve(&self, bytes: usize) -> Result<SemaphorePermit<'a>, Error> {
        let counted = if bytes < COUNTED_BYTES_MIN { 0 } else { u32::try_from(bytes).unwrap_or(u32::MAX) };
        self.buffers.try_acquire_many(counted).map_err(|_| Error::Busy)
    }
}

#[cfg(test)]
#[path = "channel_test.rs"]
mod tests;
