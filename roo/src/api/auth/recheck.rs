//! A caller keeps its rights only as long as a new request would get them. Sockets, streams and uploads check again.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes};
use hyper::body::{Frame, SizeHint};

use crate::api::{Api, ApiError, Rights};
use crate::opaque::Opaque;

/// How often an idle connection checks its caller.
const INTERVAL: Duration = Duration::from_secs(1);

impl Api {
    /// # Errors
    /// The token was revoked or has expired, the session has ended, or the caller has neither and the API was locked.
    pub(crate) fn recheck(&self, rights: &Rights) -> Result<(), ApiError> {
        match (&rights.session, &rights.token) {
            (Some(session), _) => session.rights(self)?.map(drop).ok_or_else(ApiError::token_needed),
            (None, Some(token)) => self.policy.rights_of(token.as_str()).map(drop).ok_or_else(ApiError::wrong_token),
            (None, None) if self.lock.is_locked() => Err(ApiError::locked(&self.lock)),
            (None, None) => Ok(()),
        }
    }

    /// Completes when [`recheck`](Self::recheck) fails.
    pub(crate) async fn revoked(&self, rights: &Rights) -> ApiError {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Err(refusal) = self.recheck(rights) {
                return refusal;
            }
        }
    }
}

/// A request or response body that fails once its caller has lost its rights.
pub(super) struct Rechecked {
    body: Body,
    api: Opaque<Api>,
    rights: Rights,
}

impl Rechecked {
    pub(super) fn wrap(body: Body, api: &Opaque<Api>, rights: &Rights) -> Body {
        Body::new(Self { body, api: api.clone(), rights: rights.clone() })
    }
}

impl hyper::body::Body for Rechecked {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        // The last frame was checked.
        if self.body.is_end_stream() {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(match self.api.recheck(&self.rights) {
            Ok(()) => frame,
            Err(_) => Some(Err(axum::Error::new(io::Error::from(io::ErrorKind::PermissionDenied)))),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
