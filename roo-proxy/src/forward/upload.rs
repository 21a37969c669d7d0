//! A request on its way up: its head, then its body as it comes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use super::buffer::BUFFER_FULL;
use crate::codec::Response;
use crate::message::failure::Failure;
use crate::net::budget::{Charge, Memory, Stall};
use crate::net::buffer::{BUFFER_BYTES, Buffers, consume};
use crate::net::fairness::{ZERO_COPY_TURN_BYTES, yield_to_sockets};
use crate::net::pipe::{Pipe, ZERO_COPY_BYTES_MIN};
use crate::net::socket_buffers::{ReceiveBuffer, SendBuffer};
use crate::net::spool::PIECE_BYTES;
use crate::net::stream::{HasSocket, Wire};
use crate::net::upload_buffer;
use crate::upstream::connection::{Connection, UpstreamStream};

/// The client's side of an exchange, whichever protocol it speaks.
pub(crate) trait Downstream {
    /// Appends to `out` what has come of the request's body, as the upstream is to have it.
    ///
    /// # Errors
    ///
    /// What is wrong with the body.
    fn poll_body(&mut self, context: &mut Context<'_>, out: &mut BytesMut) -> Poll<Result<More, Failure>>;

    /// Takes up to `size` bytes of the body by `splice`, but never its end. `None` if [`Self::poll_body`] must read them.
    ///
    /// # Errors
    ///
    /// What is wrong with the body.
    fn fill_pipe(&mut self, _size: usize) -> Result<Option<Pipe>, Failure> {
        Ok(None)
    }

    /// Keeps the client company while an upstream is waited for; ready if it has hung up.
    fn poll_gone(&mut self, context: &mut Context<'_>) -> Poll<()>;

    /// As [`Self::poll_gone`], but also ready as soon as the client has closed its sending side.
    fn poll_closed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.poll_gone(context)
    }

    /// Tells whether the upstream has all that it will get of the request.
    fn set_request_sent(&mut self, _is_sent: bool) {}

    /// Passes on a head that is followed by another one, if the client can take it.
    fn interim(&mut self, response: &Response<'_>);

    /// Sends Roo's own `100 Continue`.
    fn send_continue(&mut self) {
        if let Ok(response) = Response::parse(b"HTTP/1.1 100 Continue\r\n\r\n") {
            self.interim(&response);
        }
    }

    /// The client's TCP socket, if it carries only this request.
    fn socket(&self) -> Option<&TcpStream> {
        None
    }

    /// The memory that the unread request body takes outside that socket.
    fn unread_bytes(&mut self) -> usize {
        0
    }
}

/// Whether a body goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum More {
    Yes,
    No,
}

/// The body of a request, before any of it was sent.
#[derive(Default)]
pub(crate) struct Body {
    /// What the client has sent of it, as an upstream is to have it.
    taken: BytesMut,
    /// Whether there is more to come.
    more: bool,
    /// Whether it may be sent once more after it was.
    repeats: bool,
}

impl Body {
    /// Of which nothing was taken from the client.
    pub(crate) fn untouched(more: bool, repeats: bool) -> Body {
        Body { taken: BytesMut::new(), more, repeats }
    }
}

/// Bytes of a body that are kept for another try.
const KEPT_MAX: usize = 64 * 1024;

/// A body moves by `splice` once so much of it was sent. By then it cannot be sent again.
const SPLICED_AFTER_BYTES: usize = 2 * ZERO_COPY_BYTES_MIN;

/// What is still to be sent.
pub(crate) struct Upload {
    out: BytesMut,
    /// The length of the head, with which `out` begins until something was written.
    head: usize,
    /// Whether the body goes on behind `out`.
    more: bool,
    /// All that was taken of a body that may be sent once more. `None`: it may not, or is too large.
    kept: Option<BytesMut>,
    /// Bytes of the body that were taken from the client.
    body_bytes: usize,
    /// The upstream does not want the rest.
    refused: bool,
    /// Whether anything may have been written.
    pub(crate) written: bool,
    /// Whether the client has sent any of its body.
    pub(crate) begun: bool,
    /// Whether the client was still waiting for `100 Continue` when the response came.
    pub(crate) lacks_continue: bool,
    /// Whether the upstream could take more than the client has sent.
    pub(crate) waits_for_client: bool,
    done: bool,
    waiting: Option<Box<Waiting>>,
}

/// The state of an upload that is large, or has had to wait.
#[derive(Default)]
struct Waiting {
    /// Bytes on their way by `splice`. While it has any, [`Upload::out`] has none.
    pipe: Option<Pipe>,
    stall: Stall,
    source: ReceiveBuffer,
    sink: SendBuffer,
    /// For [`Upload::kept`], from the end of the upload until the response head.
    kept_charge: Option<Charge>,
    continue_timer: Option<Pin<Box<Sleep>>>,
    has_sent_continue: bool,
}

impl Waiting {
    #[cold]
    fn end(&mut self, client: &impl Downstream) {
        self.stall.clear();
        if let Some(socket) = client.socket() {
            self.source.release(socket);
        }
    }
}

/// How long an upstream may take to answer `Expect: 100-continue`. Some never do.
pub(super) const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a request could not be sent whole.
#[derive(Debug)]
pub(crate) enum UploadFault {
    Client(Failure),
    Upstream,
}

impl Upload {
    /// Of a head and a body.
    #[inline(always)]
    pub(crate) fn new(head: BytesMut, body: Body) -> Upload {
        let (length, mut out, begun) = (head.len(), head, !body.taken.is_empty());
        if begun {
            out.extend_from_slice(&body.taken);
        }
        Upload {
            out,
            head: length,
            more: body.more,
            body_bytes: body.taken.len(),
            kept: body.repeats.then_some(body.taken),
            refused: false,
            written: false,
            begun,
            lacks_continue: false,
            waits_for_client: false,
            done: false,
            waiting: None,
        }
    }

