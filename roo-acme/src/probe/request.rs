//! The probe's HTTP request. Like a CA, it follows a redirect to HTTPS and accepts any certificate there.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{HOST, LOCATION, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use roo_util::AnyCertificate;
use roo_util::outgoing::user_agent;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

type Outcome = Result<Response<Bytes>, Box<dyn std::error::Error + Send + Sync>>;

/// A longer body is not the probe's text, and is returned as empty.
const BODY_BYTES_MAX: usize = 1024;

/// Requests `path` of `name` at `address`. A redirect can change only the scheme and the port, so another party's server
/// cannot direct this node to other hosts.
pub(super) async fn get(name: &str, address: SocketAddr, path: &str) -> Outcome {
    let response = exchange(TcpStream::connect(address).await?, name, path).await?;
    let Some(port) = https_port(&response, name) else { return Ok(response) };
    Ok(get_tls(name, SocketAddr::new(address.ip(), port), path).await.unwrap_or(response))
}

fn https_port(response: &Response<Bytes>, name: &str) -> Option<u16> {
    let target: Uri = response.headers().get(LOCATION)?.to_str().ok()?.parse().ok()?;
    let is_same_site = target.scheme_str() == Some("https") && target.host()?.eq_ignore_ascii_case(name);
    (response.status().is_redirection() && is_same_site).then(|| target.port_u16().unwrap_or(443))
}

/// Any certificate will do: the request has no secret, and the random text in the response identifies the cluster.
async fn get_tls(name: &str, address: SocketAddr, path: &str) -> Outcome {
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyCertificate::SignatureIgnored))
        .with_no_client_auth();
    let (sni, stream) = (ServerName::try_from(name.to_owned())?, TcpStream::connect(address).await?);
    exchange(TlsConnector::from(Arc::new(config)).connect(sni, stream).await?, name, path).await
}

async fn exchange(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, name: &str, path: &str) -> Outcome {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let request = Request::get(path).header(HOST, name).header(USER_AGENT, user_agent());
    let (head, body) = sender.send_request(request.body(Empty::<Bytes>::new())?).await?.into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
    Ok(Response::from_parts(head, body.map(|body| body.to_bytes()).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, response: &str) {
        assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn only_a_redirect_to_https_of_the_same_name_is_followed() {
        let made = rcgen::generate_simple_self_signed(["cdn.example".to_owned()]).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = config.with_single_cert(vec![made.cert.der().clone()], made.signing_key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let (http, https) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let port = https.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = https.accept().await {
                respond(acceptor.accept(stream).await.unwrap(), "HTTP/1.1 200 OK\r\n\r\n").await;
            }
        });
        for (site, status) in [("https://A.example", 200), ("https://b.example", 301), ("http://a.example", 301)] {
            let redirect = format!("HTTP/1.1 301 Moved\r\nLocation: {site}:{port}/token\r\n\r\n");
            let server = async { respond(http.accept().await.unwrap().0, &redirect).await };
            let (response, ()) = tokio::join!(get("a.example", http.local_addr().unwrap(), "/token"), server);
            assert_eq!(response.unwrap().status(), status, "{site}");
        }
    }
}
