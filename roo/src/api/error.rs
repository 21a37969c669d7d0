//! What a caller is told when a call does not succeed: JSON with `error`, `code`, `hint` and `request_id`.

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use crate::model::{self, ErrorDetails};
use crate::store::vault::ReadError;

/// The name of the header that carries the request's id.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

const NO_LEADER_HINT: &str = "`roo status` on this node shows what it waits for, and the fix";

const OUTCOME_UNKNOWN_HINT: &str =
    "read the value to find out; `roo status` shows which nodes are unreachable or behind";

/// An answer that is not a success.
#[derive(Debug, Clone)]
pub(crate) struct ApiError {
    status: StatusCode,
    /// For programs: lower case, words joined by dashes, never changes its meaning.
    pub(crate) code: &'static str,
    /// For people: what is wrong, with the value.
    message: String,
    /// For people: what to do.
    hint: Option<String>,
    /// For programs: more about this case, beside the fields that every error has.
    details: Box<ErrorDetails>,
    headers: Box<HeaderMap>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), hint: None, details: Box::default(), headers: Box::default() }
    }

    pub(crate) fn bad_request(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not-found", message)
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    /// The message and the hint as one line, for APIs with an error form of their own.
    pub(crate) fn text(&self) -> String {
        self.hint.as_ref().map_or_else(|| self.message.clone(), |hint| format!("{}; {hint}", self.message))
    }

    /// Adds fields to the body.
    pub(crate) fn details(self, details: ErrorDetails) -> Self {
        Self { details: Box::new(details), ..self }
    }

    /// Adds headers to the answer.
    pub(crate) fn headers(mut self, headers: HeaderMap) -> Self {
        self.headers.extend(headers);
        self
    }
}

impl From<roo_kv::Error> for ApiError {
    fn from(error: roo_kv::Error) -> Self {
        use roo_kv::{ChangeError, Error as E};
        let (status, code) = match &error {
            E::NotReady { .. } => (StatusCode::SERVICE_UNAVAILABLE, "store-not-ready"),
            E::NoLeader { .. } => (StatusCode::SERVICE_UNAVAILABLE, "no-leader"),
            E::Busy => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            E::ShuttingDown => (StatusCode::SERVICE_UNAVAILABLE, "stopping"),
            E::Failed { .. } => (StatusCode::SERVICE_UNAVAILABLE, "store-failed"),
            E::DiskFull => (StatusCode::INSUFFICIENT_STORAGE, "disk-full"),
            E::OutcomeUnknown => (StatusCode::GATEWAY_TIMEOUT, "outcome-unknown"),
            E::Conflict { .. } => (StatusCode::PRECONDITION_FAILED, "conflict"),
            E::TooLarge { .. } | E::TooManyOps { .. } | E::TooManyDeletes { .. } => {
                (StatusCode::PAYLOAD_TOO_LARGE, "too-large")
            }
            E::BadTtl { .. } => (StatusCode::BAD_REQUEST, "bad-ttl"),
            E::LeaseNotFound { .. } => (StatusCode::NOT_FOUND, "lease-not-found"),
            E::Membership(ChangeError::NotAMember { .. }) => (StatusCode::NOT_FOUND, "no-such-node"),
            E::Membership(ChangeError::StillUp { .. }) => (StatusCode::CONFLICT, "node-is-up"),
            E::Rescue(_) => (StatusCode::CONFLICT, "no-rescue"),
            E::Membership(_) => (StatusCode::CONFLICT, "unsafe-change"),
        };
        let hint = match error {
            E::NoLeader { .. } => Some(NO_LEADER_HINT.to_owned()),
            E::OutcomeUnknown => Some(OUTCOME_UNKNOWN_HINT.to_owned()),
            _ => None,
        };
        Self { hint, ..Self::new(status, code, error.to_string()) }
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Store(error) => error.into(),
            ReadError::Unreadable { .. } => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error.to_string()),
        }
    }
}

impl From<roo_kv::KeyError> for ApiError {
    fn from(error: roo_kv::KeyError) -> Self {
        Self::bad_request("bad-key", error.to_string())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// The fallback for paths that nobody serves.
pub(crate) async fn unknown_path(uri: Uri) -> ApiError {
    ApiError::not_found(format!("there is no {} here", uri.path()))
        .hint("the API's paths begin with /roo/v1/, for example /roo/v1/status")
}

/// The fallback for a served path with another method.
pub(crate) async fn wrong_method(method: Method, uri: Uri) -> ApiError {
    ApiError::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "wrong-method",
        format!("{} does not support the method {method}", uri.path()),
    )
}

/// The answer to whoever does not speak TLS where it is spoken.
pub(crate) async fn tls_needed() -> ApiError {
    ApiError::bad_request("tls-needed", "this API accepts only TLS connections")
        .hint("use https; for the CLI set --tls or ROO_API_TLS=true; for other clients `roo ca api` prints the root certificate")
        .headers(HeaderMap::from_iter([(CONNECTION, HeaderValue::from_static("close"))]))
}

/// Gives an answer the id of its request, and an error its body, which names that. `HEAD` is told only its length.
pub(crate) fn finish(response: &mut Response, is_head: bool) {
    let id = format!("{:016x}", fastrand::u64(..));
    if let Some(error) = response.extensions_mut().remove::<ApiError>() {
        let (code, request_id) = (error.code.to_owned(), id.clone());
        let body = model::Error { error: error.message, code, hint: error.hint, request_id, details: *error.details };
        let body = format!("{}\n", json!(body));
        let headers = response.headers_mut();
        headers.extend(*error.headers);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CONTENT_LENGTH, body.len().into());
        if error.status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if !is_head {
            *response.body_mut() = Body::from(body);
        }
    }
    if let Ok(id) = HeaderValue::try_from(id) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
}

impl From<roo_kv::SealError> for ApiError {
    fn from(error: roo_kv::SealError) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", format!("cannot encrypt the value: {error}"))
    }
}
