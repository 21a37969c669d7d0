//! Streaming transformation of response bodies.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::{Sleep, sleep};

use super::policies::Encoding;
use super::policies::cache::copies::Comparison;
use crate::codec::{Decoder, Malformed, Step};
use crate::forward::More;
use crate::net::buffer::{BUFFER_BYTES, Buffers, consume};
use crate::net::fairness::Pacer;
use crate::upstream::connection::Connection;

/// A body that is being compared is held back for at most this time, and what the rest of it takes at [`HELD_BYTES_PER_MS`].
const HOLD_TIME: Duration = Duration::from_millis(100);
const HELD_BYTES_PER_MS: u64 = 11_000;

/// Rewrites a body piece by piece. Each method appends to `output`. An error truncates the response.
pub(super) trait BodyTransform {
    /// Takes the next piece. May hold back output.
    fn write(&mut self, input: &[u8], output: &mut BytesMut) -> io::Result<()>;

    /// The upstream has paused: emits everything that was held back.
    fn flush(&mut self, output: &mut BytesMut) -> io::Result<()>;

    /// The body is complete.
    fn finish(&mut self, output: &mut BytesMut) -> io::Result<()>;

    /// Set if it does nothing but compress, so that its output may be kept.
    fn encoding(&self) -> Option<Encoding> {
        None
    }
}

/// A transform, and the comparison that may spare its work.
pub(super) struct Transform {
    pub(super) transform: Box<dyn BodyTransform>,
    /// While it is set, `transform` has had no input.
    pub(super) comparison: Option<Box<Comparison>>,
}

impl From<Box<dyn BodyTransform>> for Transform {
    fn from(transform: Box<dyn BodyTransform>) -> Transform {
        Transform { transform, comparison: None }
    }
}

impl Transform {
    /// The output for a whole body.
    pub(super) fn apply(mut self, body: &[u8]) -> io::Result<Bytes> {
        if let Some(comparison) = &mut self.comparison
            && comparison.accepts(body)
            && let Some(copy) = comparison.finish()
        {
            return Ok(copy);
        }

        let mut output = BytesMut::new();
        self.transform.write(body, &mut output)?;
        self.transform.finish(&mut output)?;
        Ok(output.freeze())
    }
}

/// Reads an upstream's body through a [`BodyTransform`].
pub(crate) struct TransformedBody {
    /// `None` once it has finished, or `copy` takes its place. A compressor counts towards the node's limits until it is dropped.
    transform: Option<Box<dyn BodyTransform>>,
    comparison: Option<Box<Comparison>>,
    /// Ends the comparison. It starts when the upstream first pauses.
    hold_timer: Option<Pin<Box<Sleep>>>,
    /// Input that a failed comparison has taken. It comes before the upstream's input.
    compared: Bytes,
    /// The whole output, after a comparison has succeeded.
    copy: Bytes,
    output: BytesMut,
    needs_flush: bool,
    turns: Pacer,
    /// Output that was taken.
    sent: u64,
    /// Reported once `output` is empty.
    end: Option<Result<(), Truncated>>,
}

/// The body ended early: the upstream closed, the transform failed, or the chunks were invalid for this reason.
#[derive(Clone, Copy)]
pub(crate) struct Truncated(pub(crate) Option<Malformed>);

impl From<io::Error> for Truncated {
    fn from(_: io::Error) -> Truncated {
        Truncated(None)
    }
}

impl TransformedBody {
    pub(super) fn new(Transform { transform, comparison }: Transform) -> TransformedBody {
        TransformedBody {
            transform: Some(transform),
            comparison,
            hold_timer: None,
            compared: Bytes::new(),
            copy: Bytes::new(),
            output: BytesMut::new(),
            needs_flush: false,
            turns: Pacer::new(),
            sent: 0,
            end: None,
        }
    }

    /// [`More::Yes`] if there is output to take, [`More::No`] after the last of it. Reads only while there is no output,
    /// so a slow client slows the upstream.
    pub(crate) fn poll_output(
        &mut self,
        context: &mut Context<'_>,
        buffers: &Buffers,
        body: &mut Decoder,
        upstream: &mut Connection,
    ) -> Poll<Result<More, Truncated>> {
        while self.output.is_empty() && self.copy.is_empty() {
            if let Some(end) = self.end {
                return Poll::Ready(end.map(|()| More::No));
            }
            ready!(self.turns.poll_ready(context));
            let advanced = match self.comparison {
                Some(_) => self.compare(context, buffers, body, upstream),
                None => self.advance(context, buffers, body, upstream),
            };
            if let Err(truncated) = ready!(advanced) {
                // The client still gets what was transformed. The response is truncated whether or not this works.
                let _ = self.transform.as_mut().map(|transform| transform.flush(&mut self.output));
                self.end = Some(Err(truncated));
            }
        }
        Poll::Ready(Ok(More::Yes))
    }

