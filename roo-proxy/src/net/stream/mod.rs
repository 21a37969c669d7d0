//! The socket of a client or an upstream, below TLS if there is any. It reports every byte to the connection's [`Activity`].
//!
//! | module | job |
//! |---|---|
//! | [`traits`] | what the protocols need from any transport, also one without a socket of its own |
//! | [`read`] | reads with as few system calls as possible |
//! | [`prefetch`] | reads several TLS records of an upload at once |
//! | [`mod@write`] | writes, and joins small writes into one packet |
//! | [`blocked`] | charges a client's blocked write to the memory budget, and paces HTTP/2 |
//! | [`zero_copy`] | moves large bodies by `splice` and `sendfile` |

mod blocked;
mod prefetch;
mod read;
#[cfg(test)]
mod stream_test;
mod traits;
mod write;
mod zero_copy;

use std::io;
use std::os::fd::AsFd;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use socket2::SockRef;
use tokio::net::TcpStream;

pub(crate) use self::traits::{HasSocket, Wire};
use super::backlog::Backlog;
use super::deadline::Activity;

/// The largest `TCP_NOTSENT_LOWAT` of upstream connections and of the clients of TCP routes.
pub(crate) const UNSENT_BYTES_MAX: u32 = 128 * 1024;

pub(crate) struct Stream<S: AsFd = TcpStream> {
    socket: S,
    activity: Rc<Activity>,
    /// Whether rustls reads and writes it. Such a stream may prefetch, and its blocked writes hold encrypted bytes.
    is_tls: bool,

    /// Whether the last read has emptied the kernel's queue, and no task has waited for more since.
    is_drained: bool,
    /// Set during an upload, where rustls would read one record at a time. While it is empty, it has no capacity.
    prefetched: Option<Box<BytesMut>>,

    /// Whether writes go to `held` instead of the socket. See [`Stream::hold`].
    is_holding: bool,
    /// Written bytes that wait to share a packet with later bytes. They may remain after `is_holding` has ended.
    held: BytesMut,
    /// Whether the kernel did not take all of the last write.
    is_full: bool,
    /// Set from the first blocked write to a client on.
    backlog: Option<Box<Backlog>>,
}

impl<S: AsFd> Stream<S> {
    pub(crate) fn new(socket: S, activity: Rc<Activity>) -> Stream<S> {
        Stream {
            socket,
            activity,
            is_tls: false,
            is_drained: false,
            prefetched: None,
            is_holding: false,
            held: BytesMut::new(),
            is_full: false,
            backlog: None,
        }
    }
}

impl Stream {
    pub(crate) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Whether the connection is open and has nothing to read. It makes a system call only if tokio has seen an event.
    pub(crate) fn is_quiet(&self) -> bool {
        self.socket.try_read(&mut [0]).is_err_and(|fault| fault.kind() == io::ErrorKind::WouldBlock)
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

impl Wire for Stream {
    #[inline]
    fn plain(&mut self) -> Option<&mut Stream> {
        (!self.is_holding && self.held.is_empty()).then_some(self)
    }

    #[inline]
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // With held bytes the caller must try a read, because a read that finds nothing sends them.
        if std::mem::take(&mut self.is_drained) && self.held.is_empty() {
            // The following read reports any error.
            return self.socket.poll_read_ready(context).map(|_| ());
        }
        Poll::Ready(())
    }

    #[inline]
    fn poll_low_water(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.poll_below_low_water(context)
    }

    #[inline(always)]
    fn poll_read_into(&mut self, context: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        self.poll_read_directly(context, buffer)
    }
}

impl<S: AsFd> Drop for Stream<S> {
    fn drop(&mut self) {
        if self.activity.resets.get() {
            // A linger time of zero makes the close send a reset. It fails only on a socket that is broken anyway.
            let _ = SockRef::from(&self.socket).set_linger(Some(Duration::ZERO));
        }
    }
}
