//! A socket that tells its connection's activity of every byte moved.

use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::io::Errno;
use rustix::net::SendFlags;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::coop;
use tokio_util::io::poll_read_buf;

use super::backlog::Backlog;
use super::budget::Memory;
use super::deadline::Activity;
use super::{send_rate, upload_buffer};

/// The largest `TCP_NOTSENT_LOWAT` of upstream connections and of the clients of TCP routes.
pub(crate) const UNSENT_BYTES_MAX: u32 = 128 * 1024;

/// The smallest read of rustls. One that fills it suggests an upload.
const TLS_READ_BYTES: usize = 4 * 1024;

/// Fails with `WouldBlock` while the socket holds more than half of its `TCP_NOTSENT_LOWAT` unsent. A write would not tell:
/// the kernel fills its last segment, up to 64 KiB, whatever the mark is.
fn check_low_water(socket: &TcpStream) -> io::Result<()> {
    match poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)], PollTimeout::ZERO) {
        Ok(0) => Err(io::ErrorKind::WouldBlock.into()),
        // The next write reports a broken socket.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// A stream that may have a TCP socket of its own.
pub(crate) trait HasSocket {
    /// What waits to be read, for a stream without a TCP socket of its own.
    fn window_bytes(&self) -> usize {
        0
    }

    /// What waits to be sent and is not charged to the memory budget elsewhere, for a stream without a raw socket.
    fn queued_bytes(&self) -> usize {
        0
    }

    /// The bytes that left ahead of blocked writes: those of other HTTP/2 or HTTP/3 streams, or those in the kernel's queue.
    fn bytes_ahead(&self) -> u64 {
        0
    }

    fn tcp(&self) -> Option<&TcpStream> {
        None
    }

    /// The socket, if its bytes are exactly those of this stream, so that `splice` may bypass the stream.
    fn raw(&self) -> Option<&TcpStream> {
        None
    }

    /// Makes the kernel discard unsent bytes when the socket is closed.
    fn reset_on_close(&self) {
        if let Some(socket) = self.tcp() {
            // It fails only on a socket that is broken anyway.
            let _ = SockRef::from(socket).set_linger(Some(Duration::ZERO));
        }
    }
}

impl HasSocket for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }

    fn raw(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl HasSocket for Stream {
    fn bytes_ahead(&self) -> u64 {
        self.backlog.as_ref().map_or(0, |backlog| backlog.drained_bytes())
    }

    fn tcp(&self) -> Option<&TcpStream> {
        Some(&self.socket)
    }
}

/// A socket, client's or upstream's, below TLS if there is any.
pub(crate) struct Stream<S: AsFd = TcpStream> {
    socket: S,
    activity: Rc<Activity>,
    /// What was written and waits for more to go with it.
    held: BytesMut,
    holds: bool,
    /// Whether the system did not take all that was written last.
    is_full: bool,
    /// Whether all that had come was read, and nobody has waited for more since.
    is_drained: bool,
    backlog: Option<Box<Backlog>>,
    is_tls: bool,
    /// Set during an upload, where rustls would read one record at a time. While it is empty, it has no capacity.
    prefetched: Option<Box<BytesMut>>,
}

/// Bytes in both directions, which can tell cheaply that there is nothing to read.
pub(crate) trait Wire: HasSocket + AsyncRead + AsyncWrite + Unpin {
    /// Pending where a read would be, and the task is woken likewise. Ready says no more than that a read is worth trying.
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()>;

    /// Ready once the kernel holds little that is unsent, for the client's rate. Returns how much to write before the next
    /// call. The wait is charged to the memory budget, and fails on eviction.
    /// Only a client's connection waits.
    fn poll_low_water(&mut self, _: &mut Context<'_>) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(send_rate::WRITE_BYTES_MIN))
    }

    /// Appends to `buffer`, which must have spare capacity.
    #[inline(always)]
    fn poll_read_into(&mut self, context: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        poll_read_buf(Pin::new(self), context, buffer)
    }
}

impl Wire for Stream {
    #[inline]
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if std::mem::take(&mut self.is_drained) && self.held.is_empty() {
            // The read will tell of a fault.
            return self.socket.poll_read_ready(context).map(|_| ());
        }
        Poll::Ready(())
    }

    fn poll_low_water(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        while self.socket.poll_write_ready(context)?.is_ready() {
            if self.socket.try_io(Interest::WRITABLE, || check_low_water(&self.socket)).is_ok() {
                let (_, sent) = self.activity.bytes();
                let backlog = self.backlog.get_or_insert_with(|| Box::new(Backlog::new(sent)));
                let bytes = backlog.next_http2_write(&self.socket, sent);
                return self.charged(context, Poll::Ready(Ok(bytes)), || 0);
            }
        }
        self.charged(context, Poll::Pending, || 0)
    }

    /// Bypasses `AsyncRead` if the socket is known to be readable.
    #[inline(always)]
    fn poll_read_into(&mut self, context: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        if self.held.is_empty() {
            let budget = ready!(coop::poll_proceed(context));
            let (room, mut read) = (buffer.capacity() - buffer.len(), None);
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
        poll_read_buf(Pin::new(self), context, buffer)
    }
}

impl<S: AsFd> Stream<S> {
    pub(crate) fn new(socket: S, activity: Rc<Activity>) -> Stream<S> {
        Stream {
            socket,
            activity,
            held: BytesMut::new(),
            holds: false,
            is_full: false,
            is_drained: false,
            backlog: None,
            is_tls: false,
            prefetched: None,
        }
    }

    /// Lets [`AsyncRead::poll_read`] read several TLS records with one system call. Nothing else may read afterwards.
    pub(crate) fn allow_prefetch(&mut self) {
        self.is_tls = true;
    }

    /// Holds what is written back from now on, flushed or not, until there is nothing to read: of a handshake's last
    /// flight and the answer to the request that came with it one packet is made instead of two.
    pub(crate) fn hold(&mut self) {
        self.holds = true;
    }

    /// Lets what is held go with the next that is written or flushed, or if there is nothing to read.
    pub(crate) fn release(&mut self) {
        self.holds = false;
    }

    fn wrote(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes @ 1..)) = result {
            self.activity.wrote(bytes);
        }
        result
    }

    /// Whether a write has found the kernel's queue full.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Charges a client's blocked write of `offered` bytes to the memory budget, and fails it on eviction.
    #[inline(always)]
    fn charged(
        &mut self,
        context: &Context<'_>,
        result: Poll<io::Result<usize>>,
        offered: impl FnOnce() -> usize,
    ) -> Poll<io::Result<usize>> {
        if result.is_pending() {
            return self.poll_evicted(context, offered()).map(|()| Err(io::ErrorKind::OutOfMemory.into()));
        }
        if let Some(backlog) = &mut self.backlog {
            backlog.stall.clear();
        }
        result
    }

    #[cold]
    fn poll_evicted(&mut self, context: &Context<'_>, offered: usize) -> Poll<()> {
        if self.activity.info().is_none() {
            return Poll::Pending;
        }
        // Without TLS, the offered bytes are in a buffer that the transfer has charged.
        let encrypted_bytes = if self.is_tls { offered } else { 0 };
        let (_, sent) = self.activity.bytes();
        let backlog = self.backlog.get_or_insert_with(|| Box::new(Backlog::new(sent)));
        let drained_before = backlog.drained_bytes();
        let evicted = backlog.poll_evicted(context, &self.socket, sent, encrypted_bytes);
        if let bytes @ 1.. = backlog.drained_bytes() - drained_before {
            self.activity.peer_took(bytes as usize);
        }

        ready!(evicted);
        // After a plain close the kernel would keep the unsent bytes.
        self.activity.resets.set(true);
        Poll::Ready(())
    }

    /// Has the system keep the last bytes until the connection is shut down, if these are the last: answer, TLS's goodbye
    /// and the end then go in one packet instead of three.
    fn cork_last(&self) {
        if self.activity.ends.take() {
            // Without it they go one by one, as over a unix socket.
            let _ = SockRef::from(&self.socket).set_tcp_cork(true);
        }
    }
}

