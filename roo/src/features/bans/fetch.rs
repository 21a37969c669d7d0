//! A `GET` of a URL that the operator has configured.

use std::time::Duration;

use bytes::Bytes;
use http::header::LOCATION;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use roo_util::outgoing::retry_after;
use url::{Position, Url};

use crate::http_client::outgoing::UrlClient;
use crate::input::quote;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Why an update from a URL failed.
pub(super) struct UpdateError {
    pub(super) message: String,
    /// Of the response, if that is at fault.
    pub(super) status: Option<StatusCode>,
    pub(super) retry_after: Duration,
}

impl UpdateError {
    /// The body of a 200 response is not usable.
    pub(super) fn invalid(message: String) -> Self {
        Self { status: Some(StatusCode::OK), ..message.into() }
    }
}

impl From<String> for UpdateError {
    fn from(message: String) -> Self {
        Self { message, status: None, retry_after: Duration::ZERO }
    }
}

/// The body of a 200 response. A redirect is an error, since it could lead to an internal address.
pub(super) async fn get(url: &Url, headers: HeaderMap, bytes_max: usize) -> Result<Bytes, UpdateError> {
    let result = tokio::time::timeout(TIMEOUT, exchange(url, headers, bytes_max)).await;
    result.map_err(|_| format!("no complete response within {} s", TIMEOUT.as_secs()))?
}

/// The URL without its query, which may hold a key.
pub(super) fn shown(url: &Url) -> &str {
    &url[..Position::AfterPath]
}

async fn exchange(url: &Url, headers: HeaderMap, bytes_max: usize) -> Result<Bytes, UpdateError> {
    let client = UrlClient::new(url, None)?;
    let mut request = client.request(Method::GET).body(Full::default()).map_err(|error| error.to_string())?;
    request.headers_mut().extend(headers);
    let (head, body) = client.send(request).await.map_err(|error| error.to_string())?.into_parts();
    if head.status != StatusCode::OK {
        let location = head.headers.get(LOCATION).and_then(|value| value.to_str().ok()?.split('?').next());
        let fix = location.map(|location| format!("; configure {} instead", quote(location))).unwrap_or_default();
        let message = format!("the response is {}{fix}", head.status);
        return Err(UpdateError { message, status: Some(head.status), retry_after: retry_after(&head.headers) });
    }
    match Limited::new(body, bytes_max).collect().await {
        Err(error) if error.is::<LengthLimitError>() => {
            Err(UpdateError::invalid(format!("the response exceeds {} MiB", bytes_max >> 20)))
        }
        body => Ok(body.map_err(|error| error.to_string())?.to_bytes()),
    }
}
