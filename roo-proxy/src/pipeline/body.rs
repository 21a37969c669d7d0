//! Streaming transformation of response bodies.

use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};

use crate::codec::{Decoder, Malformed, Step};
use crate::forward::More;
use crate::net::buffer::{BUFFER_BYTES, Buffers, consume};
use crate::net::fairness::Pacer;
use crate::upstream::connection::Connection;

/// Rewrites a body piece by piece. Each method appends to `output`. An error truncates the response.
pub(super) trait BodyTransform {
    /// Takes the next piece. May hold back output.
    fn write(&mut self, input: &[u8], output: &mut BytesMut) -> io::Result<()>;

    /// The upstream has paused: emits everything that was held back.
    fn flush(&mut self, output: &mut BytesMut) -> io::Result<()>;

    /// The body is complete.
    fn finish(&mut self, output: &mut BytesMut) -> io::Result<()>;
}

/// Reads an upstream's body through a [`BodyTransform`].
pub(crate) struct TransformedBody {
    transform: Box<dyn BodyTransform>,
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
    pub(super) fn new(transform: Box<dyn BodyTransform>) -> TransformedBody {
        TransformedBody {
            transform,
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
        while self.output.is_empty() {
            if let Some(end) = self.end {
                return Poll::Ready(end.map(|()| More::No));
            }
            ready!(self.turns.poll_ready(context));
            if let Err(truncated) = ready!(self.advance(context, buffers, body, upstream)) {
                // The client still gets what arrived. The response is truncated whether or not this works.
                let _ = self.transform.flush(&mut self.output);
                self.end = Some(Err(truncated));
            }
        }
        Poll::Ready(Ok(More::Yes))
    }

    /// Bytes of output that wait to be taken.
    pub(crate) fn available(&self) -> usize {
        self.output.len()
    }

    pub(crate) fn take(&mut self, bytes_max: usize) -> Bytes {
        let taken = self.output.split_to(bytes_max.min(self.output.len()));
        self.sent += taken.len() as u64;
        taken.freeze()
    }

    pub(crate) fn sent(&self) -> u64 {
        self.sent
    }

    fn advance(
        &mut self,
        context: &mut Context<'_>,
        buffers: &Buffers,
        body: &mut Decoder,
        upstream: &mut Connection,
    ) -> Poll<Result<(), Truncated>> {
        match body.step(&mut upstream.input).map_err(|malformed| Truncated(Some(malformed)))? {
            Step::Content(bytes) => {
                let bytes = bytes.min(BUFFER_BYTES);
                self.transform.write(&upstream.input[..bytes], &mut self.output)?;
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
                Poll::Pending if std::mem::take(&mut self.needs_flush) => self.transform.flush(&mut self.output)?,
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
        self.transform.finish(&mut self.output)?;
        self.end = Some(Ok(()));
        Ok(())
    }
}
