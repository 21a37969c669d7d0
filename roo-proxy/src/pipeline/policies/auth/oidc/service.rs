//! HTTP calls to one endpoint of a provider.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use roo_route::policy::ServiceUrl;
use serde_json::Value;

use crate::forward::subrequest::{Subrequest, SubrequestClient};
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::worker::Worker;

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// A page of GitHub's teams repeats the organization for each.
const BODY_BYTES_MAX: usize = 1 << 20;

/// All but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) struct Service {
    url: ServiceUrl,
    client: SubrequestClient,
}

impl Service {
    pub(super) fn new(entry: &Entry, url: ServiceUrl) -> Service {
        Service { client: SubrequestClient::outgoing(entry, &url.destination), url }
    }

    /// A `GET`, or a `POST` of `form`, to the URL followed by `suffix`.
    pub(super) async fn call(
        &self,
        worker: &Rc<Worker>,
        suffix: &str,
        authorization: Option<String>,
        form: Option<String>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, String> {
        let mut headers =
            vec![(ACCEPT, HeaderValue::from_static("application/json")), (USER_AGENT, HeaderValue::from_static("roo"))];
        headers.extend(
            authorization.and_then(|value| Some((AUTHORIZATION, HeaderValue::from_bytes(value.as_bytes()).ok()?))),
        );
        if form.is_some() {
            headers.push((CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")));
        }
        let request = Subrequest {
            path_and_query: &format!("{}{suffix}", self.url.path_and_query),
            headers,
            id: &RequestId::new(),
            timeout,
            body_bytes_max: BODY_BYTES_MAX,
        };
        let response = self.client.send_with_body(worker, request, form.map(Into::into)).await;
        response.map_err(|failure| self.client.cause(failure))
    }
}

/// `url` with further query parameters.
pub(super) fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, form(pairs))
}

pub(super) fn form(pairs: &[(&str, &str)]) -> String {
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={}", encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

/// `null` for a body that is not JSON.
pub(super) fn json_body(response: &Response<Bytes>) -> Value {
    serde_json::from_slice(response.body()).unwrap_or_default()
}