impl Stream {
    pub(crate) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Whether it is open and nothing has come. Asks the system only if there may be something.
    pub(crate) fn is_quiet(&self) -> bool {
        self.socket.try_read(&mut [0]).is_err_and(|fault| fault.kind() == io::ErrorKind::WouldBlock)
    }
}

impl<S: AsFd> Drop for Stream<S> {
    fn drop(&mut self) {
        if self.activity.resets.get() {
            // A socket that cannot is on its way out.
            let _ = SockRef::from(&self.socket).set_linger(Some(Duration::ZERO));
        }
    }
}

impl<S: AsyncWrite + AsFd + Unpin> Stream<S> {
    /// Asks the event loop whether there is room only once there was none.
    #[inline(always)]
    fn poll_send(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let sent =
            if self.is_full { Err(Errno::AGAIN) } else { rustix::net::send(&self.socket, bytes, SendFlags::NOSIGNAL) };
        if sent == Ok(bytes.len()) {
            return self.wrote(Poll::Ready(Ok(bytes.len())));
        }
        self.poll_send_incomplete(context, bytes, sent)
    }

    /// Handles a `send` that blocked, failed or took only a part.
    #[cold]
    #[inline(never)]
    fn poll_send_incomplete(
        &mut self,
        context: &mut Context<'_>,
        bytes: &[u8],
        sent: Result<usize, Errno>,
    ) -> Poll<io::Result<usize>> {
        let result = match sent {
            Err(Errno::AGAIN) => {
                let result = Pin::new(&mut self.socket).poll_write(context, bytes);
                self.charged(context, result, || bytes.len())
            }
            sent => Poll::Ready(sent.map_err(io::Error::from)),
        };
        self.is_full = !matches!(result, Poll::Ready(Ok(sent)) if sent == bytes.len());
        self.wrote(result)
    }

