//! Reads a body into the cache in a task of its own, so that no client can slow it down or end it.

use std::any::Any;
use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::fetch::Sent;
use super::miss::Miss;
use super::reply::{Content, PIECE_BYTES};
use crate::codec::{Decoder, Framing, Step};
use crate::forward::{PendingResponse, report};
use crate::message::cache_status::CacheStatus;
use crate::message::failure::Failure;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::pipeline::StreamedBody;
use crate::router::Entry;
use crate::upstream::connection::Connection;
use crate::upstream::instance::Cause;
use crate::worker::Worker;
use crate::worker::cache::{Buffer, Head, Progress, Stage, Stored};

/// A body without a length that takes longer is a stream. It is also how long an update goes on without readers.
const STREAM_AFTER: Duration = Duration::from_secs(30);

/// How long any other body is read without readers. It keeps a connection and a slot of `max_in_flight`.
const UNREAD_MAX: Duration = Duration::from_secs(2);

/// The body on an upstream's connection.
pub(super) struct Source {
    worker: Rc<Worker>,
    entry: Arc<Entry>,
    /// `None` after the end.
    connection: Option<Box<Connection>>,
    decoder: Decoder,
    length: Option<u64>,
    reusable: bool,
    /// A piece that was read, but did not fit into the cache.
    returned: Option<Bytes>,
    _guards: Vec<Rc<dyn Any>>,
}

impl Source {
    pub(super) fn new(sent: &Sent<'_>, answered: PendingResponse, framing: Framing, reusable: bool) -> Source {
        let (worker, entry, _guards) = (sent.client.worker.clone(), sent.entry.clone(), sent.guards.clone());
        let PendingResponse { mut connection, upload, head, .. } = answered;
        consume(&mut connection.input, head);
        let length = match framing {
            Framing::None => Some(0),
            Framing::Length(length) => Some(length),
            Framing::Chunked | Framing::UntilClose => None,
        };
        let (decoder, reusable) = (Decoder::tolerant(framing), reusable && upload.is_complete());
        Source { worker, entry, connection: Some(connection), decoder, length, reusable, returned: None, _guards }
    }

    /// Cancel safe.
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        if let Some(piece) = self.returned.take() {
            return Ok(Some(piece));
        }
        let next = poll_fn(|context| self.poll_next(context)).await;
        match (&next, self.connection.take()) {
            (Ok(None), Some(connection)) => {
                self.worker.release(connection, self.reusable && !self.decoder.is_irregular())
            }
            (Err(failure), Some(mut connection)) => {
                report::body_failed(&self.entry, &mut connection, Cause::Unanswered(*failure))
            }
            (_, connection) => self.connection = connection,
        }
        next.map_err(|_| io::ErrorKind::UnexpectedEof.into())
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Failure>> {
        let Some(connection) = &mut self.connection else { return Poll::Ready(Err(Failure::Reset)) };
        loop {
            match self.decoder.step(&mut connection.input).map_err(Failure::of_response)? {
                Step::Content(bytes) => {
                    let piece = Bytes::copy_from_slice(&connection.input[..bytes]);
                    consume(&mut connection.input, bytes);
                    self.decoder.took(bytes);
                    connection.activity.moved();
                    if let Some(request) = connection.in_flight.as_mut().filter(|_| self.length.is_none()) {
                        request.begin_stream();
                    }
                    return Poll::Ready(Ok(Some(piece)));
                }
                Step::End => return Poll::Ready(Ok(None)),
                Step::More => match connection.poll_read_body(&self.worker.buffers, context, BUFFER_BYTES) {
                    Poll::Ready(Ok(0)) if self.decoder.closed() => return Poll::Ready(Ok(None)),
                    Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(Err(Failure::Reset)),
                    Poll::Ready(Ok(_)) => {}
                    Poll::Pending => return connection.activity.poll_expired(context).map(|()| Err(Failure::Timeout)),
                },
            }
        }
    }
}

/// Begins to read a body into the cache. Returns it for the request that began the fetch.
pub(super) fn fill(miss: Miss, head: Arc<Head>, buffer: Buffer, source: Source) -> Content {
    miss.fetch.progress.send_modify(|progress| {
        (progress.stage, progress.head) = (Stage::Receiving, Some(head.clone()));
        (progress.length, progress.buffer) = (source.length, Some(buffer));
    });
    let (progress, (sender, rest)) = (miss.fetch.progress.subscribe(), oneshot::channel());
    let mut reading = Box::pin(read(miss, head, source, sender));
    if reading.as_mut().now_or_never().is_none() {
        tokio::task::spawn_local(reading);
    }
    Reader::content(progress, Some(rest))
}

