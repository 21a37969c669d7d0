//! Calls to a URL that the operator has configured: address lists, CrowdSec, webhooks and span export. Redirects are not followed.

use std::error::Error;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, USER_AGENT};
use http::{Method, Request, Response, request};
use http_body_util::Full;
use hyper::body::Incoming;
use percent_encoding::percent_decode_str;
use roo_util::outgoing::{self, Client, ClientOptions};
use roo_util::with_sources;
use url::{Position, Url};

use super::BoxError;
use crate::input::ca_file::{self, CaFile};

/// A client for one URL. Callers set their own timeouts.
pub(crate) struct UrlClient {
    url: Url,
    client: Client<Full<Bytes>>,
}

/// The host and port. Other parts of a URL may be secret.
pub(crate) fn authority(url: &Url) -> &str {
    &url[Position::BeforeHost..Position::AfterPort]
}

impl UrlClient {
    /// Trusts `ca_file`, or else the system's roots and `--outgoing-ca-file`.
    pub(crate) fn new(url: &Url, ca_file: Option<&CaFile>) -> Result<Self, String> {
        let tls = ca_file::client_config(ca_file.filter(|_| url.scheme() == "https"))?;
        Ok(Self { url: url.clone(), client: outgoing::client(tls, ClientOptions::default()) })
    }

    /// A request for the URL. Credentials in the URL are sent as basic auth.
    pub(crate) fn request(&self, method: Method) -> request::Builder {
        let url = &self.url;
        let uri = format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterQuery]);
        let request = Request::builder().method(method).uri(uri).header(USER_AGENT, outgoing::user_agent());
        if url.username().is_empty() && url.password().is_none() {
            return request;
        }

        let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let pair: Vec<u8> = percent_decode_str(&pair).collect();
        request.header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)))
    }

    /// Returns when the headers of the response have arrived. A connection is reused if its body was read to the end.
    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, BoxError> {
        // The error's own message, such as `client error (Connect)`, adds nothing to its source.
        self.client.request(request).await.map_err(|error| with_sources(error.source().unwrap_or(&error)).into())
    }
}
