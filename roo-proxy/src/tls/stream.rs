//! A client's connection behind its handshake.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::ServerConnection;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use super::first_records::FirstRecords;
use crate::net::stream::{HasSocket, Stream, Wire};

/// A connection that gives what has been decrypted at once, and looks for more only when that is used up: most requests come
/// in one piece, and a look in vain would send what is [held](Stream::hold).
pub(crate) struct Secured(Box<TlsStream<Stream>>, FirstRecords);

impl Secured {
    /// Boxes it: it is large, and moves on.
    pub(crate) fn new(mut stream: TlsStream<Stream>) -> Secured {
        stream.get_mut().0.allow_prefetch();
        Secured(Box::new(stream), FirstRecords::default())
    }

    pub(crate) fn session(&self) -> &ServerConnection {
        self.0.get_ref().1
    }

    /// Ready unless records of an earlier write wait for the socket. rustls would encrypt more, up to its buffer limit,
    /// for a client that reads nothing.
    #[inline(always)]
    fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let (socket, session) = self.0.get_ref();
        if socket.is_full() && session.wants_write() {
            return Pin::new(&mut self.0).poll_flush(context);
        }
        Poll::Ready(Ok(()))
    }
}

impl HasSocket for Secured {
    fn bytes_ahead(&self) -> u64 {
        self.0.get_ref().0.bytes_ahead()
    }

    fn tcp(&self) -> Option<&tokio::net::TcpStream> {
        self.0.get_ref().0.tcp()
    }
}

impl Wire for Secured {
    fn poll_low_water(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.0.get_mut().0.poll_low_water(context)
    }

    fn encrypt(&mut self, slices: &[io::IoSlice<'_>]) -> usize {
        let (socket, session) = self.0.get_mut();
        if socket.is_full() && session.wants_write() || !self.1.are_written() {
            return 0;
        }
        // The next write reports any error.
        session.writer().write_vectored(slices).unwrap_or(0)
    }

    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let (stream, session) = self.0.get_mut();
        if session.wants_read() { stream.poll_readable(context) } else { Poll::Ready(()) }
    }
}

impl AsyncRead for Secured {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut stream = Pin::new(&mut self.0);
        let ready = ready!(stream.as_mut().poll_fill_buf(context))?;
        let taken = ready.len().min(buffer.remaining());
        buffer.put_slice(&ready[..taken]);
        stream.consume(taken);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Secured {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(context))?;
        let Secured(stream, first_records) = &mut *self;
        if let Some(written) = first_records.write(stream.get_mut().1, &[io::IoSlice::new(bytes)]) {
            return Poll::Ready(Ok(written));
        }
        Pin::new(stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(context))?;
        let Secured(stream, first_records) = &mut *self;
        if let Some(written) = first_records.write(stream.get_mut().1, slices) {
            return Poll::Ready(Ok(written));
        }
        Pin::new(stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
