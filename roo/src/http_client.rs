//! Single HTTP/1.1 connections to an address that the caller has chosen, for the CLI, the agent and `roo doctor`. Callers
//! set their own timeouts.

pub(crate) mod failover;
pub(crate) mod outgoing;

use std::io;
use std::net::IpAddr;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio_rustls::TlsConnector;

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

pub(crate) trait RequestBody: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static {}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static> RequestBody for B {}

/// A TCP stream, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// The step at which connecting failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error(transparent)]
    Tcp(io::Error),
    #[error(transparent)]
    Tls(io::Error),
}

/// A connection on which nothing was sent yet.
pub(crate) struct Connection {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) local_ip: IpAddr,
}

impl Connection {
    /// Connects. `tls` is a connector and the name that the server's certificate must have.
    pub(crate) async fn open(
        address: impl ToSocketAddrs,
        tls: Option<(&TlsConnector, &str)>,
    ) -> Result<Self, ConnectError> {
        Self::over(TcpStream::connect(address).await.map_err(ConnectError::Tcp)?, tls).await
    }

    pub(crate) async fn over(tcp: TcpStream, tls: Option<(&TlsConnector, &str)>) -> Result<Self, ConnectError> {
        let local = tcp.set_nodelay(true).and_then(|()| tcp.local_addr()).map_err(ConnectError::Tcp)?;
        let stream: Box<dyn Stream> = match tls {
            Some((connector, name)) => {
                let name = ServerName::try_from(name.to_owned())
                    .map_err(|error| ConnectError::Tls(io::Error::other(error)))?;
                Box::new(connector.connect(name, tcp).await.map_err(ConnectError::Tls)?)
            }
            None => Box::new(tcp),
        };
        Ok(Self { stream, local_ip: local.ip().to_canonical() })
    }

    /// A sender for several requests. The connection closes once it and the last response are dropped.
    pub(crate) async fn keep_alive<B: RequestBody>(self) -> hyper::Result<SendRequest<B>> {
        let (sender, connection) = http1::handshake(TokioIo::new(self.stream)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }

    /// Sends a single request.
    pub(crate) async fn send(self, request: Request<impl RequestBody>) -> hyper::Result<Response<Incoming>> {
        self.keep_alive().await?.send_request(request).await
    }
}

/// A name's owner chooses its addresses. Link-local ones belong to cloud metadata services.
pub(crate) fn may_dial(address: IpAddr) -> bool {
    let is_link_local = match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(is_link_local || address.to_canonical().is_unspecified() || address.is_multicast())
}
