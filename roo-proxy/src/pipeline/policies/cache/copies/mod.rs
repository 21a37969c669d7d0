//! Keeps the output of `compress`, so that the same body is compressed once.
//!
//! A hit of the response cache gets the copy of its stored body. Any other 200 with a length and an `ETag` or a
//! `Last-Modified`, from an upstream or a file, may be a *repeated* body. Its second appearance on a route is recorded, and
//! later ones get the copy if their bytes are the same ([`Comparison`]). So headers only find a copy, and cannot make it stale.
//!
//! | module | job |
//! |---|---|
//! | [`repeated`] | which bodies may get a copy, and which may leave one |
//! | [`recording`] | keeps what a compressor writes |
//! | [`recompress`] | compresses a copy that is used often again, at a high level |

mod recompress;
mod recording;
mod repeated;

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::Response;

use self::recording::Recording;
pub(in crate::pipeline) use self::repeated::{Repeated, Source};
use super::reply::set_body;
use crate::pipeline::body::{BodyTransform, Transform};
use crate::pipeline::context::RequestContext;
use crate::pipeline::policies::Encoding;
use crate::worker::Worker;
use crate::worker::cache::{BodyKey, CompressedCopy, CopyKey};

/// After a body has arrived too slowly to be compared, so many responses stream without waiting for their end.
const SKIPS_AFTER_SLOW_BODY: u32 = 32;

/// For a reply with the whole body of a stored response. Puts the compressed body into `response`, or else returns the
/// transform that computes it.
pub(in crate::pipeline) fn for_cached(
    context: &mut RequestContext<'_>,
    body_id: u64,
    response: &mut Response<Bytes>,
    compressor: Box<dyn BodyTransform>,
) -> Option<Transform> {
    let Some(encoding) = compressor.encoding() else { return Some(compressor.into()) };
    let worker = context.client.worker.clone();
    let key = CopyKey { body: BodyKey::Cached(body_id), coding: encoding.name() };
    if let Some(copy) = worker.shared.cache.copy(key) {
        recompress::count_use(&worker.shared, key, encoding, &copy);
        set_body(context, response, copy.body.clone());
        return None;
    }

    let bytes_max = usize::try_from(*context.entry.route.settings().cache.on()?.max_body).unwrap_or(usize::MAX);
    Some(Recording::of_cached(compressor, worker, key, bytes_max).into())
}

/// Adds the comparison with an earlier body to `compressor`, or the recording of this one, if either is due.
pub(in crate::pipeline) fn for_repeated(
    context: &RequestContext<'_>,
    body: Option<Repeated>,
    compressor: Box<dyn BodyTransform>,
) -> Transform {
    let (Some(body), Some(encoding)) = (body, compressor.encoding()) else { return compressor.into() };
    let worker = &context.client.worker;
    let cache = &worker.shared.cache;
    let key = CopyKey { body: BodyKey::Repeated(body.fingerprint), coding: encoding.name() };

    match cache.copy(key) {
        Some(copy) if copy.skips_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() => {
            compressor.into()
        }
        Some(copy) => {
            let comparison = Comparison { worker: worker.clone(), key, encoding, copy, matched: 0 };
            Transform { transform: compressor, comparison: Some(Box::new(comparison)) }
        }
        None if body.may_be_kept && cache.note_appearance(body.fingerprint) => {
            Recording::of_repeated(compressor, worker.clone(), key, body.length).into()
        }
        None => compressor.into(),
    }
}

/// Compares a body, piece by piece, with the original of a copy. The pieces need no buffer: if a later one differs, the
/// original has the same bytes for the compressor.
pub(in crate::pipeline) struct Comparison {
    worker: Rc<Worker>,
    key: CopyKey,
    encoding: Encoding,
    copy: Arc<CompressedCopy>,
    matched: usize,
}

impl Comparison {
    /// Comparing takes at most this fraction of the time that compressing does.
    pub(in crate::pipeline) const COST_DIVISOR: usize = 16;

    pub(in crate::pipeline) fn length(&self) -> usize {
        self.copy.original.len()
    }

    /// Takes the next piece if it is the same. Otherwise the copy is outdated, and is dropped.
    pub(in crate::pipeline) fn accepts(&mut self, piece: &[u8]) -> bool {
        let is_same = self.copy.original[self.matched..].starts_with(piece);
        if is_same {
            self.matched += piece.len();
        } else {
            self.worker.shared.cache.remove_copy(self.key);
        }
        is_same
    }

    /// The rest of the body takes too long.
    pub(in crate::pipeline) fn note_slow_body(&self) {
        self.copy.skips_left.store(SKIPS_AFTER_SLOW_BODY, Relaxed);
    }

    /// The pieces that were accepted.
    pub(in crate::pipeline) fn matched(&self) -> Bytes {
        self.copy.original.slice(..self.matched)
    }

    /// At the end of the body: the compressed copy, if all of its original has arrived.
    pub(in crate::pipeline) fn finish(&self) -> Option<Bytes> {
        if self.matched < self.length() {
            return None;
        }
        recompress::count_use(&self.worker.shared, self.key, self.encoding, &self.copy);
        Some(self.copy.body.clone())
    }
}
