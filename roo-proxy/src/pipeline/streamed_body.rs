//! The body of a local reply that is too large to be queued whole.

use std::io;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::LocalBoxStream;
use tokio::net::TcpStream;

use super::body::Transform;
use super::policies::FileBody;
use super::policies::cache::copies::Comparison;
use crate::codec::Framing;
use crate::net::budget::Memory;
use crate::net::buffer::BUFFER_BYTES;
use crate::net::fairness::Pacer;

/// Of a compressed copy. The memory budget counts a piece while its client is slow.
const COPY_PIECE_BYTES: usize = 96 * 1024;

/// Produces a body piece by piece, and only when it is polled.
pub(crate) struct StreamedBody {
    /// Bytes of all pieces, before any transform, if that is known.
    pub(super) length: Option<u64>,
    /// Whether the pieces come from an upstream, so that a transform must not hold them back during a pause.
    is_arriving: bool,
    needs_flush: bool,
    /// `None` after the last piece.
    source: Option<Source>,
    pub(super) transform: Option<Transform>,
    /// What a failed comparison has taken before `input`.
    compared: Bytes,
    /// The part of the last piece that is not transformed yet.
    input: Bytes,
    turns: Pacer,
}

enum Source {
    Pieces(LocalBoxStream<'static, io::Result<Bytes>>),
    File(FileBody),
    /// The compressed copy that has replaced the source and the transform.
    Copy(Bytes),
}

impl Source {
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        match self {
            Source::Pieces(pieces) => pieces.poll_next_unpin(context).map(Option::transpose),
            Source::File(file) => file.poll_piece(context),
            Source::Copy(rest) if rest.is_empty() => Poll::Ready(Ok(None)),
            Source::Copy(rest) => {
                let bytes = rest.len().min(COPY_PIECE_BYTES).min(Memory::current().read_bytes_max());
                Poll::Ready(Ok(Some(rest.split_to(bytes))))
            }
        }
    }
}

impl StreamedBody {
    /// `pieces` must add up to `length`, or end with an error, which truncates the response.
    pub(super) fn new(length: u64, pieces: LocalBoxStream<'static, io::Result<Bytes>>) -> StreamedBody {
        StreamedBody::of(Some(length), Source::Pieces(pieces))
    }

    pub(super) fn of_file(length: u64, file: FileBody) -> StreamedBody {
        StreamedBody::of(Some(length), Source::File(file))
    }

    /// For pieces that come from an upstream.
    pub(super) fn arriving(length: Option<u64>, pieces: LocalBoxStream<'static, io::Result<Bytes>>) -> StreamedBody {
        StreamedBody { is_arriving: true, ..StreamedBody::of(length, Source::Pieces(pieces)) }
    }

    fn of(length: Option<u64>, source: Source) -> StreamedBody {
        StreamedBody {
            length,
            is_arriving: false,
            needs_flush: false,
            source: Some(source),
            transform: None,
            compared: Bytes::new(),
            input: Bytes::new(),
            turns: Pacer::new(),
        }
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.source, Some(Source::File(_)))
    }

    pub(crate) fn framing(&self) -> Framing {
        self.length.filter(|_| self.transform.is_none()).map_or(Framing::Chunked, Framing::Length)
    }

    /// The size before any transform. Without a known length it is [`Framing::Chunked`].
    pub(crate) fn source_framing(&self) -> Framing {
        self.length.map_or(Framing::Chunked, Framing::Length)
    }

    /// The bytes that are left, if [`StreamedBody::send`] may send the next of them. Otherwise 0.
    pub(crate) fn sendable_bytes(&self) -> u64 {
        match &self.source {
            Some(Source::File(file)) if self.transform.is_none() => file.sendable_bytes(),
            _ => 0,
        }
    }

    /// See [`FileBody::send`].
    pub(crate) fn send(&mut self, socket: &TcpStream, bytes_max: usize) -> io::Result<usize> {
        match &mut self.source {
            Some(Source::File(file)) => file.send(socket, bytes_max),
            _ => Ok(0),
        }
    }

    /// The next piece, which may be empty. `None` after the last.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        ready!(self.poll_comparison(context))?;
        let Some(source) = &mut self.source else { return Poll::Ready(Ok(None)) };
        let Some(Transform { transform, .. }) = &mut self.transform else {
            let piece = ready!(source.poll_piece(context))?;
            self.source.take_if(|_| piece.is_none());
            return Poll::Ready(Ok(piece));
        };
        ready!(self.turns.poll_ready(context));

        let mut output = BytesMut::new();
        if self.compared.is_empty() && self.input.is_empty() {
            match source.poll_piece(context)? {
                Poll::Ready(Some(piece)) => self.input = piece,
                Poll::Ready(None) => {
                    self.source = None;
                    transform.finish(&mut output)?;
                    return Poll::Ready(Ok(Some(output.freeze())));
                }
                Poll::Pending if std::mem::take(&mut self.needs_flush) => {
                    transform.flush(&mut output)?;
                    return Poll::Ready(Ok(Some(output.freeze())));
                }
                Poll::Pending => return Poll::Pending,
            }
        }

        let input = if self.compared.is_empty() { &mut self.input } else { &mut self.compared };
        let mut piece = std::mem::take(input);
        *input = piece.split_off(piece.len().min(BUFFER_BYTES));
        self.turns.spend(piece.len());
        self.needs_flush = self.is_arriving;
        transform.write(&piece, &mut output)?;
        Poll::Ready(Ok(Some(output.freeze())))
    }

    /// Compares the whole source with the original of a compressed copy, if there is one. Ready once it is known whether
    /// the copy is sent or the transform runs.
    fn poll_comparison(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let (Some(source), Some(Transform { comparison: slot, .. })) = (&mut self.source, &mut self.transform)
            && let Some(comparison) = slot
        {
            ready!(self.turns.poll_ready(context));
            match ready!(source.poll_piece(context))? {
                Some(piece) if comparison.accepts(&piece) => self.turns.spend(piece.len() / Comparison::COST_DIVISOR),
                Some(piece) => {
                    self.compared = comparison.matched();
                    self.input = piece;
                    *slot = None;
                }
                None => {
                    *source = Source::Copy(comparison.finish().ok_or(io::ErrorKind::UnexpectedEof)?);
                    self.transform = None;
                }
            }
        }
        Poll::Ready(Ok(()))
    }
}