    /// Sends what is held.
    #[cold]
    fn poll_held(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            let result = Pin::new(&mut self.socket).poll_write(context, &self.held);
            match ready!(self.wrote(result))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.held.advance(bytes),
            }
        }
        // Most connections wait most of the time: they keep nothing for it.
        self.held = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    /// Sends what is held and some of `bytes` behind it, together.
    #[cold]
    fn poll_write_behind(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let slices = [io::IoSlice::new(&self.held), io::IoSlice::new(bytes)];
        let result = Pin::new(&mut self.socket).poll_write_vectored(context, &slices);
        let sent = ready!(self.wrote(result))?;
        let behind = sent.saturating_sub(self.held.len());
        self.held.advance(sent - behind);
        ready!(self.poll_held(context))?;
        if behind > 0 {
            return Poll::Ready(Ok(behind));
        }
        self.poll_send(context, bytes)
    }
}

impl<S: AsyncRead + AsFd + Unpin> Stream<S> {
    /// Only while memory is roomy: the buffer stays while the upload is blocked.
    #[cold]
    fn start_prefetch(&mut self) {
        if self.is_tls && self.held.is_empty() && Memory::current() == Memory::Roomy {
            self.prefetched = Some(Box::default());
        }
    }

    #[inline(never)]
    fn poll_prefetched(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let budget = ready!(coop::poll_proceed(context));
        let prefetched = &mut **self.prefetched.get_or_insert_default();
        let mut has_upload_ended = false;
        if prefetched.is_empty() {
            *prefetched = upload_buffer::take();
            let Poll::Ready(read) = poll_read_buf(Pin::new(&mut self.socket), context, prefetched) else {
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
            self.prefetched = None;
        }
        let before = buffer.filled().len();
        let Poll::Ready(read) = Pin::new(&mut self.socket).poll_read(context, buffer) else {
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

impl<S: AsyncWrite + AsFd + Unpin> AsyncWrite for Stream<S> {
    #[inline(always)]
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.cork_last();
        if self.holds {
            self.held.extend_from_slice(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        if !self.held.is_empty() {
            return self.poll_write_behind(context, bytes);
        }
        self.poll_send(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.cork_last();
        if self.holds || !self.held.is_empty() {
            let first = slices.iter().find(|slice| !slice.is_empty());
            return self.poll_write(context, first.map_or(&[], |slice| slice));
        }
        if let [only] = slices {
            // As most of what TLS writes: the system has a shorter way for it.
            return self.poll_write(context, only);
        }
        let result = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        let result = self.charged(context, result, || slices.iter().map(|slice| slice.len()).sum());
        self.is_full |= result.is_pending();
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.holds {
            return Poll::Ready(Ok(()));
        }
        if !self.held.is_empty() {
            ready!(self.poll_held(context))?;
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.held.is_empty() {
            ready!(self.poll_held(context))?;
        }
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::mem::MaybeUninit;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;

    use super::*;
    use crate::net::deadline::Sweep;

    fn pair() -> (Stream<UnixStream>, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        (Stream::new(near, Sweep::new().activity()), far)
    }

    /// What has come, at most so many bytes at once.
    async fn came(far: &mut UnixStream) -> String {
        let mut bytes = [0; 64];
        let count = far.read(&mut bytes).await.unwrap();
        String::from_utf8(bytes[..count].to_vec()).unwrap()
    }

    /// Whether the system has nothing to be read, whatever the runtime believes.
    fn has_nothing(far: &UnixStream) -> bool {
        let peeked = SockRef::from(far).peek(&mut [MaybeUninit::uninit()]);
        peeked.is_err_and(|fault| fault.kind() == io::ErrorKind::WouldBlock)
    }

    #[tokio::test]
    async fn what_is_held_goes_with_the_next_in_one_piece() {
        let (mut near, mut far) = pair();
        near.hold();
        near.write_all(b"ticket ").await.unwrap();
        near.flush().await.unwrap();
        assert!(has_nothing(&far));
        near.release();
        assert!(has_nothing(&far));
        near.write_all(b"answer").await.unwrap();
        assert_eq!(came(&mut far).await, "ticket answer");
        near.write_all(b" more").await.unwrap();
        assert_eq!(came(&mut far).await, " more");
    }

    #[tokio::test]
    async fn the_last_bytes_go_with_the_end() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut near = Stream::new(near, Sweep::new().activity());
        let (mut far, _) = listener.accept().await.unwrap();
        near.write_all(b"first").await.unwrap();
        near.activity.ends.set(true);
        near.write_all(b"answer ").await.unwrap();
        near.write_all(b"goodbye").await.unwrap();
        let mut bytes = [0; 64];
        assert_eq!(far.read(&mut bytes).await.unwrap(), 5);
        assert!(SockRef::from(&far).peek(&mut [MaybeUninit::uninit()]).is_err());
        near.shutdown().await.unwrap();
        assert_eq!(far.read(&mut bytes).await.unwrap(), 14);
        assert_eq!(far.read(&mut bytes).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn an_upload_is_prefetched_and_leaves_no_buffer() {
        let ((near, mut far), sweep) = (UnixStream::pair().unwrap(), Sweep::new());
        let mut near = Stream::new(near, sweep.activity());
        near.allow_prefetch();
        let sent: Vec<u8> = (0..=250).cycle().take(10 * TLS_READ_BYTES).collect();
        far.write_all(&sent).await.unwrap();
        let mut read = vec![0; sent.len()];
        for (number, piece) in read.chunks_mut(TLS_READ_BYTES).enumerate() {
            near.read_exact(piece).await.unwrap();
            assert_eq!(has_nothing(&near.socket), number > 0);
        }
        assert!(read == sent);
        assert_eq!(near.prefetched.as_ref().map(|buffer| buffer.capacity()), Some(0));

        // After a pause, the first read takes all that has arrived.
        let piece = &mut read[..TLS_READ_BYTES];
        assert!(futures_util::FutureExt::now_or_never(near.read(piece)).is_none());
        assert_eq!(near.prefetched.as_ref().map(|buffer| buffer.capacity()), Some(0));
        far.write_all(&sent[..2 * TLS_READ_BYTES]).await.unwrap();
        near.read_exact(piece).await.unwrap();
        assert!(has_nothing(&near.socket));
        near.read_exact(piece).await.unwrap();

        far.write_all(b"a small request").await.unwrap();
        assert_eq!(near.read(piece).await.unwrap(), 15);
        assert!(near.prefetched.is_none());
    }

    #[tokio::test]
    async fn who_waits_holds_nothing() {
        let (mut near, mut far) = pair();
        near.hold();
        near.write_all(b"flight").await.unwrap();
        tokio::select! {
            _ = near.read_u8() => unreachable!("nothing has come"),
            came = came(&mut far) => assert_eq!(came, "flight"),
        }
    }

    #[tokio::test]
    async fn the_end_and_a_flush_let_it_go() {
        let (mut near, mut far) = pair();
        near.hold();
        near.write_all(b"alert").await.unwrap();
        near.release();
        near.flush().await.unwrap();
        assert_eq!(came(&mut far).await, "alert");
        near.hold();
        near.write_all(b"last").await.unwrap();
        near.shutdown().await.unwrap();
        assert_eq!(came(&mut far).await, "last");
    }
}
