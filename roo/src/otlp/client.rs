//! The HTTP/1.1 connection to the collector (<https://opentelemetry.io/docs/specs/otlp/#otlphttp>).

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderValue, Method, Response};
use http_body_util::{BodyExt, Full, Limited};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use roo_util::outgoing::retry_after;

use crate::config::OtlpConfig;
use crate::http_client::BoxError;
use crate::http_client::outgoing::{UrlClient, authority};
use crate::input::quote;

const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The part of a batch that the collector did not accept, in a successful response.
#[derive(Default)]
pub(super) struct Rejected {
    pub(super) spans: u64,
    pub(super) message: String,
}

/// Why a batch was not exported.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    /// A retry may succeed.
    #[error("{cause}")]
    Temporary { cause: String, retry_after: Duration },
    /// The batch must not be sent again.
    #[error("{cause}")]
    Permanent { cause: String },
}

pub(super) struct Client {
    config: OtlpConfig,
    http: UrlClient,
}

impl Client {
    pub(super) fn new(config: &OtlpConfig) -> Result<Client, String> {
        Ok(Client { config: config.clone(), http: UrlClient::new(&config.url, config.ca_file.as_ref())? })
    }

    /// The collector's host and port.
    pub(super) fn authority(&self) -> &str {
        authority(&self.config.url)
    }

    /// Makes one attempt to export an encoded batch.
    pub(super) async fn post(&self, body: Bytes) -> Result<Rejected, ExportError> {
        let temporary = |cause| ExportError::Temporary { cause, retry_after: Duration::ZERO };
        let timeout = self.config.timeout;
        let response = tokio::time::timeout(timeout, self.exchange(body)).await;
        let response = response.map_err(|_| temporary(format!("no response within {timeout:?}")))?;
        let response = response.map_err(|error| temporary(error.to_string()))?;
        if response.status().is_success() {
            let partial = ExportTraceServiceResponse::decode(response.into_body()).unwrap_or_default().partial_success;
            return Ok(partial.map_or_else(Rejected::default, |partial| Rejected {
                spans: partial.rejected_spans.try_into().unwrap_or(0),
                message: quote(&partial.error_message),
            }));
        }
        let cause = format!("the collector responded with {}", response.status());
        if !matches!(response.status().as_u16(), 429 | 502..=504) {
            return Err(ExportError::Permanent { cause });
        }
        Err(ExportError::Temporary { cause, retry_after: retry_after(response.headers()) })
    }

    async fn exchange(&self, body: Bytes) -> Result<Response<Bytes>, BoxError> {
        let mut request =
            self.http.request(Method::POST).header(CONTENT_TYPE, "application/x-protobuf").body(Full::new(body))?;
        if self.config.gzip {
            request.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        request.headers_mut().extend(self.config.headers.clone());

        let (head, body) = self.http.send(request).await?.into_parts();
        // The status decides, even if the body is incomplete or too long.
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.unwrap_or_default();
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}
