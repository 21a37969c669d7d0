//! The buffer step: reads a request body before an instance is picked, so that a slow client holds no upstream worker,
//! and the upstream gets a `Content-Length`.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use http::{HeaderMap, StatusCode};
use tokio::time::{Instant, sleep_until};

use super::{BodyRules, Downstream, More, Outgoing, Unanswered};
use crate::codec::{Decoder, Encoder, Framing, Step};
use crate::fields::keys;
use crate::message::failure::{Failure, Refusal};
use crate::message::streaming;
use crate::net::budget::Stall;
use crate::net::buffer::{BUFFER_BYTES, Buffers};
use crate::net::spool::{Full, MEMORY_BYTES_MAX, Spool};
use crate::route::buffering::Buffering;
use crate::router::Entry;
use crate::worker::Worker;

pub(crate) const TOO_LARGE: Refusal = Refusal {
    status: StatusCode::PAYLOAD_TOO_LARGE,
    reason: "body-too-large",
    message: "the request body is too large",
};

pub(super) const BUFFER_FULL: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "buffer-full",
    message: "there is no space to buffer the request body",
};

/// By default, a body that states its length is read first up to this size, unless it is a form.
const SMALL_BYTES_MAX: u64 = MEMORY_BYTES_MAX as u64;

/// The same for a form, and for a body without a length.
const UPLOAD_BYTES_MAX: u64 = 32 << 20;

/// After this pause a body of unknown length is streamed: its client may be waiting for the response.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// After this time it is streamed even without a pause, unless it has one of the [`DOCUMENT_TYPES`].
const DELAY_MAX: Duration = Duration::from_secs(2);
const DOCUMENT_TYPES: &[&str] =
    &["application/json", "application/xml", "text/xml", "application/pdf", "application/zip", "image/"];

/// These only begin like a document type.
const SEQUENCE_TYPES: &[&str] = &["application/jsonl", "application/json-seq"];

/// A form is never a duplex stream, so it may pause.
const FORM_TYPES: &[&str] = &["application/x-www-form-urlencoded", "multipart/form-data"];

/// How much of a request body is read first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// Up to [`UPLOAD_BYTES_MAX`], as far as there is space. The rest is streamed.
    Small,
    /// All of it. A body above this size is refused.
    Whole(u64),
}

/// `None` if the body is streamed. `arrived` is how much of it can be read without waiting.
pub(crate) fn plan(outgoing: &Outgoing<'_>, entry: &Entry, arrived: usize) -> Option<Plan> {
    if entry.route.is_fastcgi() {
        return fastcgi_plan(outgoing.request.framing, entry, arrived);
    }
    let fields = &outgoing.request.fields;
    let announces_trailers = || fields.iter().any(|field| field.name.eq_ignore_ascii_case(b"trailer"));
    let bytes_max = || if streaming::has_type(fields, FORM_TYPES) { UPLOAD_BYTES_MAX } else { SMALL_BYTES_MAX };
    let plan = match (entry.route.request_buffering(), outgoing.request.framing) {
        (Buffering::Off, _) => return None,
        (Buffering::Small, Framing::Length(length)) if length <= arrived as u64 || length > bytes_max() => {
            return None;
        }
        (Buffering::Small, _) if announces_trailers() => return None,
        (Buffering::Small, _) if outgoing.expects() && entry.route.get(keys::AWAIT_CONTINUE) => return None,
        (Buffering::Small, _) => Plan::Small,
        (Buffering::UpTo(bytes), _) => Plan::Whole(bytes),
    };
    let is_streamed = outgoing.upgrade.is_some()
        || streaming::is_stream(fields)
        || entry.upstreams.list.iter().all(|upstream| upstream.is_http2);
    (!is_streamed).then_some(plan)
}

/// FastCGI needs the length before the body, so only a body that states it can be streamed.
fn fastcgi_plan(framing: Framing, entry: &Entry, arrived: usize) -> Option<Plan> {
    let bytes_max = entry.route.request_buffer_max();
    match (entry.route.request_buffering(), framing) {
        (Buffering::Off, Framing::Length(_)) => None,
        (_, Framing::Length(length)) if length <= bytes_max.min(arrived as u64) => None,
        _ => Some(Plan::Whole(bytes_max)),
    }
}

/// The part of a request body that was read ahead. The client's [`Downstream`] replays it before it reads on.
pub(crate) struct BufferedBody {
    spool: Spool,
    /// How the upstream gets the body.
    pub(crate) framing: Framing,
    is_complete: bool,
    trailers: Option<HeaderMap>,
}

impl BufferedBody {
    /// Applies the rules of a route that has replaced the one that it was read for.
    pub(crate) fn filter_trailers(&mut self, rules: &BodyRules) {
        self.trailers.iter_mut().for_each(|trailers| rules.filter_trailers(trailers));
    }

    /// Whether the rest of the body must come from the client.
    pub(crate) fn is_exhausted(&self) -> bool {
        !self.is_complete && self.spool.is_empty()
    }

