//! The HTTP client of route checks and health checks. Each check has a connection of its own, and passes no policy.

mod headers;
mod http1;
mod http2;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;

use tokio::time::Instant;

pub(super) use self::headers::{CheckHeaders, exact_host};
use self::http1::Http1Response;
pub(super) use self::http2::Http2Response;
use super::fastcgi::Script;
use crate::codec::proxy_protocol::Ends;
use crate::router::Entry;
use crate::upstream::Upstream;
use crate::upstream::address::Address;
use crate::upstream::connection::{ConnectError, UpstreamStream};
use crate::upstream::pool::Key;
use crate::worker::Worker;

/// The most that is read of a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The message contains nothing that the upstream has sent, except numbers.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error("the request is not valid: {0}")]
    InvalidRequest(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the connection ended without a response")]
    Closed,
    #[error("the response is not HTTP/1")]
    InvalidResponse,
    /// The upstream has reset only this stream.
    #[error("HTTP/2 failed: {0}")]
    StreamReset(h2::Reason),
    #[error("HTTP/2 failed: {0}")]
    Http2(h2::Reason),
    #[error("the HTTP/2 connection failed")]
    Http2Connection,
}

pub(super) async fn connect(
    worker: &Rc<Worker>,
    upstream: &Upstream,
    address: Address,
    deadline: Instant,
) -> Result<UpstreamStream, ConnectError> {
    // A PROXY header, if the route sends one, names no client.
    let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
    let key = Key { address, profile: 0, apart: 0, client: 0 };
    let connection = super::connect::connect(worker, upstream, &Ends::new(local, local), key, deadline).await?;
    Ok(connection.stream)
}

pub(super) struct CheckRequest<'a> {
    pub(super) entry: &'a Entry,
    pub(super) upstream: &'a Upstream,
    pub(super) path: &'a str,
    pub(super) headers: CheckHeaders,
    /// Set for FastCGI.
    pub(super) script: Option<Script>,
}

impl CheckRequest<'_> {
    /// Sends a `GET`, and waits for the final status.
    pub(super) async fn get(&self, stream: UpstreamStream) -> Result<CheckResponse, CheckError> {
        if self.upstream.is_http2 {
            Ok(CheckResponse::Http2(Box::new(Http2Response::fetch(self, stream, None).await?)))
        } else {
            Ok(CheckResponse::Http1(Box::new(Http1Response::fetch(self, stream).await?)))
        }
    }
}

pub(super) enum CheckResponse {
    Http1(Box<Http1Response>),
    Http2(Box<Http2Response>),
}

/// What the headers of a response say about its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    /// The body has a length, or the headers are not complete yet.
    Finite,
    WithoutLength,
    EventStream,
}

impl CheckResponse {
    pub(super) fn status(&self) -> u16 {
        match self {
            CheckResponse::Http1(response) => response.status,
            CheckResponse::Http2(response) => response.status,
        }
    }

    pub(super) fn body_kind(&self) -> BodyKind {
        match self {
            CheckResponse::Http1(response) => response.body_kind,
            CheckResponse::Http2(response) => response.body_kind(),
        }
    }

    /// Passes if the response is complete, or longer than a check reads. Call it even if the status is all that matters:
    /// closing with unread data would reset the connection, which many servers log as an error.
    pub(super) async fn read_rest(&mut self) -> Result<(), CheckError> {
        match self {
            CheckResponse::Http1(response) => response.read_rest().await,
            CheckResponse::Http2(response) => response.read_body().await.map(drop),
        }
    }
}
