//! rustls reads one record with each system call. During an upload, the stream reads many records ahead instead.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::task::coop;
use tokio_util::io::poll_read_buf;

use super::Stream;
use crate::net::budget::Memory;
use crate::net::upload_buffer;

/// The smallest read of rustls. A read that fills it suggests an upload.
pub(super) const TLS_READ_BYTES: usize = 4 * 1024;

impl<S: AsFd> Stream<S> {
    /// Lets [`AsyncRead::poll_read`] read several TLS records with one system call. Nothing else may read afterwards.
    pub(crate) fn allow_prefetch(&mut self) {
        self.is_tls = true;
    }
}

impl<S: AsyncRead + AsFd + Unpin> Stream<S> {
    /// Not while memory is short, because the buffer stays while the upload is blocked. Not with held bytes either, because
    /// only an ordinary read sends them when it finds nothing.
    #[cold]
    pub(super) fn start_prefetch(&mut self) {
        if self.is_tls && self.held.is_empty() && Memory::current() == Memory::Roomy {
            self.prefetched = Some(Box::default());
        }
    }

    #[inline(never)]
    pub(super) fn poll_prefetched(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Copying from the buffer never waits, so it must count towards tokio's limit on the work of one task.
        let budget = ready!(coop::poll_proceed(context));
        let prefetched = &mut **self.prefetched.get_or_insert_default();

        let mut has_upload_ended = false;
        if prefetched.is_empty() {
            *prefetched = upload_buffer::take();
            let Poll::Ready(read) = poll_read_buf(Pin::new(&mut self.socket), context, prefetched) else {
                // A connection that waits keeps no buffer.
                upload_buffer::give(std::mem::take(prefetched));
                return Poll::Pending;
            };
            has_upload_ended = read? < TLS_READ_BYTES;
        }
        budget.made_progress();

        let bytes = prefetched.len().min(buffer.remaining());
        buffer.put_slice(&prefetched[..bytes]);
        prefetched.advance(bytes);
        if bytes > 0 {
            self.activity.read(bytes);
        }

        // Spare capacity means that the read was short.
        self.is_drained = prefetched.is_empty() && prefetched.capacity() > 0;
        if prefetched.is_empty() {
            upload_buffer::give(std::mem::take(prefetched));
            if has_upload_ended {
                self.prefetched = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}
