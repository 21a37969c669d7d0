//! What a policy can read and change of a response.

use http::header::VARY;
use http::{HeaderName, HeaderValue};

use super::body::BodyTransform;
use crate::codec::{Fields, items};
use crate::message::header_edits::HeaderEdits;
use crate::upstream::instance::Instance;

const VARIES_MAX: usize = 4;

/// A final response before it is sent.
pub(super) struct ResponseHead<'a> {
    /// 101 for an upgrade, also if the client uses HTTP/2.
    pub(super) status: u16,
    /// The headers without `headers`.
    pub(super) original: &'a Fields<'a>,
    /// The instance that responded; `None` for a local reply.
    pub(super) instance: Option<&'a Instance>,
    /// The size of the body of a local reply, which has no `Content-Length` yet.
    pub(super) local_body_bytes: Option<u64>,
    pub(super) headers: HeaderEdits,
    /// Replaces the body and drops the original `Content-Length`. For a response without a body, such as a 304 or one to
    /// `HEAD`, it only drops the length.
    pub(super) transform: Option<Box<dyn BodyTransform>>,
    /// See [`ResponseHead::vary`].
    varies: [Option<&'static str>; VARIES_MAX],
}

impl<'a> ResponseHead<'a> {
    pub(super) fn new(status: u16, original: &'a Fields<'a>, instance: Option<&'a Instance>) -> ResponseHead<'a> {
        ResponseHead {
            status,
            original,
            instance,
            local_body_bytes: None,
            headers: HeaderEdits::default(),
            transform: None,
            varies: [None; VARIES_MAX],
        }
    }

    /// The values of a response header, with the edits of earlier policies.
    pub(super) fn header<'b>(&'b self, name: &'b HeaderName) -> impl Iterator<Item = &'b [u8]> {
        self.headers.values(self.original, name)
    }

    /// Adds a request header to `Vary` after all policies have run, so that no header edit undoes it.
    pub(super) fn vary(&mut self, name: &'static str) {
        match self.varies.iter_mut().find(|slot| slot.is_none()) {
            Some(slot) => *slot = Some(name),
            None => self.add_to_vary(name),
        }
    }

    /// The results of the response phase.
    pub(super) fn finish(mut self) -> (HeaderEdits, Option<Box<dyn BodyTransform>>) {
        // The slots fill from the first one on.
        for name in self.varies.into_iter().map_while(|slot| slot) {
            self.add_to_vary(name);
        }
        (self.headers, self.transform)
    }

    fn add_to_vary(&mut self, name: &'static str) {
        if !self.header(&VARY).flat_map(items).any(|item| item == b"*" || item.eq_ignore_ascii_case(name.as_bytes())) {
            self.headers.append(VARY, HeaderValue::from_static(name));
        }
    }
}
