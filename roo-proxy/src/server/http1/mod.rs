//! HTTP/1 towards clients: one request after the other.

mod downstream;
mod head;
mod local;
mod output;
mod responder;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use super::connection::record_protocol;
use super::{exchange, http2};
use crate::codec::Request;
use crate::forward::upgrade_wanted;
use crate::message::failure::Failure;
use crate::net::buffer::consume;
use crate::net::deadline::Phase;
use crate::net::stream::Wire;
use crate::worker::client::{Client, boxed};
use downstream::Http1Downstream;
use head::Next;
pub(crate) use local::rejection_response;

/// With more connections than this, an idle connection frees the future of its exchanges.
const KEPT_FUTURES_MAX: usize = 256;

/// A client's connection.
struct Connection<S> {
    client: Rc<Client>,
    stream: S,
    /// What was read and not used yet.
    input: BytesMut,
}

/// What happens to a connection after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterResponse {
    KeepAlive,
    LingeringClose,
    /// The client has announced that it sends nothing more.
    Close,
    /// Dropped without a shutdown.
    Abort,
}

/// Serves requests one after the other until the connection ends. A connection without TLS that begins with the preface of
/// HTTP/2 is served as HTTP/2.
pub(crate) async fn serve<S>(stream: S, client: Rc<Client>)
where
    S: Wire,
{
    let mut connection = Connection { client, stream, input: BytesMut::new() };
    // Who was too slow before is not waited for again.
    let mut goodbye = GOODBYE_WITHIN;
    let mut awaited = None;

    let after = loop {
        let next = match awaited.take() {
            Some(next) => next,
            None => connection.next().await,
        };
        let after = match next {
            Next::Head if connection.begins_http2() => return boxed(|| connection.serve_http2()).await,
            // Most connections wait most of the time: what an exchange needs is not theirs then.
            Next::Head => boxed(|| connection.exchanges(&mut awaited)).await,
            Next::Refused(failure) => {
                if failure == Failure::RequestTimeout {
                    goodbye = SILENCE_MAX;
                }
                boxed(|| connection.refuse(failure)).await
            }
            Next::End | Next::Late => break AfterResponse::LingeringClose,
        };

        if after != AfterResponse::KeepAlive {
            break after;
        }
        if !connection.input.is_empty() {
            // Requests that came together need no read, at which others would get their turn.
            tokio::task::coop::consume_budget().await;
        }
    };

    if after != AfterResponse::Abort {
        boxed(|| connection.close(goodbye, after == AfterResponse::Close)).await;
    }
}

impl<S> Connection<S>
where
    S: Wire,
{
    /// Whether the client uses HTTP/2 with prior knowledge (RFC 9113 §3.3). Over TLS only ALPN selects HTTP/2.
    #[inline(always)]
    fn begins_http2(&self) -> bool {
        self.client.asked.get() == 0 && self.client.tls.is_none() && self.input.starts_with(http2::PREFACE_HEAD)
    }

    fn serve_http2(self) -> impl Future<Output = ()> {
        let activity = &self.client.activity;
        activity.is_multiplexed(true);
        activity.enter(Phase::Idle);
        record_protocol(activity, "HTTP/2", None);
        http2::serve(self.stream, self.input, self.client)
    }

    /// Serves the request whose head is at the front of the input. With few clients, a connection that is being reused also
    /// waits here, which saves allocating this future for each request. `awaited` is then what came instead of a request.
    async fn exchanges(&mut self, awaited: &mut Option<Next>) -> AfterResponse {
        let client = self.client.clone();
        loop {
            let head = self.take_head();
            // Borrowed in place: moving the request would copy it.
            let after = match &Request::parse_front(&head) {
                // A tunnel keeps its request for hours, which must not hold a whole buffer.
                Ok((request, _)) if upgrade_wanted(request).is_some() && head.capacity() > 2 * head.len() => None,
                Ok((request, length)) => {
                    if *length < head.len() {
                        self.input = client.worker.buffers.take();
                        self.input.extend_from_slice(&head[*length..]);
                    }
                    let mut downstream = Http1Downstream::new(self, request);
                    // Pinned in place: awaiting the future directly would copy it.
                    let end = pin!(exchange::serve(&client, request, Ok(()), &mut downstream)).await;
                    Some(downstream.release(end))
                }
                Err(fault) => Some(boxed(|| self.refuse((*fault).into())).await),
            };

            let Some(after) = after else {
                self.input = BytesMut::from(&head[..]);
                client.worker.buffers.give(head);
                continue;
            };
            client.worker.buffers.give(head);

            let is_idle = after == AfterResponse::KeepAlive && self.input.is_empty();
            let connections = &client.worker.shared.counts.connections;
            if !is_idle || client.asked.get() < 2 || connections.load(Relaxed) > KEPT_FUTURES_MAX {
                return after;
            }
            match self.next().await {
                Next::Head => {}
                next => {
                    *awaited = Some(next);
                    return after;
                }
            }
        }
    }

    #[inline(always)]
    fn poll_write_all(&mut self, context: &mut Context<'_>, output: &mut BytesMut) -> Poll<io::Result<()>> {
        while !output.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => consume(output, bytes),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Writes all of `output` and flushes the stream.
    #[inline(always)]
    fn poll_flush(&mut self, context: &mut Context<'_>, output: &mut BytesMut) -> Poll<io::Result<()>> {
        ready!(self.poll_write_all(context, output))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Returns whether all of `output` was written in time.
    async fn flush(&mut self, output: &mut BytesMut) -> bool {
        poll_fn(|context| match self.poll_flush(context, output) {
            Poll::Ready(flushed) => Poll::Ready(flushed.is_ok()),
            Poll::Pending => self.client.activity.poll_expired(context).map(|()| false),
        })
        .await
    }

    /// Ends the connection so that the client sees the answer: a socket closed with unread bytes is reset, and what was
    /// sent last is lost with it (RFC 9112 §9.6). A client that `is_done`, and has kept its word so far, is not waited for.
    async fn close(&mut self, within: Duration, is_done: bool) {
        self.client.activity.enter(Phase::Untimed);
        let by = Instant::now() + within;
        // A lent one is large, so that an upload passes quickly.
        let mut unread = self.client.worker.buffers.take();
        // However it ends, the client has had its chance.
        let mut heard = timeout(SILENCE_MAX, self.stream.shutdown()).await.is_ok_and(|shut| shut.is_ok());
        if heard && is_done {
            heard = matches!(self.stream.read_buf(&mut unread).now_or_never(), Some(Ok(1..)));
        }
        while heard {
            unread.clear();
            let read = timeout_at(by.min(Instant::now() + SILENCE_MAX), self.stream.read_buf(&mut unread)).await;
            heard = matches!(read, Ok(Ok(1..)));
        }
        self.client.worker.buffers.give(unread);
    }
}

/// How long a client may take to close its side while it sends nothing.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// How long it may go on with a request that was answered before its end: many programs look for the answer only then.
const GOODBYE_WITHIN: Duration = Duration::from_secs(30);