    /// As [`Downstream::poll_body`].
    pub(crate) fn poll_body(&mut self, context: &mut Context<'_>, out: &mut BytesMut) -> Poll<Result<More, Failure>> {
        let encoder = Encoder::new(self.framing);
        encoder.content(out, &ready!(self.spool.poll_pop(context)).map_err(|_| Failure::Policy(&BUFFER_FULL))?);
        if self.is_complete && self.spool.is_empty() {
            encoder.end(out, self.trailers.as_ref());
            return Poll::Ready(Ok(More::No));
        }
        Poll::Ready(Ok(More::Yes))
    }
}

/// Reads the body as far as the plan says.
///
/// # Errors
///
/// If the body is invalid, late or too large, there is no space for it, or the client has disconnected.
pub(crate) async fn read<D: Downstream>(
    worker: &Worker,
    outgoing: &Outgoing<'_>,
    entry: &Entry,
    plan: Plan,
    client: &mut D,
) -> Result<Box<BufferedBody>, Unanswered> {
    let framing = outgoing.request.framing;
    if matches!((plan, framing), (Plan::Whole(max), Framing::Length(length)) if length > max) {
        return Err(Failure::Policy(&TOO_LARGE).into());
    }
    if outgoing.expects() {
        client.send_continue();
    }
    let may_be_duplex = plan == Plan::Small
        && framing == Framing::Chunked
        && !streaming::has_type(&outgoing.request.fields, FORM_TYPES);
    let body_timeout = entry.route.body_timeout.unwrap_or(worker.shared.config.timeouts.body);
    let pause_max = if may_be_duplex { PAUSE_MAX } else { body_timeout };
    let began = Instant::now();
    let has_type = |types| streaming::has_type(&outgoing.request.fields, types);
    let is_urgent = may_be_duplex && (!has_type(DOCUMENT_TYPES) || has_type(SEQUENCE_TYPES));
    let spool = Spool::new(worker.shared.spools.clone());
    let mut reader = Reader { plan, framing, decoder: Decoder::new(framing), spool, is_complete: false };
    let (mut timer, mut stall, mut progress) = (pin!(sleep_until(began + pause_max)), Stall::default(), 0);
    poll_fn(|context| -> Poll<Result<(), Unanswered>> {
        if reader.poll(context, &worker.buffers, client)?.is_ready() {
            return Poll::Ready(Ok(()));
        }
        if client.poll_gone(context).is_ready() {
            return Poll::Ready(Err(Unanswered::Gone));
        }
        if reader.decoder.content() > progress {
            progress = reader.decoder.content();
            let deadline = Instant::now() + pause_max;
            timer.as_mut().reset(if is_urgent { deadline.min(began + DELAY_MAX) } else { deadline });
        }
        if stall.poll_evicted(context, progress, BUFFER_BYTES + reader.spool.memory_bytes()).is_ready() {
            return Poll::Ready(Err(Failure::Policy(&BUFFER_FULL).into()));
        }
        ready!(timer.as_mut().poll(context));
        Poll::Ready(if may_be_duplex { Ok(()) } else { Err(Failure::RequestTimeout.into()) })
    })
    .await?;
    Ok(Box::new(reader.finish()))
}

struct Reader {
    plan: Plan,
    framing: Framing,
    /// Removes the framing that [`Downstream::poll_body`] adds.
    decoder: Decoder,
    spool: Spool,
    is_complete: bool,
}

impl Reader {
    /// Ready once the body is complete, or its rest is to be streamed.
    fn poll<D: Downstream>(
        &mut self,
        context: &mut Context<'_>,
        buffers: &Buffers,
        client: &mut D,
    ) -> Poll<Result<(), Failure>> {
        loop {
            match self.plan {
                Plan::Whole(max) if self.decoder.content() > max => {
                    return Poll::Ready(Err(Failure::Policy(&TOO_LARGE)));
                }
                Plan::Small if self.decoder.content() > UPLOAD_BYTES_MAX => return Poll::Ready(Ok(())),
                _ if self.is_complete => return Poll::Ready(Ok(())),
                _ => {}
            }
            match (ready!(self.spool.poll_ready(context, 0)), self.plan, self.framing) {
                (Ok(()), ..) => {}
                (Err(_), Plan::Small, _) | (Err(Full::Disk), _, Framing::Length(_)) => return Poll::Ready(Ok(())),
                // An application that needs a length would take a chunked body for an empty one.
                (Err(_), ..) => return Poll::Ready(Err(Failure::Policy(&BUFFER_FULL))),
            }
            let mut framed = buffers.take();
            let more = client.poll_body(context, &mut framed)?;
            while let Step::Content(bytes) = self.decoder.step(&mut framed)? {
                self.spool.push(&framed[..bytes]);
                framed.advance(bytes);
                self.decoder.took(bytes);
            }
            buffers.give(framed);
            self.is_complete = ready!(more) == More::No;
        }
    }

    fn finish(mut self) -> BufferedBody {
        let trailers = self.decoder.take_trailers().filter(|_| self.plan == Plan::Small);
        let framing = match self.decoder.content() {
            _ if !self.is_complete || trailers.is_some() => self.framing,
            0 => Framing::None,
            length => Framing::Length(length),
        };
        BufferedBody { spool: self.spool, framing, is_complete: self.is_complete, trailers }
    }
}