    /// What was taken of the body, for another try. Only of an upload of which nothing was written.
    pub(crate) fn into_body(mut self) -> Body {
        let taken = self.out.split_off(self.head.min(self.out.len()));
        Body { taken, more: self.more, repeats: self.kept.is_some() }
    }

    /// The body as it was before any of it was sent; `None` if it may not be sent once more, or was not kept.
    /// The result cannot be taken back again, so a request is repeated only once, on whichever route.
    pub(crate) fn take_kept(&mut self) -> Option<Body> {
        self.kept.take().map(|taken| Body { taken, more: self.more, repeats: false })
    }

    /// What was taken of the body, `sent` and not, for another try.
    pub(crate) fn take_body_behind(&mut self, sent: BytesMut) -> Body {
        let mut taken = sent;
        taken.extend_from_slice(&self.out);
        Body { taken, more: self.more, repeats: self.kept.is_some() }
    }

    /// Whether everything was sent.
    pub(crate) fn is_complete(&self) -> bool {
        self.done && !self.refused
    }

    /// Whether everything was sent, with a body of at most so many bytes.
    pub(crate) fn has_sent_at_most(&self, bytes: usize) -> bool {
        self.is_complete() && self.body_bytes <= bytes
    }

    /// Whether there is nothing more to do.
    pub(crate) fn is_over(&self) -> bool {
        self.done || self.refused
    }

    /// Sends no more: the upstream has closed its ear. What it says may still be heard.
    pub(crate) fn refuse(&mut self) {
        self.refused = true;
        if let Some(waiting) = &mut self.waiting {
            waiting.pipe = None;
            waiting.stall.clear();
        }
    }

    /// The buffer, for its owner.
    pub(crate) fn take_buffer(&mut self) -> BytesMut {
        std::mem::take(&mut self.out)
    }

    /// Returns the buffer to its pool, unless that is done already.
    #[inline(always)]
    pub(crate) fn release_buffer(&mut self, buffers: &Buffers) {
        if self.out.capacity() > 0 {
            buffers.give(self.take_buffer());
        }
    }

