//! The bytes of a file, whole, in pieces, or by `sendfile`.

use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::Version;
use tokio::net::TcpStream;

use super::disk::OpenFile;
use crate::net::budget::Memory;
use crate::net::deadline::Activity;
use crate::net::fairness::ZERO_COPY_TURN_BYTES;
use crate::net::pipe::ZERO_COPY_BYTES_MIN;
use crate::pipeline::StreamedBody;
use crate::pipeline::context::RequestContext;

/// A body up to this size is queued with its head.
pub(super) const SMALL_BYTES_MAX: u64 = 16 * 1024;

/// What a streamed response holds in memory at a time, at least, while memory is roomy.
const PIECE_BYTES: u64 = 64 * 1024;

#[derive(Clone)]
pub(super) enum Body {
    Memory(Arc<[Bytes]>),
    Disk(Arc<OpenFile>),
}

impl Body {
    /// The bytes of a range, if they are few and in memory.
    pub(super) fn small_part(&self, range: &Range<u64>) -> Option<Bytes> {
        let (Body::Memory(chunks), length @ ..=SMALL_BYTES_MAX) = (self, range.end - range.start) else { return None };
        Some(slice(chunks, range.start, length)).filter(|bytes| bytes.len() as u64 == length)
    }

    pub(super) fn stream(self, range: Range<u64>, context: &RequestContext<'_>) -> StreamedBody {
        let length = range.end - range.start;
        let is_http1 = context.request.version < Version::HTTP_2;
        let is_large_file = matches!(self, Body::Disk(_)) && length >= ZERO_COPY_BYTES_MIN as u64;
        let file = FileBody {
            body: self,
            rest: range,
            http1_activity: is_http1.then(|| context.client.activity.clone()),
            reading: None,
            sendfile: is_large_file.then_some(Sendfile { cached: 0, window: ZERO_COPY_TURN_BYTES / 4 }),
        };
        StreamedBody::of_file(length, file)
    }
}

/// The part of a file that a response has not sent yet.
pub(in crate::pipeline) struct FileBody {
    body: Body,
    rest: Range<u64>,
    /// Of the client's connection, unless that may have many streams.
    http1_activity: Option<Rc<Activity>>,
    /// The next piece, while a thread reads it.
    reading: Option<LocalBoxFuture<'static, io::Result<Bytes>>>,
    /// `None` if the body is small or in memory, or `sendfile` has failed.
    sendfile: Option<Sendfile>,
}

struct Sendfile {
    /// How many of the next bytes were found in the page cache since the last wait for the client.
    cached: u64,
    /// How far the next test of the page cache looks ahead. It follows what the socket takes at once.
    window: u64,
}

impl FileBody {
    /// The next piece, which is never empty. `None` after the last.
    pub(in crate::pipeline) fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        if self.rest.is_empty() {
            return Poll::Ready(Ok(None));
        }

        let piece = ready!(self.poll_read(context))?;
        if piece.is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.rest.start += piece.len() as u64;
        Poll::Ready(Ok(Some(piece)))
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        // As for a proxied response, pieces grow with what the client has taken.
        let proven = self.http1_activity.as_ref().map_or(0, |activity| activity.bytes().1 / 2);
        let length = proven.max(PIECE_BYTES).min(Memory::current().read_bytes_max() as u64).min(self.rest_bytes());
        let start = self.rest.start;

        let reading = match (&self.body, &mut self.reading) {
            (Body::Memory(chunks), _) => return Poll::Ready(Ok(slice(chunks, start, length))),
            (Body::Disk(_), Some(reading)) => reading,
            (Body::Disk(file), none) => match file.read_cached(start, length as usize) {
                Some(piece) => return Poll::Ready(Ok(piece)),
                None => none.insert(Box::pin(file.clone().read_on_thread(start, length))),
            },
        };

        let piece = ready!(reading.as_mut().poll(context));
        self.reading = None;
        Poll::Ready(piece)
    }

    fn rest_bytes(&self) -> u64 {
        self.rest.end - self.rest.start
    }

    /// The bytes that are left, if [`FileBody::send`] may send the next of them. Otherwise 0.
    pub(in crate::pipeline) fn sendable_bytes(&self) -> u64 {
        if self.sendfile.is_some() && self.reading.is_none() { self.rest_bytes() } else { 0 }
    }

    /// Sends up to `bytes_max` bytes by `sendfile`, and returns how many. After 0, the caller must take a piece instead.
    ///
    /// # Errors
    ///
    /// Only `WouldBlock`. Reading and writing the next piece tells whether the file or the socket has caused another error.
    pub(in crate::pipeline) fn send(&mut self, socket: &TcpStream, bytes_max: usize) -> io::Result<usize> {
        let (Body::Disk(file), Some(sendfile)) = (&self.body, &mut self.sendfile) else { return Ok(0) };
        if sendfile.cached == 0 {
            sendfile.cached = file.cached_bytes(self.rest.start, sendfile.window.min(bytes_max as u64));
        }
        if sendfile.cached == 0 {
            return Ok(0);
        }

        match file.send(socket, self.rest.start, bytes_max.min(sendfile.cached as usize)) {
            Ok(bytes @ 1..) => {
                self.rest.start += bytes as u64;
                sendfile.cached -= bytes as u64;
                sendfile.window = (4 * bytes as u64).clamp(ZERO_COPY_BYTES_MIN as u64, ZERO_COPY_TURN_BYTES);
                Ok(bytes)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                // The kernel may evict the pages while the client is waited for.
                sendfile.cached = 0;
                Err(error)
            }
            Ok(0) | Err(_) => {
                self.sendfile = None;
                Ok(0)
            }
        }
    }
}

/// At most `length` bytes from `start`, up to the end of their chunk.
fn slice(chunks: &[Bytes], mut start: u64, length: u64) -> Bytes {
    for chunk in chunks {
        let size = chunk.len() as u64;
        if start < size {
            return chunk.slice(start as usize..size.min(start + length) as usize);
        }
        start -= size;
    }
    Bytes::new()
}
