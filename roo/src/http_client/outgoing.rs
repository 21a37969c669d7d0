//! Calls to a URL that the operator has configured: address lists, CrowdSec, webhooks and span export. Redirects are not followed.

use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST, USER_AGENT};
use http::{Method, Request, Response, request};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use percent_encoding::percent_decode_str;
use roo_acme::{Connecting, Verifier};
use roo_proxy::outgoing::{self, Settings};
use roo_proxy::trust::{Roots, server_verifier};
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use super::{BoxError, Connection};
use crate::input::ca_file;

/// Applies the forward proxy and the CA file to the outgoing calls of all crates.
pub(crate) fn install(settings: &Settings) {
    settings.install();
    roo_acme::set_network(AcmeNetwork);
}

struct AcmeNetwork;

impl roo_acme::Network for AcmeNetwork {
    fn user_agent(&self) -> http::HeaderValue {
        http::HeaderValue::from_static(concat!("roo/", env!("CARGO_PKG_VERSION")))
    }

    fn tunnel(&self, host: &str, port: u16) -> Option<Connecting> {
        Some(Box::pin(outgoing::tunnel(host, port)?.connect()))
    }

    fn verifier(&self) -> Option<Verifier> {
        server_verifier(&outgoing::ca()?.certificates, Roots::ListedAndSystem).ok().map(Verifier)
    }
}

/// A client for one URL. Callers set their own timeouts.
pub(crate) struct UrlClient {
    url: Url,
    tls: Option<TlsConnector>,
    /// Set only after a complete exchange.
    idle: Option<SendRequest<Full<Bytes>>>,
}

/// The host and port. Other parts of a URL may be secret.
pub(crate) fn authority(url: &Url) -> &str {
    &url[Position::BeforeHost..Position::AfterPort]
}

impl UrlClient {
    /// Trusts `ca_file`, or else the system's roots and `--outgoing-ca-file`.
    pub(crate) fn new(url: &Url, ca_file: Option<&Path>) -> Result<Self, String> {
        let tls = (url.scheme() == "https").then(|| ca_file::client_config(ca_file)).transpose()?;
        Ok(Self { url: url.clone(), tls: tls.map(|config| Arc::new(config).into()), idle: None })
    }

    /// A request for the URL. Credentials in the URL are sent as basic auth.
    pub(crate) fn request(&self, method: Method) -> request::Builder {
        let url = &self.url;
        let request = Request::builder()
            .method(method)
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, authority(url))
            .header(USER_AGENT, concat!("roo/", env!("CARGO_PKG_VERSION")));
        if url.username().is_empty() && url.password().is_none() {
            return request;
        }
        let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let pair: Vec<u8> = percent_decode_str(&pair).collect();
        request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)))
    }

    /// Sends a single request, and returns when the headers of its response have arrived.
    pub(crate) async fn send(mut self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, BoxError> {
        Ok(self.connect().await?.send_request(request).await?)
    }

    /// Reads the whole response and keeps the connection. The body is `None` if it is incomplete or exceeds `bytes_max`.
    pub(crate) async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> Result<Response<Option<Bytes>>, BoxError> {
        let mut connection = self.connect().await?;
        let (head, body) = connection.send_request(request).await?.into_parts();
        let body = Limited::new(body, bytes_max).collect().await.ok();
        self.idle = body.is_some().then_some(connection);
        Ok(Response::from_parts(head, body.map(|body| body.to_bytes())))
    }

    async fn connect(&mut self) -> Result<SendRequest<Full<Bytes>>, BoxError> {
        if let Some(mut idle) = self.idle.take()
            && idle.ready().await.is_ok()
        {
            return Ok(idle);
        }
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let (port, tls) =
            (self.url.port_or_known_default().unwrap_or_default(), self.tls.as_ref().map(|tls| (tls, host)));
        let connection = match tls.and_then(|_| outgoing::tunnel(host, port)) {
            Some(tunnel) => Connection::over(tunnel.connect().await?, tls).await,
            None => Connection::open((host, port), tls).await,
        };
        Ok(connection?.keep_alive().await?)
    }
}
