//! The way to the engine: one connection for each question, over whatever the engine listens at.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;

use crate::engine::tls::{Tls, TlsError};

/// The Docker daemon's socket and its API version. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Transport {
    socket: Socket,
    version: Arc<OnceCell<Version>>,
}

/// From the first `/_ping`.
struct Version {
    /// `/v1.44`; empty if the daemon reports no version.
    prefix: String,
    is_podman: bool,
}

/// Where the engine listens.
#[derive(Clone)]
enum Socket {
    /// At a socket of this machine.
    Unix(Arc<Path>),
    /// At `host:port`, in the clear or by TLS.
    Tcp { authority: Arc<str>, tls: Option<(TlsConnector, ServerName<'static>)> },
}

/// Why a request to the daemon failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransportError {
    #[error("status {status}: {message}")]
    Refused { status: u16, message: String },
    #[error("{0}")]
    Connection(#[from] std::io::Error),
    #[error("{0}")]
    Http(#[from] hyper::Error),
    #[error("cannot read its response: {0}")]
    Answer(String),
}

impl TransportError {
    /// As those have it who know of no other.
    pub(crate) fn into_io(self) -> std::io::Error {
        match self {
            Self::Connection(error) => error,
            other => std::io::Error::other(other),
        }
    }
}

impl Transport {
    pub(crate) fn unix(path: &str) -> Self {
        Self { socket: Socket::Unix(PathBuf::from(path).into()), version: Arc::default() }
    }

    /// The authority of a URL; without a port it is Docker's own. Reads the files of `tls`.
    pub(crate) fn tcp(authority: &str, tls: Option<&Tls>) -> Result<Self, TlsError> {
        let authority = authority.trim_matches('/');
        let port = authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        let own = if tls.is_some() { DOCKER_TLS_PORT } else { DOCKER_PORT };
        let host = port.map_or(authority, |(host, _)| host);
        let tls = tls.map(|tls| Ok((tls.connector()?, server_name(host)?))).transpose()?;
        let authority = if port.is_some() { authority.into() } else { format!("{authority}:{own}").into() };
        Ok(Self { socket: Socket::Tcp { authority, tls }, version: Arc::default() })
    }

    /// Asks for a path. May be dropped at any time.
    pub(crate) async fn get(&self, path_and_query: &str) -> Result<Bytes, TransportError> {
        read(self.send(path_and_query).await?, &[StatusCode::OK]).await
    }

    /// Posts JSON, or nothing. A container that is already in the wanted state gives a 304.
    pub(crate) async fn post(&self, path_and_query: &str, body: Bytes) -> Result<(), TransportError> {
        let response = self.request(path_and_query, Some(body)).await?;
        read(response, &[StatusCode::OK, StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED]).await.map(drop)
    }

    /// Sends a GET request with the daemon's API version in front of the path.
    pub(crate) async fn send(&self, path_and_query: &str) -> Result<Response<Incoming>, TransportError> {
        self.request(path_and_query, None).await
    }

    /// A POST if there is a body, otherwise a GET.
    async fn request(&self, path_and_query: &str, body: Option<Bytes>) -> Result<Response<Incoming>, TransportError> {
        let version = match path_and_query {
            PING => "",
            _ => &self.version.get_or_try_init(|| self.read_version()).await?.prefix,
        };
        let response = self.socket.send(&format!("{version}{path_and_query}"), body.clone()).await?;
        // A socket proxy may allow only the paths without a version.
        if response.status() == StatusCode::FORBIDDEN && !version.is_empty() {
            return self.socket.send(path_and_query, body).await;
        }
        Ok(response)
    }

    pub(crate) fn is_podman(&self) -> bool {
        self.version.get().is_some_and(|version| version.is_podman)
    }

    async fn read_version(&self) -> Result<Version, TransportError> {
        let response = self.socket.send(PING, None).await?;
        let version = response.headers().get("api-version").and_then(|value| value.to_str().ok());
        let parts = version.and_then(|version| version.split_once('.'));
        let numbers = parts.and_then(|(major, minor)| major.parse::<u16>().ok().zip(minor.parse::<u16>().ok()));
        let prefix = numbers.map(|(major, minor)| format!("/v{major}.{minor}")).unwrap_or_default();
        Ok(Version { prefix, is_podman: response.headers().contains_key("libpod-api-version") })
    }
}

impl Socket {
    /// Sends a request over a connection of its own, which ends with the response's body. Boxed, so that the HTTP client is
    /// compiled only in this crate.
    fn send<'a>(
        &'a self,
        path: &'a str,
        body: Option<Bytes>,
    ) -> BoxFuture<'a, Result<Response<Incoming>, TransportError>> {
        Box::pin(self.connect_and_send(path, body))
    }

    async fn connect_and_send(&self, path: &str, body: Option<Bytes>) -> Result<Response<Incoming>, TransportError> {
        match self {
            Self::Unix(socket) => exchange(UnixStream::connect(socket).await?, "docker", path, body).await,
            Self::Tcp { authority, tls } => {
                let stream = TcpStream::connect(&**authority).await?;
                match tls {
                    None => exchange(stream, authority, path, body).await,
                    Some((connector, name)) => {
                        let stream = connector.connect(name.clone(), stream).await?;
                        exchange(stream, authority, path, body).await
                    }
                }
            }
        }
    }
}

async fn read(response: Response<Incoming>, expected: &[StatusCode]) -> Result<Bytes, TransportError> {
    let status = response.status();
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(|error| TransportError::Answer(error.to_string()))?.to_bytes();
    if expected.contains(&status) {
        return Ok(body);
    }
    Err(TransportError::Refused { status: status.as_u16(), message: message(&body) })
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    host: &str,
    path: &str,
    body: Option<Bytes>,
) -> Result<Response<Incoming>, TransportError> {
    let request = match body {
        Some(_) => Request::post(path).header(CONTENT_TYPE, "application/json"),
        None => Request::get(path),
    };
    let request = request.header(HOST, host).body(Full::new(body.unwrap_or_default()));
    let request = request.map_err(|error| TransportError::Answer(error.to_string()))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // What goes wrong with it is told to whoever waits for the response or reads its body.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(bare.to_owned()).map_err(|_| TlsError::Name { host: host.to_owned() })
}

/// What the engine says of a refusal.
fn message(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct ErrorBody {
        message: String,
    }
    let said = serde_json::from_slice(body).map(|ErrorBody { message }| message);
    said.unwrap_or_else(|_| String::from_utf8_lossy(body).chars().take(MESSAGE_CHARS_MAX).collect())
}

const PING: &str = "/_ping";
const DOCKER_PORT: u16 = 2375;
const DOCKER_TLS_PORT: u16 = 2376;
/// Ten thousand tasks take 30 MB.
const ANSWER_BYTES_MAX: usize = 256 << 20;
const MESSAGE_CHARS_MAX: usize = 300;
