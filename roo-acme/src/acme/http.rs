//! HTTPS to the CA: bounded in time and size, with the roots we were given, and with an eye on `Retry-After`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use jiff::Timestamp;
use roo_util::outgoing::{Client, user_agent};
use rustls::CertificateError as Rejected;

use super::order_fields::OrderFields;
use crate::config::authority::AcmeConfig;
use crate::config::clock::Clock;
use crate::config::settings::Settings;
use crate::config::transport::Transport;
use crate::error::AuthorityError;
use crate::http_client::{Plain, client, default_trust, retry_at};

/// The client handed to the ACME library.
#[derive(Clone)]
pub(super) struct Https {
    way: Way,
    timeout: Duration,
    clock: Clock,
    orders: Arc<OrderFields>,
}

/// How a request gets to the CA.
#[derive(Clone)]
enum Way {
    Network(Box<Client<BodyWrapper<Bytes>>>),
    Given(Arc<dyn Transport>),
}

impl Https {
    /// A client that trusts the configured roots, or else the system's, and bounds each exchange.
    /// Reads the system's trust store from disk; does not touch the network.
    pub(super) fn new(config: &AcmeConfig, settings: &Settings) -> Result<Self, AuthorityError> {
        let way = match &settings.transport {
            Some(transport) => Way::Given(transport.clone()),
            None => Way::network(config)?,
        };
        Ok(Self { way, timeout: settings.http_timeout, clock: settings.clock.clone(), orders: Arc::default() })
    }

    /// Sends `request`; what could be misread is an error.
    pub(super) async fn exchange(self, mut request: Request<BodyWrapper<Bytes>>) -> Result<Response<Bytes>, HttpError> {
        request.headers_mut().insert(USER_AGENT, user_agent());
        let is_question = request.method() == Method::GET;
        let exchange = async {
            let (mut parts, body) = self.way.exchange(request).await?.into_parts();
            judge(parts.status, &parts.headers, &body, self.clock.now())?;
            if is_question && !parts.headers.contains_key(RETRY_AFTER) {
                // The library takes no advice on renewals without it.
                parts.headers.insert(RETRY_AFTER, HeaderValue::from_static(ASK_AFTER));
            }
            Ok(Response::from_parts(parts, body))
        };
        tokio::time::timeout(self.timeout, exchange).await.unwrap_or(Err(HttpError::Timeout { timeout: self.timeout }))
    }
}

impl Way {
    fn network(config: &AcmeConfig) -> Result<Self, AuthorityError> {
        let trust = match config.trust()? {
            Some(trust) => trust,
            None => default_trust()?,
        };
        Ok(Self::Network(Box::new(client(trust, Plain::Refused))))
    }

