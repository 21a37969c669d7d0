//! Both bodies of an exchange, once the response has begun.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;

use super::downstream::Downlink;
use super::stream::RequestStream;
use crate::codec::{Decoder, Framing, Malformed, Step};
use crate::forward::{Answered, More, Upload, UploadFault};
use crate::pipeline::TransformedBody;
use crate::telemetry::access_log::End;
use crate::upstream::connection::Connection;
use crate::worker::Worker;

/// What is still to be passed on, in both directions.
pub(super) struct Relay {
    worker: Rc<Worker>,
    connection: Box<Connection>,
    upload: Upload,
    /// The response's body on the wire.
    body: Decoder,
    /// Set if a policy transforms it.
    pub(super) transformed: Option<Box<TransformedBody>>,
    /// Whether the upstream would take another request.
    reusable: bool,
    /// Whether the response has ended with its head, and only the request goes on.
    pub(super) is_ended: bool,
    /// What is wrong with the upstream's chunks, if they ended the response.
    pub(super) invalid: Option<Malformed>,
}

/// Whether a response goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    Some,
    All,
}

impl Relay {
    pub(super) fn new(worker: Rc<Worker>, answered: Answered, framing: Framing, reusable: bool) -> Relay {
        let Answered { connection, upload, .. } = answered;
        Relay {
            worker,
            connection,
            upload,
            body: Decoder::tolerant(framing),
            transformed: None,
            reusable,
            is_ended: false,
            invalid: None,
        }
    }

    /// Bytes of the body that were passed on.
    pub(super) fn sent(&self) -> u64 {
        self.transformed.as_ref().map_or(self.body.content(), |transformed| transformed.sent())
    }

    /// Moves bytes until the response is sent whole, or can't be: how it ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, client: &mut Downlink<impl RequestStream>) -> Poll<End> {
        match self.upload.poll(context, client, &mut self.connection.stream) {
            Poll::Ready(Err(UploadFault::Client(_))) => return Poll::Ready(End::Left),
            // It has answered without the rest.
            Poll::Ready(Err(UploadFault::Upstream)) => self.upload.refuse(),
            Poll::Ready(Ok(())) | Poll::Pending => {}
        }
        loop {
            match self.advance(context, &mut client.stream) {
                Poll::Ready(Ok(Sent::Some)) => {}
                Poll::Ready(Ok(Sent::All)) => return Poll::Ready(End::Whole),
                Poll::Ready(Err(end)) => return Poll::Ready(end),
                Poll::Pending => break,
            }
        }
        client.stream.gather(context);
        self.connection.gather(context);
        if client.is_lost() || client.stream.poll_reset(context).is_ready() {
            return Poll::Ready(End::Left);
        }
        // A body that has stopped moving, on either side: what one client does not take says nothing of its others.
        self.connection.activity.poll_expired(context).map(|()| End::Stuck)
    }

    /// Moves what is left of the request once the response, with this status, is sent whole. However that ends.
    pub(super) async fn rest(&mut self, status: Option<u16>, client: &mut Downlink<impl RequestStream>) {
        if self.upload.has_rest(status) {
            // What is written now may never be read: the upstream may close the connection over it.
            self.reusable = false;
            self.connection.activity.await_rest();
            poll_fn(|context| self.poll_rest(context, client)).await;
        }
    }

    fn poll_rest(&mut self, context: &mut Context<'_>, client: &mut Downlink<impl RequestStream>) -> Poll<()> {
        if self.upload.poll_rest(context, client, &mut self.connection).is_ready() || client.is_lost() {
            return Poll::Ready(());
        }
        client.stream.gather(context);
        client.stream.poll_reset(context)
    }

    /// Passes on what is there, or waits for more of it or for room.
    fn advance(&mut self, context: &mut Context<'_>, towards: &mut impl RequestStream) -> Poll<Result<Sent, End>> {
        if let Some(transformed) = &mut self.transformed {
            let polled = transformed.poll_output(context, &self.worker.buffers, &mut self.body, &mut self.connection);
            return match polled {
                Poll::Ready(Ok(More::Yes)) => {
                    let room = ready!(towards.poll_room(context, transformed.available()));
                    let data = transformed.take(room.map_err(|_| End::Left)?);
                    self.connection.activity.moved();
                    Poll::Ready(towards.send_data(data, false).map(|()| Sent::Some).map_err(|_| End::Left))
                }
                Poll::Ready(Ok(More::No)) => Poll::Ready(self.end(towards)),
                Poll::Ready(Err(truncated)) => {
                    self.invalid = truncated.0;
                    Poll::Ready(Err(End::Broken))
                }
                Poll::Pending => {
                    // Leaves the connection's window to other streams.
                    towards.release_room();
                    Poll::Pending
                }
            };
        }
        let input = &mut self.connection.input;
        let mut invalid = |malformed| {
            self.invalid = Some(malformed);
            End::Broken
        };
        match self.body.step(input).map_err(&mut invalid)? {
            Step::Content(bytes) => {
                let room = ready!(towards.poll_room(context, input.len())).map_err(|_| End::Left)?;
                let (data, next) = self.body.take_joined(input, bytes, room);
                self.connection.activity.moved();
                // What ends with these bytes ends in their frame. What is wrong behind them is the end of all as well.
                let trailers = self.body.take_trailers();
                let ends = next == Ok(Step::End);
                towards.send_data(data, ends && trailers.is_none()).map_err(|_| End::Left)?;
                if let Some(trailers) = trailers {
                    towards.send_trailers(trailers).map_err(|_| End::Left)?;
                }
                next.map_err(invalid)?;
                Poll::Ready(Ok(if ends { Sent::All } else { Sent::Some }))
            }
            Step::End if self.is_ended => Poll::Ready(Ok(Sent::All)),
            Step::End => Poll::Ready(self.end(towards)),
            Step::More => {
                let room = self.worker.buffers.room(self.body.expects().min(READ_BYTES_MAX));
                // Room that was asked for and not needed is the other streams'.
                towards.release_room();
                match ready!(self.connection.poll_read(&self.worker.buffers, context, room)) {
                    // Only an orderly end ends a body that has no length.
                    Ok(0) if self.body.closed() => Poll::Ready(self.end(towards)),
                    Ok(0) | Err(_) => Poll::Ready(Err(End::Broken)),
                    Ok(_) => Poll::Ready(Ok(Sent::Some)),
                }
            }
        }
    }

    /// Ends the response behind what was sent.
    fn end(&mut self, towards: &mut impl RequestStream) -> Result<Sent, End> {
        let ended = match self.body.take_trailers() {
            Some(trailers) => towards.send_trailers(trailers),
            None => towards.send_data(Bytes::new(), true),
        };
        ended.map(|()| Sent::All).map_err(|_| End::Left)
    }

    /// The reason with which an HTTP/2 upstream has reset its stream.
    pub(super) fn reset_reason(&mut self) -> Option<h2::Reason> {
        self.connection.http2().and_then(|exchange| exchange.reset())
    }

    /// Gives back what others can use.
    pub(super) fn release(mut self, end: End) {
        self.worker.buffers.give(self.upload.take_buffer());
        let is_complete = end == End::Whole && self.upload.is_complete();
        self.worker.release(self.connection, is_complete && self.reusable && !self.body.is_irregular());
    }
}

/// What one stream reads at once, and holds until it is taken: a client may have many.
const READ_BYTES_MAX: u64 = 64 * 1024;
