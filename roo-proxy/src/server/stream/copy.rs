//! Copies bytes in both directions.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::time::Instant;

use super::probing::Probing;
use super::record::Record;
use crate::net::copy::Direction;
use crate::net::stream::HasSocket;
use crate::telemetry::access_log::End;
use crate::upstream::connection::UpstreamStream;

/// Copies until both directions have ended, a read has failed, or nothing has moved for `idle`. The end of one direction
/// is passed on as a half-close.
pub(super) async fn bidirectional(
    client: &mut (impl AsyncRead + AsyncWrite + HasSocket + Unpin),
    upstream: &mut UpstreamStream,
    record: &Record,
    idle: Duration,
    mut probing: Probing<'_>,
) -> End {
    let (mut up, mut down, mut moved_at) = (Direction::default(), Direction::default(), Instant::now());
    let mut timer = pin!(tokio::time::sleep_until(moved_at + idle));
    let mut is_corked = false;
    poll_fn(|context| {
        is_corked = is_corked || cork_before_fin(upstream, client);
        let (size, before) = (record.worker.buffers.room(u64::MAX), (up.total(), down.total()));
        up.skips_shutdown = down.is_complete() && matches!(upstream, UpstreamStream::Plain(_));
        let sending = up.poll(context, client, upstream, size, |_| {});
        let receiving = down.poll(context, upstream, client, size, |_| {});
        let (has_written, has_read) = (up.total() > before.0, down.total() > before.1);
        if has_written {
            record.received((up.total() - before.0) as usize);
        }
        if has_read {
            record.sent((down.total() - before.1) as usize);
        }
        match (sending, receiving) {
            (Poll::Ready(Err(_)), _) => return Poll::Ready(End::Left),
            (_, Poll::Ready(Err(_))) => return Poll::Ready(End::Broken),
            // A failed write consumes the socket's error, so the read from that peer has ended without one.
            (Poll::Ready(_), Poll::Ready(_)) if up.has_write_failed => return Poll::Ready(End::Broken),
            (Poll::Ready(_), Poll::Ready(_)) if down.has_write_failed => return Poll::Ready(End::Left),
            (Poll::Ready(Ok(())), Poll::Ready(Ok(()))) => return Poll::Ready(End::Whole),
            _ if has_written || has_read => moved_at = Instant::now(),
            _ => {}
        }
        if up.poll_evicted(context, client, upstream).is_ready()
            || down.poll_evicted(context, upstream, client).is_ready()
        {
            return Poll::Ready(End::Stuck);
        }
        if let Some(socket) = upstream.socket() {
            probing.poll(context, socket, has_written, has_read);
        }
        while timer.as_mut().poll(context).is_ready() {
            if moved_at + idle <= timer.deadline() {
                return Poll::Ready(End::Stuck);
            }
            timer.as_mut().reset(moved_at + idle);
        }
        Poll::Pending
    })
    .await
}

/// Once the sender's FIN has arrived, all that is left can be copied without waiting for it. Corking the receiver's socket then
/// puts the last bytes and the FIN into one packet. Not after a reset, which could discard corked bytes.
fn cork_before_fin(from: &impl HasSocket, to: &impl HasSocket) -> bool {
    let (Some(from), Some(to)) = (from.tcp(), to.tcp()) else { return false };
    let ready = from.ready(Interest::READABLE | Interest::WRITABLE).now_or_never();
    matches!(ready, Some(Ok(ready)) if ready.is_read_closed() && !ready.is_write_closed())
        && SockRef::from(to).set_tcp_cork(true).is_ok()
}