    /// Sends what there is. Ready once all is sent.
    #[inline(always)]
    pub(crate) fn poll<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        client: &mut D,
        upstream: &mut UpstreamStream,
    ) -> Poll<Result<(), UploadFault>> {
        while !self.is_over() {
            let may_splice = self.body_bytes >= SPLICED_AFTER_BYTES && self.more && self.out.is_empty();
            let has_spliced = may_splice && ready!(self.poll_splice(context, client, upstream))?;
            let waits = self.more && self.fill(context, client, has_spliced)?;
            if !self.out.is_empty() {
                self.waits_for_client = false;
                let Poll::Ready(written) = Pin::new(&mut *upstream).poll_write(context, &self.out) else {
                    return self.poll_evicted(context, client, upstream);
                };
                match written {
                    Ok(0) | Err(_) => {
                        // Below TLS, some of what it failed to write may have gone.
                        self.written |= matches!(upstream, UpstreamStream::Tls(_));
                        return Poll::Ready(Err(UploadFault::Upstream));
                    }
                    Ok(bytes) => consume(&mut self.out, bytes),
                }
                self.written = true;
                continue;
            }
            ready!(Pin::new(&mut *upstream).poll_flush(context)).map_err(|_: io::Error| UploadFault::Upstream)?;
            self.waits_for_client = waits;
            if waits {
                return self.poll_evicted(context, client, upstream);
            }
            if let Some(waiting) = &mut self.waiting {
                waiting.end(client);
            }
            self.done = !self.more;
            if self.done && self.body_bytes > BUFFER_BYTES {
                self.charge_kept();
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Moves the body by `splice`, if both connections allow that. Ready once the next bytes must be read instead. Returns
    /// whether any have moved.
    #[inline(never)]
    fn poll_splice<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        client: &mut D,
        upstream: &mut UpstreamStream,
    ) -> Poll<Result<bool, UploadFault>> {
        let Some(stream) = upstream.plain().filter(|_| self.kept.is_none()) else { return Poll::Ready(Ok(false)) };
        let mut moved = 0;
        loop {
            let waiting = self.waiting.get_or_insert_default();
            if waiting.pipe.is_none() && Memory::current() == Memory::Roomy {
                if moved >= ZERO_COPY_TURN_BYTES {
                    return yield_to_sockets(context);
                }
                waiting.pipe = client.fill_pipe(self.body_bytes / 2).map_err(UploadFault::Client)?;
                self.body_bytes = self.body_bytes.saturating_add(waiting.pipe.as_ref().map_or(0, Pipe::len));
            }
            let Some(pipe) = &mut waiting.pipe else { return Poll::Ready(Ok(moved > 0)) };

            // A slow upstream must not hold the empty buffer beside the pipe.
            upload_buffer::give(std::mem::take(&mut self.out));
            self.waits_for_client = false;
            match stream.poll_send_with(context, |socket| pipe.send(socket)) {
                Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(Err(UploadFault::Upstream)),
                Poll::Ready(Ok(bytes)) => moved += bytes as u64,
                Poll::Pending => return self.poll_evicted(context, client, upstream).map_ok(|()| false),
            }
            waiting.pipe = waiting.pipe.take().and_then(Pipe::or_release);
        }
    }

    /// The application may take minutes to answer, and the copy for another try stays that long.
    #[cold]
    fn charge_kept(&mut self) {
        if let Some(kept) = &self.kept {
            self.waiting.get_or_insert_default().kept_charge = Some(Charge::new(kept.capacity()));
        }
    }

    /// Frees the copy for another try. Once the response has begun, there is none.
    #[inline(always)]
    pub(crate) fn forget_kept(&mut self) {
        self.kept = None;
        if let Some(waiting) = &mut self.waiting {
            waiting.kept_charge = None;
        }
    }

    /// Charges the buffers of an upload that waits to the memory budget.
    #[cold]
    fn poll_evicted<D: Downstream>(
        &mut self,
        context: &Context<'_>,
        client: &mut D,
        upstream: &UpstreamStream,
    ) -> Poll<Result<(), UploadFault>> {
        if self.body_bytes < BUFFER_BYTES {
            return Poll::Pending;
        }
        let waiting = self.waiting.get_or_insert_default();
        let read = self.body_bytes as u64;
        let mut bytes = self.kept.as_ref().map_or(0, BytesMut::capacity);
        if self.waits_for_client {
            upload_buffer::give(std::mem::take(&mut self.out));
            client.socket().into_iter().for_each(|socket| waiting.source.drained(socket, read));
        } else {
            bytes += client.socket().map_or(0, |socket| waiting.source.blocked(socket, read)) + client.unread_bytes();
            bytes += waiting.pipe.as_ref().map_or(0, Pipe::len);
            bytes += self.out.capacity() + upstream.socket().map_or(0, |socket| waiting.sink.blocked(socket));
        }
        if bytes == 0 {
            waiting.stall.clear();
            return Poll::Pending;
        }
        ready!(waiting.stall.poll_evicted(context, read, bytes));
        upstream.reset_on_close();
        Poll::Ready(Err(UploadFault::Client(BUFFER_FULL)))
    }

    /// Sends `100 Continue` once the upstream has taken too long to.
    #[cold]
    pub(crate) fn poll_continue<D: Downstream>(&mut self, context: &mut Context<'_>, client: &mut D) -> Poll<()> {
        let waiting = self.waiting.get_or_insert_default();
        ready!(waiting.continue_timer.get_or_insert_with(|| Box::pin(sleep(CONTINUE_TIMEOUT))).as_mut().poll(context));
        waiting.has_sent_continue = true;
        client.send_continue();
        Poll::Ready(())
    }

    pub(crate) fn has_sent_continue(&self) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.has_sent_continue)
    }

    /// Whether the request goes on behind a complete response with this status: who answers early may want all of it
    /// still. But a client that is refused should stop, and one that waits for leave may never begin.
    pub(crate) fn has_rest(&self, status: Option<u16>) -> bool {
        !self.is_over() && (self.begun || !self.lacks_continue) && status.is_some_and(|status| status < 400)
    }

