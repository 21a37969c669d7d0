//! Connections that changed their protocol: WebSocket and whatever else both ends agree on.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::codec::websocket::{CLOSE_TO_CLIENT, Frames, close_to_server};
use crate::net::buffer::BUFFER_BYTES;
use crate::net::copy::Direction;
use crate::net::deadline::Phase;
use crate::net::stream::HasSocket;
use crate::upstream::connection::Connection;
use crate::worker::client::Client;

/// How long both ends may take to answer Roo's Close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Copies until both directions have ended, one has failed, or nothing moved for the tunnel timeout. `input` is what
/// the client has sent already.
pub(crate) async fn tunnel<S>(
    client: &Client,
    stream: &mut S,
    input: BytesMut,
    mut upstream: Box<Connection>,
    closes_idle: bool,
) where
    S: AsyncRead + AsyncWrite + HasSocket + Unpin,
{
    client.activity.enter(Phase::Tunnel);
    upstream.activity.enter(Phase::Untimed);
    tokio::select! {
        () = copy(client, stream, input, &mut upstream, closes_idle) => {}
        () = client.activity.expired() => {}
    }
}

/// As [`tunnel`], of a stream among others on the client's connection: what moves on those says nothing of this one.
pub(crate) async fn tunnel_stream<S>(client: &Client, stream: &mut S, mut upstream: Box<Connection>, closes_idle: bool)
where
    S: AsyncRead + AsyncWrite + HasSocket + Unpin,
{
    let activity = upstream.activity.clone();
    activity.enter(Phase::Tunnel);
    // Its silence is not the connection's.
    let _bounded = client.activity.wait();
    tokio::select! {
        () = copy(client, stream, BytesMut::new(), &mut upstream, closes_idle) => {}
        () = activity.expired() => {}
    }
}

/// `closes_idle` is only for a WebSocket: a drain closes it when it is idle, so that its client reconnects to another process.
async fn copy<S>(client: &Client, stream: &mut S, input: BytesMut, upstream: &mut Connection, closes_idle: bool)
where
    S: AsyncRead + AsyncWrite + HasSocket + Unpin,
{
    let _open = OpenTunnel::new(client);
    upstream.set_socket_options();
    let [mut up, mut down] = [input, std::mem::take(&mut upstream.input)].map(|read| Direction::starting_with(&read));
    let (mut sent, mut received) = (Frames::default(), Frames::default());
    let (activity, upstream) = (&upstream.activity, &mut upstream.stream);
    let mut idle: Option<Pin<Box<Sleep>>> = None;
    let is_going_away = poll_fn(|context| {
        let mut has_moved = false;
        let mut track = |frames: &mut Frames, bytes: &[u8]| {
            has_moved = true;
            if closes_idle {
                frames.advance(bytes);
            }
        };
        let sending = up.poll(context, stream, upstream, BUFFER_BYTES, |bytes| track(&mut sent, bytes));
        let receiving = down.poll(context, upstream, stream, BUFFER_BYTES, |bytes| track(&mut received, bytes));
        if matches!(
            (sending, receiving),
            (Poll::Ready(Err(_)), _) | (_, Poll::Ready(Err(_))) | (Poll::Ready(_), Poll::Ready(_))
        ) || up.is_broken
            || down.is_broken
            || up.poll_evicted(context, stream, upstream).is_ready()
            || down.poll_evicted(context, upstream, stream).is_ready()
        {
            return Poll::Ready(false);
        }
        if !closes_idle {
            return Poll::Pending;
        }
        ready!(activity.poll_drain(context));
        let idle = idle.get_or_insert_with(|| Box::pin(sleep(idle_timeout(client))));
        if has_moved {
            idle.as_mut().reset(Instant::now() + idle_timeout(client));
        }
        ready!(idle.as_mut().poll(context));
        let is_idle =
            sent.is_between_frames() && received.is_between_frames() && !up.is_blocked() && !down.is_blocked();
        if is_idle { Poll::Ready(true) } else { Poll::Pending }
    })
    .await;
    if is_going_away {
        let frame = close_to_server();
        let (to_client, to_server) = (close(stream, &received, &CLOSE_TO_CLIENT), close(upstream, &sent, &frame));
        // The tunnel ends whether or not they answer.
        let _ = Box::pin(timeout(CLOSE_TIMEOUT, join(to_client, to_server))).await;
    }
}

/// 5 to 10 % of the drain timeout. The jitter spreads the reconnects.
fn idle_timeout(client: &Client) -> Duration {
    let drain = client.worker.shared.drain_timeout.get().copied().unwrap_or_default();
    drain.mul_f64(0.05 * (1.0 + fastrand::f64()))
}

/// Sends a Close frame, unless `written` had one. Reads to the end, since unread bytes would reset the connection.
async fn close<S: AsyncRead + AsyncWrite + Unpin>(stream: &mut S, written: &Frames, frame: &[u8]) -> io::Result<u64> {
    if !written.has_closed() {
        stream.write_all(frame).await?;
    }
    stream.shutdown().await?;
    stream.flush().await?;
    tokio::io::copy(stream, &mut tokio::io::sink()).await
}

/// Counts a tunnel while it is there.
struct OpenTunnel<'a>(&'a Client);

impl OpenTunnel<'_> {
    fn new(client: &Client) -> OpenTunnel<'_> {
        client.worker.shared.counts.tunnels.fetch_add(1, Ordering::Relaxed);
        OpenTunnel(client)
    }
}

impl Drop for OpenTunnel<'_> {
    fn drop(&mut self) {
        self.0.worker.shared.counts.tunnels.fetch_sub(1, Ordering::Relaxed);
    }
}
