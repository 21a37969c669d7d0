//! Connections that changed their protocol: WebSocket and whatever else both ends agree on.

use std::future::poll_fn;
use std::io;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::codec::websocket::{CLOSE_TO_CLIENT, Frames, close_to_server};
use crate::net::buffer::BUFFER_BYTES;
use crate::net::copy::Direction;
use crate::net::deadline::Phase;
use crate::net::relay::{IdleTimer, Outcome, Relay};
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
    let activity = &upstream.activity;

    let mut relay = Relay::new(stream, &mut upstream.stream);
    relay.up = Direction::starting_with(&input);
    relay.down = Direction::starting_with(&std::mem::take(&mut upstream.input));
    relay.arm_reset();
    drop(input);

    // A stream of HTTP/2 or HTTP/3 is always a WebSocket.
    let tracks_frames = closes_idle || relay.client.tcp().is_none();
    let track = |frames: &mut Frames, bytes: &[u8]| {
        if tracks_frames {
            frames.advance(bytes);
        }
    };
    let mut sent = Frames::default();
    let mut received = Frames::default();
    let mut drain_timer = IdleTimer::default();

    let outcome = poll_fn(|context| {
        let copying =
            relay.poll(context, BUFFER_BYTES, |bytes| track(&mut sent, bytes), |bytes| track(&mut received, bytes));
        if copying.is_ready() {
            return copying;
        }
        if has_sender_left(&relay.up) || has_sender_left(&relay.down) {
            return Poll::Ready(Outcome::Complete);
        }
        if !closes_idle {
            return Poll::Pending;
        }

        ready!(activity.poll_drain(context));
        ready!(drain_timer.poll(context, relay.total(), || client.worker.shared.drain_idle_timeout()));
        let is_idle = sent.is_between_frames() && received.is_between_frames() && !relay.is_blocked();
        if is_idle { Poll::Ready(Outcome::Idle) } else { Poll::Pending }
    })
    .await;

    let outcome = match outcome {
        Outcome::Idle => {
            let frame = close_to_server();
            let to_client = close(relay.client, &received, &CLOSE_TO_CLIENT);
            let to_server = close(relay.upstream, &sent, &frame);
            // The tunnel ends whether or not they answer.
            let _ = Box::pin(timeout(CLOSE_TIMEOUT, join(to_client, to_server))).await;
            Outcome::Complete
        }
        // A browser may cancel its stream after the Close frame.
        Outcome::ClientFailed if sent.has_closed() => Outcome::Complete,
        outcome => outcome,
    };
    relay.finish(outcome).await;
}

/// A FIN without a close_notify is not a half-close: the sender reads no more either.
fn has_sender_left(direction: &Direction) -> bool {
    direction.lacks_close_notify && direction.is_complete()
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
