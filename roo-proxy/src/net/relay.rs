//! Both directions of a tunnel or a TCP route, and how they end.
//!
//! A peer sees an orderly end only if the other peer has sent one. Every other end is a reset.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::copy::Direction;
use super::send_queue::SendQueue;
use super::stream::HasSocket;

/// How long a peer may take to accept the last bytes of a peer that has failed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Between checks for their acknowledgement. Where there is no such check, the bytes get the longest pause once.
const DELIVERY_PAUSE_MIN: Duration = Duration::from_millis(5);
const DELIVERY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// One side of a relay.
pub(crate) trait Peer: AsyncRead + AsyncWrite + HasSocket + Unpin {}

impl<S: AsyncRead + AsyncWrite + HasSocket + Unpin> Peer for S {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Both directions have ended in order.
    Complete,
    ClientFailed,
    UpstreamFailed,
    /// A drain has found it idle.
    Idle,
    /// By a timeout or the memory budget.
    Aborted,
}

/// Unless it has [finished](Relay::finish) as complete, dropping it makes both sockets send a reset when they are closed.
pub(crate) struct Relay<'a, C: Peer, U: Peer> {
    pub(crate) client: &'a mut C,
    pub(crate) upstream: &'a mut U,
    /// From the client.
    pub(crate) up: Direction,
    pub(crate) down: Direction,
    /// Runs after a failed write, while the other direction passes on what that peer had sent.
    delivery_timer: IdleTimer,
    is_reset_armed: bool,
    is_complete: bool,
}

impl<'a, C: Peer, U: Peer> Relay<'a, C, U> {
    pub(crate) fn new(client: &'a mut C, upstream: &'a mut U) -> Self {
        Relay {
            client,
            upstream,
            up: Direction::default(),
            down: Direction::default(),
            delivery_timer: IdleTimer::default(),
            is_reset_armed: false,
            is_complete: false,
        }
    }

    /// The bytes that were passed on in both directions.
    pub(crate) fn total(&self) -> u64 {
        self.up.total() + self.down.total()
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.up.is_blocked() || self.down.is_blocked()
    }

    /// From now on, the peers also get a reset if the process exits or is killed.
    pub(crate) fn arm_reset(&mut self) {
        if !std::mem::replace(&mut self.is_reset_armed, true) {
            self.client.reset_on_close();
            self.upstream.reset_on_close();
        }
    }

    /// Copies in reads of up to `size` bytes. For the callbacks, see [`Direction::poll`].
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        size: usize,
        on_up: impl FnMut(&[u8]),
        on_down: impl FnMut(&[u8]),
    ) -> Poll<Outcome> {
        self.up.is_sender_reset = self.down.is_receiver_reset();
        let up = self.up.poll(context, self.client, self.upstream, size, on_up);
        if matches!(up, Poll::Ready(Err(_))) {
            return Poll::Ready(Outcome::ClientFailed);
        }

        self.down.is_sender_reset = self.up.is_receiver_reset();
        let down = self.down.poll(context, self.upstream, self.client, size, on_down);
        if matches!(down, Poll::Ready(Err(_))) {
            return Poll::Ready(Outcome::UpstreamFailed);
        }

        if self.up.poll_evicted(context, &*self.client, &*self.upstream).is_ready()
            || self.down.poll_evicted(context, &*self.upstream, &*self.client).is_ready()
        {
            return Poll::Ready(Outcome::Aborted);
        }

        let failure = self.write_failure();
        if up.is_ready() && down.is_ready() {
            return Poll::Ready(failure.unwrap_or(Outcome::Complete));
        }
        if failure.is_none() {
            return Poll::Pending;
        }

        let total = self.total();
        self.delivery_timer.poll(context, total, || DELIVERY_TIMEOUT).map(|()| Outcome::Aborted)
    }

    fn write_failure(&self) -> Option<Outcome> {
        if self.up.has_write_failed() {
            Some(Outcome::UpstreamFailed)
        } else {
            self.down.has_write_failed().then_some(Outcome::ClientFailed)
        }
    }

    /// Prepares the sockets to be closed. A reset discards unacknowledged bytes, so it waits for those first.
    pub(crate) async fn finish(&mut self, outcome: Outcome) {
        self.is_complete = outcome == Outcome::Complete;

        if matches!(outcome, Outcome::UpstreamFailed | Outcome::Idle) && self.down.total() > 0 {
            Box::pin(deliver(self.client)).await;
        }
        if outcome == Outcome::ClientFailed && self.up.total() > 0 {
            Box::pin(deliver(self.upstream)).await;
        }
    }
}

impl<C: Peer, U: Peer> Drop for Relay<'_, C, U> {
    fn drop(&mut self) {
        if !self.is_complete {
            self.arm_reset();
        } else if self.is_reset_armed {
            for socket in [self.client.tcp(), self.upstream.tcp()].into_iter().flatten() {
                // It fails only on a socket that is broken anyway.
                let _ = SockRef::from(socket).set_linger(None);
            }
        }
    }
}

/// Waits until the peer has all that was written to it, has failed, or has taken too long.
async fn deliver(peer: &mut impl Peer) {
    let delivery = async {
        if peer.flush().await.is_err() {
            return;
        }
        match peer.tcp() {
            Some(socket) => acknowledged(socket).await,
            None => sleep(DELIVERY_PAUSE_MAX).await,
        }
    };
    let _ = timeout(DELIVERY_TIMEOUT, delivery).await;
}

async fn acknowledged(socket: &TcpStream) {
    let mut pause = DELIVERY_PAUSE_MIN;
    loop {
        match SendQueue::of(socket) {
            Ok(queue) if queue.bytes == 0 => return,
            Ok(_) => sleep(pause).await,
            Err(error) if error.kind() == io::ErrorKind::NotConnected => return,
            Err(_) => return sleep(DELIVERY_PAUSE_MAX).await,
        }
        pause = DELIVERY_PAUSE_MAX.min(2 * pause);
    }
}

/// A timer that starts with its first poll, and restarts whenever bytes have moved.
#[derive(Default)]
pub(crate) struct IdleTimer {
    timer: Option<Pin<Box<Sleep>>>,
    total: u64,
}

impl IdleTimer {
    /// Ready once `total` has stayed the same for `limit`.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>, total: u64, limit: impl Fn() -> Duration) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(limit())));
        if std::mem::replace(&mut self.total, total) != total {
            timer.as_mut().reset(Instant::now() + limit());
        }
        timer.as_mut().poll(context)
    }
}