/// If the body proves too large or too slow, the request that began the fetch gets the connection through `rest`.
async fn read(mut miss: Miss, head: Arc<Head>, mut source: Source, rest: oneshot::Sender<Source>) {
    let unread = abandoned(miss.fetch.progress.clone(), if miss.is_update() { STREAM_AFTER } else { UNREAD_MAX });
    let mut late = pin!(timeout(source.length.map_or(STREAM_AFTER, |_| Duration::MAX), unread));
    let worker = source.worker.clone();
    let cache = &worker.shared.cache;
    let mut bytes = 0;

    let reason = loop {
        let next = tokio::select! {
            biased;
            next = source.next() => next,
            _ = &mut late => break CacheStatus::Stream,
        };
        match next {
            Ok(Some(piece)) => {
                let fits = miss.fetch.progress.send_if_modified(|progress| {
                    progress.buffer.as_mut().is_some_and(|buffer| buffer.push(cache, &piece))
                });
                bytes += piece.len();
                if !fits {
                    source.returned = Some(piece);
                    break if bytes > miss.settings.body_bytes_max { CacheStatus::TooLarge } else { CacheStatus::Full };
                }
            }
            Ok(None) => {
                let mut body = Bytes::new();
                miss.fetch.progress.send_modify(|progress| {
                    body = progress.buffer.take().map(Buffer::freeze).unwrap_or_default();
                    progress.body = Some(body.clone());
                });
                return miss.complete(cache, Stored { head, body });
            }
            Err(_) => return miss.fetch.fail(),
        }
    };

    // Roo's own time limits withdraw no page, and say nothing about a URL whose body has a length.
    miss.stale.take_if(|_| reason == CacheStatus::Stream);
    let is_cancelled = reason == CacheStatus::Stream && source.length.is_some();
    drop(rest.send(source));
    if !is_cancelled {
        miss.refuse(cache, head.status.as_u16(), reason);
    }
}

/// Ends once a fetch has had no reader for `limit`. A request that joins it after that does not read it.
async fn abandoned(readers: watch::Sender<Progress>, limit: Duration) {
    let cancel = |progress: &mut Progress| readers.is_closed().then(|| progress.stage = Stage::Unshared).is_some();
    loop {
        readers.closed().await;
        sleep(limit).await;
        if readers.send_if_modified(cancel) {
            return;
        }
    }
}

/// One client's position in a body that is arriving.
pub(super) struct Reader {
    progress: watch::Receiver<Progress>,
    pub(super) length: Option<u64>,
    position: usize,
    rest: Option<oneshot::Receiver<Source>>,
    source: Option<Source>,
}

impl Reader {
    pub(super) fn content(progress: watch::Receiver<Progress>, rest: Option<oneshot::Receiver<Source>>) -> Content {
        let length = progress.borrow().length;
        let body = progress.borrow().body.clone();
        let arriving = || Content::Arriving(Box::new(Reader { progress, length, position: 0, rest, source: None }));
        body.map_or_else(arriving, Content::Whole)
    }

    /// For a body that is not stored.
    pub(super) fn unshared(source: Source) -> Content {
        let (progress, length) = (watch::channel(Progress::default()).1, source.length);
        Content::Arriving(Box::new(Reader { progress, length, position: 0, rest: None, source: Some(source) }))
    }

    /// The whole body, or a part of one that has a length.
    pub(super) fn into_body(self, part: Option<Range<u64>>) -> StreamedBody {
        let length = part.as_ref().map(|part| part.end - part.start).or(self.length);
        let start = part.as_ref().map_or(0, |part| part.start);
        // The connection can be reused only if the end is read.
        let end = part.map(|part| part.end).filter(|end| Some(*end) != self.length).unwrap_or(u64::MAX);
        let pieces = stream::try_unfold((self, 0_u64), move |(mut reader, at)| async move {
            let piece = if at < end { reader.next().await? } else { None };
            Ok::<_, io::Error>(piece.map(|piece| {
                let cut = |position: u64| position.saturating_sub(at).min(piece.len() as u64) as usize;
                (piece.slice(cut(start)..cut(end)), (reader, at + piece.len() as u64))
            }))
        });
        StreamedBody::arriving(length, pieces.boxed_local())
    }

    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(source) = &mut self.source {
                return source.next().await;
            }
            let has_ended = self.progress.has_changed().is_err();
            {
                let progress = self.progress.borrow_and_update();
                let buffer: Option<&[u8]> = progress.buffer.as_ref().map(|buffer| buffer.as_ref());
                let unread = progress.body.as_deref().or(buffer).and_then(|bytes| bytes.get(self.position..));
                if let Some(unread @ [_, ..]) = unread {
                    let piece = Bytes::copy_from_slice(&unread[..unread.len().min(PIECE_BYTES)]);
                    self.position += piece.len();
                    return Ok(Some(piece));
                }
                if progress.body.is_some() {
                    return Ok(None);
                }
            }
            if has_ended {
                let source = self.rest.take().and_then(|mut rest| rest.try_recv().ok());
                self.source = Some(source.ok_or(io::ErrorKind::UnexpectedEof)?);
                // Frees the part that was collected.
                self.progress = watch::channel(Progress::default()).1;
            } else {
                let _ = self.progress.changed().await;
            }
        }
    }
}
