//! How entries and revisions appear in response headers.

use axum::body::Bytes;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use roo_kv::{Entry, Revision};

/// The store's revision that an answer shows, or that a write made.
pub(crate) const REVISION: HeaderName = HeaderName::from_static("x-roo-revision");
/// When the key was last written; the `ETag` says the same.
const MOD: HeaderName = HeaderName::from_static("x-roo-mod-revision");
const CREATE: HeaderName = HeaderName::from_static("x-roo-create-revision");
const VERSION: HeaderName = HeaderName::from_static("x-roo-version");
const LEASE: HeaderName = HeaderName::from_static("x-roo-lease");

/// The header of an answer that shows the store at a revision.
pub(crate) fn revision_header(revision: Revision) -> HeaderMap {
    // Unlike one that is collected, this has room for those that may follow.
    let mut headers = HeaderMap::new();
    headers.insert(REVISION, HeaderValue::from(revision.0));
    headers
}

/// The headers of an answer about a key that was last written at `written`.
pub(crate) fn written_headers(revision: Revision, written: Revision) -> HeaderMap {
    let mut headers = revision_header(revision);
    let written = HeaderValue::from(written.0);
    let tag = HeaderValue::from_maybe_shared(Bytes::from([b"\"", written.as_bytes(), b"\""].concat()));
    headers.insert(MOD, written);
    if let Ok(tag) = tag {
        headers.insert(ETAG, tag);
    }
    headers
}

/// The headers of an answer that shows an entry.
pub(crate) fn entry_headers(revision: Revision, entry: &Entry) -> HeaderMap {
    let mut headers = written_headers(revision, entry.mod_revision);
    headers.insert(CREATE, HeaderValue::from(entry.create_revision.0));
    headers.insert(VERSION, HeaderValue::from(entry.version));
    if let Some(lease) = entry.lease.and_then(|lease| HeaderValue::from_str(&lease.to_string()).ok()) {
        headers.insert(LEASE, lease);
    }
    headers
}