    /// Bytes of output that wait to be taken.
    pub(crate) fn available(&self) -> usize {
        self.output.len() + self.copy.len()
    }

    /// The memory of that output. A copy counts towards the cache's limit instead.
    pub(crate) fn held_bytes(&self) -> usize {
        self.output.len()
    }

    pub(crate) fn take(&mut self, bytes_max: usize) -> Bytes {
        let bytes = bytes_max.min(self.available());
        self.sent += bytes as u64;
        if self.copy.is_empty() { self.output.split_to(bytes).freeze() } else { self.copy.split_to(bytes) }
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    /// Takes the next step of the comparison, which ends in the copy or in the transform.
    fn compare(
        &mut self,
        context: &mut Context<'_>,
        buffers: &Buffers,
        body: &mut Decoder,
        upstream: &mut Connection,
    ) -> Poll<Result<(), Truncated>> {
        let Some(comparison) = &mut self.comparison else { return Poll::Ready(Ok(())) };
        match body.step(&mut upstream.input).map_err(|malformed| Truncated(Some(malformed)))? {
            Step::Content(bytes) if comparison.accepts(&upstream.input[..bytes]) => {
                consume(&mut upstream.input, bytes);
                body.took(bytes);
                upstream.activity.moved();
                self.turns.spend(bytes / Comparison::COST_DIVISOR);
                return Poll::Ready(Ok(()));
            }
            Step::Content(_) => self.compared = comparison.matched(),
            Step::End => {
                self.copy = comparison.finish().ok_or(Truncated(None))?;
                self.transform = None;
                self.end = Some(Ok(()));
                if upstream.input.is_empty() {
                    buffers.give(std::mem::take(&mut upstream.input));
                }
            }
            Step::More => {
                match upstream.poll_read_body(buffers, context, buffers.room(body.expects().next_power_of_two())) {
                    Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(Err(Truncated(None))),
                    Poll::Ready(Ok(_)) => return Poll::Ready(Ok(())),
                    Poll::Pending => {
                        let time = HOLD_TIME + Duration::from_millis(body.expects() / HELD_BYTES_PER_MS);
                        ready!(self.hold_timer.get_or_insert_with(|| Box::pin(sleep(time))).as_mut().poll(context));
                        comparison.note_slow_body();
                        self.compared = comparison.matched();
                    }
                }
            }
        }

        self.comparison = None;
        self.hold_timer = None;
        Poll::Ready(Ok(()))
    }

    fn advance(
        &mut self,
        context: &mut Context<'_>,
        buffers: &Buffers,
        body: &mut Decoder,
        upstream: &mut Connection,
    ) -> Poll<Result<(), Truncated>> {
        let Some(transform) = &mut self.transform else { return Poll::Ready(Err(Truncated(None))) };
        if !self.compared.is_empty() {
            let piece = self.compared.split_to(self.compared.len().min(BUFFER_BYTES));
            transform.write(&piece, &mut self.output)?;
            self.needs_flush = true;
            self.turns.spend(piece.len());
            return Poll::Ready(Ok(()));
        }

        match body.step(&mut upstream.input).map_err(|malformed| Truncated(Some(malformed)))? {
            Step::Content(bytes) => {
                let bytes = bytes.min(BUFFER_BYTES);
                transform.write(&upstream.input[..bytes], &mut self.output)?;
                consume(&mut upstream.input, bytes);
                body.took(bytes);
                upstream.activity.moved();
                self.needs_flush = true;
                self.turns.spend(bytes);
            }
            Step::End => self.finish()?,
            Step::More => match upstream.poll_read_body(buffers, context, BUFFER_BYTES) {
                Poll::Ready(Ok(0)) if body.closed() => self.finish()?,
                Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(Err(Truncated(None))),
                Poll::Ready(Ok(_)) => {}
                Poll::Pending if std::mem::take(&mut self.needs_flush) => transform.flush(&mut self.output)?,
                Poll::Pending => {
                    // It is empty, but as large as the compressor's largest output.
                    self.output = BytesMut::new();
                    return Poll::Pending;
                }
            },
        }
        Poll::Ready(Ok(()))
    }

    fn finish(&mut self) -> io::Result<()> {
        if let Some(mut transform) = self.transform.take() {
            transform.finish(&mut self.output)?;
        }
        self.end = Some(Ok(()));
        Ok(())
    }
}
