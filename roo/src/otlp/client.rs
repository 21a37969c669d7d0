//! The HTTP/1.1 connection to the collector (<https://opentelemetry.io/docs/specs/otlp/#otlphttp>).

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT};
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::Position;

use crate::config::OtlpConfig;
use crate::input::{ca_file, quote};

const RESPONSE_BYTES_MAX: usize = 64 * 1024;

type BoxError = Box<dyn Error + Send + Sync>;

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
    tls: Option<TlsConnector>,
    connection: Option<SendRequest<Full<Bytes>>>,
}

impl Client {
    pub(super) fn new(config: &OtlpConfig) -> Result<Client, String> {
        let tls = (config.url.scheme() == "https").then(|| ca_file::client_config(config.ca_file.as_deref()));
        let tls = tls.transpose()?.map(|tls| TlsConnector::from(std::sync::Arc::new(tls)));
        Ok(Client { config: config.clone(), tls, connection: None })
    }

    /// The collector's host and port.
    pub(super) fn authority(&self) -> &str {
        &self.config.url[Position::BeforeHost..Position::AfterPort]
    }

    /// Makes one attempt to export an encoded batch.
    pub(super) async fn post(&mut self, body: Bytes) -> Result<Rejected, ExportError> {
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
        let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Err(ExportError::Temporary { cause, retry_after: Duration::from_secs(seconds.unwrap_or(0)) })
    }

    /// The connection is kept only after a complete exchange.
    async fn exchange(&mut self, body: Bytes) -> Result<Response<Bytes>, BoxError> {
        let mut kept = self.connection.take();
        if let Some(connection) = &mut kept
            && connection.ready().await.is_err()
        {
            kept = None;
        }
        let mut connection = match kept {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let (head, body) = connection.send_request(self.request(body)?).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        self.connection = body.is_ok().then_some(connection);
        // The status decides, even if the body is too long.
        Ok(Response::from_parts(head, body.map(|body| body.to_bytes()).unwrap_or_default()))
    }

    fn request(&self, body: Bytes) -> Result<Request<Full<Bytes>>, http::Error> {
        let mut request = Request::post(&self.config.url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, self.authority())
            .header(USER_AGENT, concat!("roo/", env!("CARGO_PKG_VERSION")))
            .header(CONTENT_TYPE, "application/x-protobuf")
            .body(Full::new(body))?;
        if self.config.gzip {
            request.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        request.headers_mut().extend(self.config.headers.clone());
        Ok(request)
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, BoxError> {
        let url = &self.config.url;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, url.port_or_known_default().unwrap_or_default())).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => handshake(tls.connect(ServerName::try_from(host.to_owned())?, stream).await?).await,
            None => handshake(stream).await,
        }
    }
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<Full<Bytes>>, BoxError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}
