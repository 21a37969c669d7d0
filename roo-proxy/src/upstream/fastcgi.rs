//! One FastCGI request on a connection of its own, presented as an HTTP/1.1 stream.
//!
//! The policy `files` chooses the script, and `forward::fastcgi` turns the request head into parameters. Because of this
//! adapter, retries and bodies use the same code as for HTTP upstreams.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::UpstreamStream;
use crate::codec::fastcgi::{HeadTranslator, RecordDecoder, write_stdin};
use crate::net::buffer::consume;

/// What PHP-FPM reports when it responds with "File not found."
const SCRIPT_UNKNOWN: &str = "Primary script unknown";

/// How long Roo reads on after the end of a response.
const FINISH_TIMEOUT: Duration = Duration::from_mins(5);

/// What will be written to an [`Exchange`].
#[derive(Clone, Copy)]
pub(crate) struct RequestShape {
    /// The records that start the request. Without a body, they also end it.
    pub(crate) record_bytes: usize,
    /// The body that follows them, without any framing.
    pub(crate) body_bytes: u64,
    pub(crate) is_head: bool,
}

/// Reads end only after `FCGI_END_REQUEST`. An invalid response is an error that wraps [`Malformed`](crate::codec::Malformed).
pub(crate) struct Exchange {
    pub(super) stream: UpstreamStream,
    unwritten: RequestShape,
    unsent: BytesMut,
    records: RecordDecoder,
    /// `None` once the response head is translated.
    translator: Option<HeadTranslator>,
    unread: BytesMut,
    route: Arc<str>,
}

impl Exchange {
    pub(crate) fn wrap(stream: UpstreamStream, request: RequestShape, route: Arc<str>) -> UpstreamStream {
        UpstreamStream::FastCgi(Box::new(Exchange {
            stream,
            unwritten: request,
            unsent: BytesMut::new(),
            records: RecordDecoder::default(),
            translator: Some(HeadTranslator::new(request.is_head)),
            unread: BytesMut::new(),
            route,
        }))
    }

    /// After a complete response, reads on until the script ends. PHP would abort it at its next write to a closed connection.
    #[inline(never)]
    pub(crate) fn finish(mut self: Box<Self>) {
        if !self.records.has_ended() {
            let rest = async move { tokio::io::copy(&mut self, &mut tokio::io::sink()).await };
            tokio::task::spawn_local(tokio::time::timeout(FINISH_TIMEOUT, rest));
        }
    }
}

impl AsyncRead for Exchange {
    #[inline(never)]
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), buffer.filled().len());
        while this.unread.is_empty() && !this.records.has_ended() && buffer.filled().len() == start {
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            let input = &mut buffer.filled_mut()[start..];
            if input.is_empty() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            let mut length = this.records.decode(input).map_err(io::Error::other)?;
            if let Some(translator) = &mut this.translator {
                let output = &input[..std::mem::take(&mut length)];
                if let Some(http) = translator.push(output, this.records.has_ended()).map_err(io::Error::other)? {
                    (this.unread, this.translator) = (http, None);
                }
            }
            buffer.set_filled(start + length);
        }
        let length = this.unread.len().min(buffer.remaining());
        buffer.put_slice(&this.unread[..length]);
        this.unread.advance(length);
        if this.unread.is_empty() {
            this.unread = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Exchange {
    #[inline(never)]
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(context))?;
        let Exchange { stream, unwritten, unsent, .. } = self.get_mut();
        let (records, body) = bytes.split_at(unwritten.record_bytes.min(bytes.len()));
        if body.is_empty() {
            let written = ready!(Pin::new(stream).poll_write(context, records))?;
            unwritten.record_bytes -= written;
            return Poll::Ready(Ok(written));
        }
        unwritten.record_bytes = 0;
        unwritten.body_bytes =
            unwritten.body_bytes.checked_sub(body.len() as u64).ok_or(io::ErrorKind::InvalidInput)?;
        unsent.extend_from_slice(records);
        write_stdin(unsent, body, unwritten.body_bytes == 0);
        Poll::Ready(Ok(bytes.len()))
    }

    #[inline(never)]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Exchange { stream, unsent, .. } = self.get_mut();
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(context, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => consume(unsent, written),
            }
        }
        *unsent = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    /// An empty record ends the request, so the socket stays open.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let stderr = String::from_utf8_lossy(self.records.stderr().trim_ascii());
        if stderr.ends_with(SCRIPT_UNKNOWN) {
            tracing::warn!(
                route = %self.route, ?stderr,
                "PHP-FPM cannot find the script: set fastcgi.root to its path for the directory, and let its user read it"
            );
        } else if !stderr.is_empty() {
            tracing::warn!(route = %self.route, ?stderr, "the FastCGI application wrote to stderr");
        }
    }
}
