//! Reads from the socket. A short read shows that the kernel's queue is empty, which saves the read that would find nothing.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::task::coop;
use tokio_util::io::poll_read_buf;

use super::Stream;
use super::prefetch::TLS_READ_BYTES;
use crate::net::budget::Memory;

impl Stream {
    /// Bypasses `AsyncRead` if the socket is known to be readable.
    #[inline(always)]
    pub(super) fn poll_read_directly(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        if self.held.is_empty() {
            let budget = ready!(coop::poll_proceed(context));
            let room = buffer.capacity() - buffer.len();
            let mut read = None;
            let result = self.socket.try_io(Interest::READABLE, || {
                let bytes = *read.insert(self.socket.try_read_buf(buffer)?);
                // A short read has drained the socket. This error clears its readiness, as tokio's `poll_read` does.
                if 0 < bytes && bytes < room { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });

            if let Some(bytes) = read {
                budget.made_progress();
                self.is_drained = bytes < room;
                if bytes > 0 {
                    self.activity.read(bytes);
                }
                return Poll::Ready(Ok(bytes));
            }
            if let Err(error) = result
                && error.kind() != io::ErrorKind::WouldBlock
            {
                budget.made_progress();
                return Poll::Ready(Err(error));
            }
        }

        // The ordinary read registers the task, and sends held bytes.
        poll_read_buf(Pin::new(self), context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + AsFd + Unpin> AsyncRead for Stream<S> {
    #[inline(always)]
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(prefetched) = &self.prefetched {
            if !prefetched.is_empty() || Memory::current() == Memory::Roomy {
                return self.poll_prefetched(context, buffer);
            }
            // Memory has become short, and no prefetched byte is left to deliver.
            self.prefetched = None;
        }

        let before = buffer.filled().len();
        let Poll::Ready(read) = Pin::new(&mut self.socket).poll_read(context, buffer) else {
            // The peer may be waiting for the held bytes before it sends more.
            if !self.held.is_empty()
                && let Poll::Ready(Err(fault)) = self.poll_held(context)
            {
                return Poll::Ready(Err(fault));
            }
            return Poll::Pending;
        };
        read?;

        let bytes = buffer.filled().len() - before;
        self.is_drained = buffer.remaining() > 0;
        if !self.is_drained && bytes >= TLS_READ_BYTES {
            self.start_prefetch();
        }
        if bytes > 0 {
            self.activity.read(bytes);
        }
        Poll::Ready(Ok(()))
    }
}
