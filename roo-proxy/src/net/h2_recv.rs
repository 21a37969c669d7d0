//! What comes on one stream of HTTP/2, from a client or an upstream.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use http::HeaderMap;

use super::buffer::BUFFER_BYTES;

/// The content of a stream. A frame that waits in the library takes some hundred bytes however little it holds, and too
/// many of them end the connection: here they wait as their content alone, which the stream's window bounds.
pub(crate) struct Inflow {
    stream: RecvStream,
    /// What has come and was not asked for yet, in pieces that are freed one by one.
    gathered: VecDeque<BytesMut>,
    /// Whether no more content will come, and why if it has broken off.
    is_over: bool,
    fault: Option<Box<h2::Error>>,
}

impl Inflow {
    pub(crate) fn new(stream: RecvStream) -> Inflow {
        Inflow { is_over: stream.is_end_stream(), stream, gathered: VecDeque::new(), fault: None }
    }

    /// Whether no more content will come.
    pub(crate) fn has_ended(&self) -> bool {
        self.is_over
    }

    /// Whether all was taken, and not even trailers follow.
    pub(crate) fn is_end(&self) -> bool {
        self.gathered.is_empty() && self.fault.is_none() && self.stream.is_end_stream()
    }

    /// Bytes that have arrived and were not taken yet.
    pub(crate) fn arrived(&mut self) -> usize {
        self.stream.flow_control().used_capacity()
    }

    /// Takes in what has come, and has the task woken for more. To be called whenever something else is waited for.
    pub(crate) fn gather(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(data)) = self.poll_frame(context) {
            match self.gathered.back_mut() {
                Some(last) if last.len() + data.len() <= BUFFER_BYTES => last.extend_from_slice(&data),
                _ => self.gathered.push_back(data[..].into()),
            }
        }
    }

    /// The next content, in whose place the other side may send more; `None` behind the last.
    pub(crate) fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, h2::Error>> {
        let data = match self.gathered.pop_front() {
            Some(piece) => Some(piece.freeze()),
            None => ready!(self.poll_frame(context)),
        };
        Poll::Ready(match data {
            Some(data) => self.stream.flow_control().release_capacity(data.len()).map(|()| Some(data)),
            None => self.fault.take().map_or(Ok(None), |fault| Err(*fault)),
        })
    }

    /// What follows the last content.
    pub(crate) fn poll_trailers(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<HeaderMap>, h2::Error>> {
        self.stream.poll_trailers(context)
    }

    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if !self.is_over {
            match ready!(self.stream.poll_data(context)) {
                Some(Ok(data)) => return Poll::Ready(Some(data)),
                Some(Err(fault)) => self.fault = Some(Box::new(fault)),
                None => {}
            }
            self.is_over = true;
        }
        Poll::Ready(None)
    }
}