    async fn exchange(&self, request: Request<BodyWrapper<Bytes>>) -> Result<Response<Bytes>, HttpError> {
        match self {
            Self::Network(client) => {
                let (parts, body) = client.request(request).await.map_err(HttpError::from)?.into_parts();
                Ok(Response::from_parts(parts, collect(body).await?))
            }
            Self::Given(transport) => {
                let (parts, body) = request.into_parts();
                let Ok(body) = body.collect().await;
                transport.exchange(Request::from_parts(parts, body.to_bytes())).await.map_err(HttpError::Transport)
            }
        }
    }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let (url, orders) = (request.uri().to_string(), self.orders.clone());
        let exchange = self.clone().exchange(request);
        Box::pin(async move {
            let mut response = exchange.await.map_err(|error| Error::Other(Box::new(error)))?;
            orders.complete(&url, &mut response)?;
            let (parts, body) = response.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

/// An exchange that brought nothing the ACME library could use.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("the connection failed")]
    Connection(#[source] hyper_util::client::legacy::Error),
    #[error("its TLS certificate {0}")]
    Untrusted(&'static str),
    #[error("the connection failed")]
    Transport(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the response was truncated")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("no response within {} s", timeout.as_secs_f32())]
    Timeout { timeout: Duration },
    /// 429, or a server in trouble (5xx).
    #[error("status {status}: {detail}")]
    Busy {
        status: u16,
        detail: String,
        /// Whether it is a rate limit rather than an outage.
        limited: bool,
        retry_after: Option<Duration>,
    },
    /// An error that is no ACME problem: a proxy in between, or a wrong URL.
    #[error("status {status} without an ACME problem; is this the directory's URL?")]
    NotAcme { status: u16 },
}

impl From<hyper_util::client::legacy::Error> for HttpError {
    fn from(error: hyper_util::client::legacy::Error) -> Self {
        certificate_problem(&error).map_or(Self::Connection(error), Self::Untrusted)
    }
}

/// Why the CA's server certificate was rejected, if that is the cause of `error`.
fn certificate_problem(error: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    if let Some(rustls::Error::InvalidCertificate(problem)) = error.downcast_ref() {
        return Some(match problem {
            Rejected::NotValidForName | Rejected::NotValidForNameContext { .. } => {
                "is not valid for the host in --acme-directory; use a host name that the certificate lists"
            }
            Rejected::Expired
            | Rejected::ExpiredContext { .. }
            | Rejected::NotValidYet
            | Rejected::NotValidYetContext { .. } => "has expired or is not valid yet; check the clock of this node",
            _ => "is not trusted; give its root, or the certificate itself, with --acme-ca-file",
        });
    }
    // The source of an I/O error skips the error that it wraps.
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => certificate_problem(error.get_ref()?),
        None => certificate_problem(error.source()?),
    }
}

/// Takes out the answers that the library would misread: it does not see `Retry-After` of refusals, and
/// takes error pages for damaged JSON.
fn judge(status: StatusCode, headers: &HeaderMap, body: &[u8], now: Timestamp) -> Result<(), HttpError> {
    if !status.is_client_error() && !status.is_server_error() {
        return Ok(());
    }
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let is_problem = problem["type"].is_string() || problem["detail"].is_string();
    if status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error() {
        let retry_after =
            retry_at(headers, now).map(|at| Duration::try_from(at.duration_since(now)).unwrap_or_default());
        // A bare 429 comes from a load balancer under load.
        let limited = status.is_client_error() && (is_problem || retry_after.is_some());
        // Only the CA's own words: anything else may be a whole page.
        let detail = problem["detail"].as_str().or(problem["type"].as_str()).unwrap_or("no detail given").to_owned();
        return Err(HttpError::Busy { status: status.as_u16(), detail, limited, retry_after });
    }
    if is_problem { Ok(()) } else { Err(HttpError::NotAcme { status: status.as_u16() }) }
}

async fn collect(body: Incoming) -> Result<Bytes, HttpError> {
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
    Ok(body.map_err(HttpError::Body)?.to_bytes())
}

/// When to ask again for advice on a renewal if the CA does not say: 6 h, in seconds (RFC 9773 section 4.3.2).
const ASK_AFTER: &str = "21600";

/// Chains are a few KiB; directories and orders less.
const BODY_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn headers(retry_after: &str) -> HeaderMap {
        HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_str(retry_after).unwrap())])
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let at = |value: &str| retry_at(&headers(value), now).map(Timestamp::as_second);
        assert_eq!(at("120"), Some(1_800_000_120));
        assert_eq!(at(" 0 "), Some(1_800_000_000));
        assert_eq!(at("Fri, 15 Jan 2027 08:05:00 GMT"), Some(1_800_000_300));
        for nonsense in ["", "-5", "soon", "99999999999999999999999"] {
            assert_eq!(at(nonsense), None, "{nonsense}");
        }
        assert_eq!(retry_at(&HeaderMap::new(), now), None);
    }

    #[test]
    fn limits_troubles_and_pages_are_told_apart() {
        let judge = |status: u16, body: &str| {
            judge(StatusCode::from_u16(status).unwrap(), &headers("5"), body.as_bytes(), Timestamp::UNIX_EPOCH)
        };
        assert!(judge(200, "{}").is_ok());
        assert!(judge(400, "{\"type\":\"x\"}").is_ok());
        assert!(matches!(judge(404, "<html>"), Err(HttpError::NotAcme { status: 404 })));
        let limited = judge(429, "{\"detail\":\"too many\"}").unwrap_err();
        assert_eq!(limited.to_string(), "status 429: too many");
        assert!(matches!(limited, HttpError::Busy { limited: true, retry_after: Some(_), .. }));
        assert!(matches!(judge(503, "<html>"), Err(HttpError::Busy { limited: false, .. })));
    }
}
