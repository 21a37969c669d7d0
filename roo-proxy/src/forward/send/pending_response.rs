//! The result of sending a request: a response head, or the reason that there is none.

use std::time::Duration;

use tokio::time::Instant;

use crate::codec::{Decoder, Framing, Malformed, Response, repair_response};
use crate::forward::pick::Picked;
use crate::forward::report;
use crate::forward::upload::Upload;
use crate::message::failure::Failure;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::router::Entry;
use crate::upstream::address::Address;
use crate::upstream::connection::Connection;
use crate::upstream::instance::Cause;
use crate::worker::Worker;

/// An upstream's response whose head is at the front of the connection's input, with the unsent part of the request.
pub(crate) struct PendingResponse {
    pub(crate) connection: Box<Connection>,
    pub(crate) upload: Upload,
    /// The length of the head.
    pub(crate) head: usize,
    /// Which of the route's destinations has responded.
    pub(crate) place: usize,
    /// When the head arrived.
    pub(crate) answered: Instant,
}

/// The parsed head of a final (not 1xx) response.
pub(crate) struct FinalHead<'a> {
    pub(crate) response: Response<'a>,
    pub(crate) framing: Framing,
    /// Whether the upstream would take another request behind the body.
    pub(crate) reusable: bool,
}

impl PendingResponse {
    /// The address of the instance that has responded.
    #[inline(always)]
    pub(crate) fn instance(&self) -> Option<&Address> {
        self.connection.in_flight.as_ref().map(|request| &request.0.address)
    }

    /// Counts the request as in flight until the connection is released.
    #[inline(always)]
    pub(super) fn served_by(mut self, picked: Picked) -> PendingResponse {
        self.connection.in_flight = Some(picked.in_flight);
        self
    }

    /// Whether an instance of the route's standby has sent it.
    pub(crate) fn is_from_standby(&self) -> bool {
        self.connection.in_flight.as_ref().is_some_and(|request| request.0.upstream.is_standby())
    }

    /// The length of the response body, if all of it arrived with the head and the request has been sent.
    pub(crate) fn complete_body_bytes(&self, framing: Framing) -> Option<usize> {
        let bytes = match framing {
            Framing::None => 0,
            Framing::Length(length) => usize::try_from(length).ok()?,
            Framing::Chunked | Framing::UntilClose => return None,
        };
        (self.upload.is_over() && bytes <= (self.connection.input.len() - self.head).min(BUFFER_BYTES / 2))
            .then_some(bytes)
    }

    /// Whether an HTTP/2 upstream has ended its stream with the head.
    #[inline(always)]
    pub(crate) fn ends_with_head(&mut self) -> bool {
        self.connection.input.len() == self.head && self.connection.http2().is_some_and(|exchange| exchange.is_at_end())
    }

    /// Drops a response that a policy replaces. The connection is reused only if the whole body has already arrived.
    #[cold]
    pub(crate) fn discard(mut self, worker: &Worker, framing: Framing, reusable: bool) {
        if let Some(bytes) = self.complete_body_bytes(framing) {
            consume(&mut self.connection.input, self.head + bytes);
            worker.release(self.connection, reusable && self.upload.is_complete());
        }
    }

    /// The head of the response, which was to `HEAD` or not.
    ///
    /// # Errors
    ///
    /// If it is not valid, its body has no one end, or it is one that another should follow. Then try
    /// [`PendingResponse::repair`].
    #[inline(always)]
    pub(crate) fn read(&self, to_head: bool) -> Result<FinalHead<'_>, Malformed> {
        let response = Response::parse(&self.connection.input[..self.head])?;
        if response.is_interim() {
            return Err(Malformed("the final response has a 1xx status"));
        }
        let (fields, is_http10) = (&response.fields, response.is_http10);
        let framing = Framing::of_response(fields, is_http10, response.status, to_head)?;
        if framing == Framing::Chunked {
            // While the client can still get an error instead of a truncated body.
            Decoder::check_first_chunk(&self.connection.input[self.head..])?;
        }
        let reusable = fields.keeps(is_http10) && framing != Framing::UntilClose;
        self.connection.kept_for.set(fields.kept_for().map(|seconds| Duration::from_secs(seconds.into())));
        Ok(FinalHead { response, framing, reusable })
    }

    /// As [`PendingResponse::read`], after [`PendingResponse::repair`].
    #[cold]
    pub(crate) fn read_again(&self, to_head: bool) -> Result<FinalHead<'_>, Failure> {
        self.read(to_head).map_err(Failure::of_response)
    }

    /// As [`PendingResponse::repair`]. A head that stays invalid counts against the instance.
    #[cold]
    pub(crate) fn repair_or_report(&mut self, entry: &Entry, to_head: bool) -> Result<(), Failure> {
        let repaired = self.repair().and_then(|()| self.read_again(to_head).map(|_| ()));
        repaired.inspect_err(|failure| report::body_failed(entry, &mut self.connection, Cause::Unanswered(*failure)))
    }

    /// Rewrites a head that [`PendingResponse::read`] refuses, so that it can be read again. The connection will not be reused.
    ///
    /// # Errors
    ///
    /// If it has more than one meaning.
    #[cold]
    pub(crate) fn repair(&mut self) -> Result<(), Failure> {
        self.connection.is_irregular = true;
        self.head = repair_response(&mut self.connection.input).map_err(Failure::of_response)?;
        Ok(())
    }
}

/// Why sending a request produced no response head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendError {
    /// The client gets an error response.
    Failed(Failure),
    /// The client has disconnected.
    Gone,
    /// A policy responds instead of the upstream.
    Intercepted,
    /// The request's route changed while it waited. It must pass the policies of the new one.
    Rerouted,
}

impl SendError {
    /// Reports a failure of the route's destination at `place`, if that is to blame.
    pub(crate) fn report(self, worker: &Worker, entry: &Entry, place: usize) {
        if let SendError::Failed(failure) = self
            && let Some(upstream) = entry.destination(place)
        {
            worker.report_failure(entry, &upstream.url, failure);
        }
    }
}

impl From<Failure> for SendError {
    fn from(failure: Failure) -> SendError {
        SendError::Failed(failure)
    }
}