    /// Sends what is left behind a complete response. Ready once all is sent, the upstream wants no more, or nothing
    /// has moved for too long. Whether the client has left is asked elsewhere.
    pub(crate) fn poll_rest<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        client: &mut D,
        upstream: &mut Connection,
    ) -> Poll<()> {
        if self.poll(context, client, &mut upstream.stream).is_ready() || upstream.poll_refusal(context).is_ready() {
            return Poll::Ready(());
        }
        upstream.activity.set_waits_for_client(self.waits_for_client);
        upstream.activity.poll_expired(context)
    }

    /// Takes what the client has sent, up to a bound; whether more is to be waited for. If the upload `has_spliced`, it
    /// takes little, so that `splice` soon goes on.
    fn fill<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        client: &mut D,
        has_spliced: bool,
    ) -> Result<bool, UploadFault> {
        if Memory::current() == Memory::Short && self.out.is_empty() && self.out.capacity() > 2 * BUFFER_BYTES {
            self.out = BytesMut::new();
        }

        // Writes grow with what the upstream has taken. The last piece may exceed the bound by one buffer.
        let bound_max = Memory::current().read_bytes_max().min(PIECE_BYTES - BUFFER_BYTES);
        let wanted = if has_spliced { BUFFER_BYTES } else { self.body_bytes / 2 };
        let bound = wanted.clamp(BUFFER_BYTES, bound_max);
        if self.out.capacity() == 0 && bound + BUFFER_BYTES == PIECE_BYTES {
            self.out = upload_buffer::take();
        }

        while self.more && self.out.len() < bound {
            let before = self.out.len();
            match client.poll_body(context, &mut self.out) {
                Poll::Ready(Ok(more)) => {
                    self.body_bytes = self.body_bytes.saturating_add(self.out.len() - before);
                    self.keep(before);
                    self.more = more == More::Yes;
                    self.begun = true;
                    if before == 0 && self.more && (BUFFER_BYTES / 2..bound).contains(&self.out.len()) {
                        self.out.reserve(bound + BUFFER_BYTES - self.out.len());
                    }
                }
                Poll::Ready(Err(failure)) => return Err(UploadFault::Client(failure)),
                Poll::Pending => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Keeps what was taken from here on, within bounds.
    fn keep(&mut self, from: usize) {
        if let Some(kept) = &mut self.kept {
            let taken = &self.out[from..];
            if kept.len() + taken.len() > KEPT_MAX {
                self.kept = None;
            } else {
                kept.extend_from_slice(taken);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::poll_fn;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::deadline::Sweep;
    use crate::net::stream::Stream;

    /// A client that has sent a body in pieces.
    struct Pieces(Vec<&'static [u8]>);

    impl Downstream for Pieces {
        fn poll_body(&mut self, _: &mut Context<'_>, out: &mut BytesMut) -> Poll<Result<More, Failure>> {
            out.extend_from_slice(self.0.remove(0));
            Poll::Ready(Ok(if self.0.is_empty() { More::No } else { More::Yes }))
        }

        fn poll_gone(&mut self, _: &mut Context<'_>) -> Poll<()> {
            Poll::Pending
        }

        fn interim(&mut self, _: &Response<'_>) {}
    }

    /// Both ends of a connection.
    async fn connected() -> (UpstreamStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        // From here on the event loop takes it to be writable, whatever happens.
        near.writable().await.unwrap();
        let (far, _) = listener.accept().await.unwrap();
        (UpstreamStream::Plain(Stream::new(near, Sweep::new().activity())), far)
    }

    /// What an upstream gets of an upload that goes well.
    async fn sent(upload: &mut Upload, client: &mut Pieces) -> String {
        let (mut near, mut far) = connected().await;
        assert!(poll_fn(|context| upload.poll(context, client, &mut near)).await.is_ok());
        drop(near);
        let mut sent = String::new();
        far.read_to_string(&mut sent).await.unwrap();
        sent
    }

    #[tokio::test]
    async fn a_body_whose_first_write_failed_is_sent_whole_to_the_next() {
        let mut client = Pieces(vec![b"hello ", b"world"]);
        let (mut stale, far) = connected().await;
        socket2::SockRef::from(&far).set_linger(Some(Duration::ZERO)).unwrap();
        drop(far);
        let mut upload = Upload::new(BytesMut::from("first head\n"), Body::untouched(true, true));
        let failed = poll_fn(|context| upload.poll(context, &mut client, &mut stale)).await;
        assert!(matches!(failed, Err(UploadFault::Upstream)));
        assert!(!upload.written && client.0.is_empty(), "the body was taken, and nothing was sent");

        let mut upload = Upload::new(BytesMut::from("another head\n"), upload.into_body());
        assert_eq!(sent(&mut upload, &mut client).await, "another head\nhello world");
        // Now it was sent, and may be sent once more if it was lost.
        let mut upload = Upload::new(BytesMut::from("the last head\n"), upload.take_kept().unwrap());
        assert_eq!(sent(&mut upload, &mut client).await, "the last head\nhello world");
    }
}
