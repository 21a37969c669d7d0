//! The response for a file that was found.

use std::time::SystemTime;

use bytes::Bytes;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, ETAG, LAST_MODIFIED, VARY,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use super::body::Body;
use super::conditions::{self, Outcome};
use crate::pipeline::context::RequestContext;
use crate::pipeline::policies::compress::encoding::Encoding;

/// Caches revalidate each time. Without it they would guess a lifetime, and keep old pages after a publish.
pub(super) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");

/// Without `public`, which would let shared caches keep a response that needed a password.
const IMMUTABLE: HeaderValue = HeaderValue::from_static("max-age=31536000, immutable");

/// A file in one content coding.
pub(super) struct Representation {
    pub(super) body: Body,
    pub(super) length: u64,
    pub(super) tag: HeaderValue,
    /// In whole seconds, and as `Last-Modified`.
    pub(super) modified: Option<(SystemTime, HeaderValue)>,
    /// The modification time on disk in Unix seconds, also if it is not sent.
    pub(super) mtime: i64,
    pub(super) encoding: Option<Encoding>,
}

/// What the route's settings say about a file.
pub(super) struct Presentation {
    pub(super) media_type: HeaderValue,
    pub(super) varies_by_encoding: bool,
    pub(super) varies_by_accept: bool,
    pub(super) is_immutable: bool,
    pub(super) is_404_page: bool,
}

impl Representation {
    /// A large body goes to `context`. A 404 page has no validators, and ignores conditions and ranges.
    pub(super) fn respond(self, context: &mut RequestContext<'_>, presentation: Presentation) -> Response<Bytes> {
        let Presentation { media_type, varies_by_encoding, varies_by_accept, is_immutable, is_404_page } = presentation;
        let mut response = Response::new(Bytes::new());
        let headers = response.headers_mut();
        headers.reserve(8);
        match (varies_by_accept, varies_by_encoding) {
            (true, _) => drop(headers.insert(VARY, HeaderValue::from_static("Accept, Accept-Encoding"))),
            (false, true) => drop(headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"))),
            (false, false) => {}
        }

        let (status, range) = if is_404_page {
            (StatusCode::NOT_FOUND, Some(0..self.length))
        } else {
            self.add_validators(headers);
            match conditions::evaluate(context, &self) {
                Outcome::Whole => (StatusCode::OK, Some(0..self.length)),
                Outcome::NotModified => (StatusCode::NOT_MODIFIED, None),
                Outcome::Failed => (StatusCode::PRECONDITION_FAILED, None),
                Outcome::Part(range) => {
                    self.add_range(headers, &format!("{}-{}", range.start, range.end - 1));
                    (StatusCode::PARTIAL_CONTENT, Some(range))
                }
                Outcome::Unsatisfiable => {
                    self.add_range(headers, "*");
                    (StatusCode::RANGE_NOT_SATISFIABLE, None)
                }
            }
        };

        headers.insert(CACHE_CONTROL, if is_immutable && !status.is_client_error() { IMMUTABLE } else { NO_CACHE });
        if let Some(range) = range {
            headers.insert(CONTENT_TYPE, media_type);
            if let Some(encoding) = self.encoding {
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static(encoding.name()));
            }
            match self.body.small_part(&range) {
                Some(bytes) => *response.body_mut() = bytes,
                None => context.streamed_body = Some(Box::new(self.body.stream(range, context))),
            }
        }

        *response.status_mut() = status;
        response
    }

    fn add_validators(&self, headers: &mut HeaderMap) {
        headers.insert(ETAG, self.tag.clone());
        headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        if let Some((_, date)) = &self.modified {
            headers.insert(LAST_MODIFIED, date.clone());
        }
    }

    fn add_range(&self, headers: &mut HeaderMap, range: &str) {
        if let Ok(value) = format!("bytes {range}/{}", self.length).try_into() {
            headers.insert(CONTENT_RANGE, value);
        }
    }
}
