//! A `GET` of a URL that the operator has configured.

use std::time::Duration;

use bytes::Bytes;
use http::header::LOCATION;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use url::{Position, Url};

use crate::http_client::BoxError;
use crate::http_client::outgoing::UrlClient;
use crate::input::quote;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The body of a 200 response. A redirect is an error, since it could lead to an internal address.
pub(super) async fn get(url: &Url, headers: HeaderMap, bytes_max: usize) -> Result<Bytes, String> {
    match tokio::time::timeout(TIMEOUT, exchange(url, headers, bytes_max)).await {
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(format!("the response exceeds {} MiB", bytes_max >> 20))
        }
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no complete response within {} s", TIMEOUT.as_secs())),
    }
}

/// The URL without its query, which may hold a key.
pub(super) fn shown(url: &Url) -> &str {
    &url[..Position::AfterPath]
}

async fn exchange(url: &Url, headers: HeaderMap, bytes_max: usize) -> Result<Bytes, BoxError> {
    let client = UrlClient::new(url, None)?;
    let mut request = client.request(Method::GET).body(Full::default())?;
    request.headers_mut().extend(headers);
    let (head, body) = client.send(request).await?.into_parts();
    let location = head.headers.get(LOCATION).and_then(|value| value.to_str().ok()?.split('?').next());
    match (head.status, location) {
        (StatusCode::OK, _) => Ok(Limited::new(body, bytes_max).collect().await?.to_bytes()),
        (status, Some(location)) => {
            Err(format!("the response is {status}; configure {} instead", quote(location)).into())
        }
        (status, None) => Err(format!("the response is {status}").into()),
    }
}
