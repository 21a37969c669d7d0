//! One request on one upstream connection, until the head of its response.

use std::io;
use std::task::{Context, Poll};

use bytes::Buf;
use tokio::time::Instant;

use crate::codec::limits::HEAD_BYTES_MAX;
use crate::codec::limits::INTERIMS_PER_SECOND;
use crate::codec::{HeadEnd, Malformed, Response, may_be_response, repair_response};
use crate::forward::upload::{CONTINUE_TIMEOUT, Downstream, Upload, UploadFault};
use crate::message::failure::Failure;
use crate::net::buffer::{BUFFER_BYTES, Buffers};
use crate::net::deadline::Phase;
use crate::upstream::connection::Connection;

/// A request under way on a connection, until its response head is there.
pub(super) struct Attempt<'a> {
    pub(super) buffers: &'a Buffers,
    pub(super) connection: Box<Connection>,
    pub(super) upload: Upload,
    pub(super) end: HeadEnd,
    pub(super) interims: u32,
    /// The memory that they would take if the client read none of them.
    pub(super) interim_bytes: u32,
    /// The client has sent `Expect: 100-continue`, and holds its body back until it gets that status.
    pub(super) client_expects_continue: bool,
    /// Whether Roo sends `100 Continue` itself if the upstream does not.
    pub(super) may_continue: bool,
    pub(super) began: Instant,
    /// When the client last made the upstream wait for its body.
    pub(super) resumed: Option<Instant>,
    pub(super) is_reused: bool,
}

/// Why an attempt ended without a response head.
pub(super) enum AttemptError {
    Client(Failure),
    Gone,
    Late,
    Malformed(Malformed),
    Closed,
    /// The upstream's machine stopped acknowledging packets.
    Unreachable,
}

/// A body of this size fits into the receive window of an upstream that does not read. A larger one may not, and
/// `TCP_USER_TIMEOUT` also ends a connection whose window stays closed.
const PROBED_BODY_BYTES_MAX: usize = 4 * 1024;

/// Interim responses queue up for a client that does not read. Beyond this size they are not passed on.
const INTERIM_BYTES_MAX: u32 = 2 << 20;

/// What a queued interim response takes in addition to its headers.
const INTERIM_OVERHEAD_BYTES: usize = 256;

const HEAD_TOO_LARGE: Malformed = Malformed("the response headers are larger than 128 KiB");

impl Attempt<'_> {
    /// Sends and reads until the final head is complete: its length.
    #[inline(always)]
    pub(super) fn poll<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        client: &mut D,
    ) -> Poll<Result<usize, AttemptError>> {
        if self.upload.waits_for_client {
            self.resumed = Some(Instant::now());
        }
        match self.upload.poll(context, client, &mut self.connection.stream) {
            Poll::Ready(Err(UploadFault::Client(failure))) => return Poll::Ready(Err(AttemptError::Client(failure))),
            // It may have answered before it closed.
            Poll::Ready(Err(UploadFault::Upstream)) => self.upload.refuse(),
            // A request that only waits for its response holds no buffer.
            Poll::Ready(Ok(())) if self.upload.is_complete() => self.upload.release_buffer(self.buffers),
            Poll::Ready(Ok(())) | Poll::Pending => {}
        }

        if self.client_expects_continue
            && self.may_continue
            && !self.upload.begun
            && self.connection.activity.response_timeout() > CONTINUE_TIMEOUT
            && self.upload.poll_continue(context, client).is_ready()
        {
            self.client_expects_continue = false;
        }
        let client_may_send = !self.client_expects_continue || self.interims > 0 || self.upload.begun;
        self.connection
            .activity
            .set_waits_for_client(self.upload.waits_for_client && client_may_send && !self.upload.is_over());

        loop {
            let head = if self.connection.input.is_empty() { Ok(None) } else { self.head(client) };
            match head {
                Ok(Some(length)) => return Poll::Ready(Ok(length)),
                Ok(None) => {}
                Err(malformed) => return Poll::Ready(Err(AttemptError::Malformed(malformed))),
            }
            match self.connection.poll_read(self.buffers, context, BUFFER_BYTES / 4) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(AttemptError::Closed)),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(classify_io_error(&error))),
                Poll::Ready(Ok(_)) => {}
                Poll::Pending => break,
            }
        }

        if self.connection.activity.poll_expired(context).is_ready() {
            return Poll::Ready(Err(AttemptError::Late));
        }
        if self.connection.activity.is_response_slow() && self.upload.has_sent_at_most(PROBED_BODY_BYTES_MAX) {
            self.connection.start_probing();
        }
        client.set_request_sent(self.upload.is_over());
        client.poll_gone(context).map(|()| Err(AttemptError::Gone))
    }

    /// The length of the final head, if it is complete. Interim ones are passed on.
    #[inline(always)]
    fn head<D: Downstream>(&mut self, client: &mut D) -> Result<Option<usize>, Malformed> {
        while let Some(length) = self.end.find_response(&self.connection.input) {
            if length > HEAD_BYTES_MAX {
                return Err(HEAD_TOO_LARGE);
            }
            if !seems_interim(&self.connection.input) {
                return Ok(Some(length));
            }
            if let Some(length) = self.pass_interim(length, client)? {
                return Ok(Some(length));
            }
        }
        match &self.connection.input[..] {
            [] => Ok(None),
            input if input.len() > HEAD_BYTES_MAX => Err(HEAD_TOO_LARGE),
            input if !may_be_response(input) => Err(Malformed("the response does not start with HTTP/1.0 or HTTP/1.1")),
            _ => Ok(None),
        }
    }

    /// Passes on the head at the front of the input if it is an interim one. Otherwise returns its length.
    #[cold]
    fn pass_interim<D: Downstream>(&mut self, mut length: usize, client: &mut D) -> Result<Option<usize>, Malformed> {
        let input = &mut self.connection.input;
        if Response::parse(&input[..length]).is_err() {
            length = repair_response(input)?;
            self.connection.is_irregular = true;
        }
        let response = Response::parse(&input[..length])?;
        if !response.is_interim() {
            return Ok(Some(length));
        }

        self.client_expects_continue &= response.status != 100;
        let is_repeated_continue = response.status == 100 && self.upload.has_sent_continue();
        if !is_repeated_continue && self.interim_bytes < INTERIM_BYTES_MAX {
            self.interim_bytes += (length + INTERIM_OVERHEAD_BYTES) as u32;
            client.interim(&response);
        }
        input.advance(length);
        self.end = HeadEnd::default();

        self.interims = self.interims.saturating_add(1);
        let seconds = self.began.elapsed().as_secs() + 1;
        if u64::from(self.interims) > seconds * INTERIMS_PER_SECOND as u64 {
            return Err(Malformed("there are too many interim responses per second"));
        }

        // The upstream is working on the request, so the response timeout starts again.
        self.connection.activity.enter(Phase::Response);
        Ok(None)
    }
}

/// Whether a status line may be of an interim response: its status starts with 1, or is not in its usual place.
fn seems_interim(input: &[u8]) -> bool {
    !matches!(input.get(9), Some(b'2'..=b'9'))
}

#[cold]
fn classify_io_error(error: &io::Error) -> AttemptError {
    match error.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            AttemptError::Unreachable
        }
        _ => error
            .get_ref()
            .and_then(|cause| cause.downcast_ref())
            .copied()
            .map_or(AttemptError::Closed, AttemptError::Malformed),
    }
}
