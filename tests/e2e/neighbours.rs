//! Whom a node believes in front of it, and what it lets routes lead to behind it.

use std::net::SocketAddr;
use std::sync::Arc;

use http::Method;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use crate::support::api::{request, send};
use crate::support::cli;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Waits until a plain request gets this status and `Roo-Error`.
async fn comes_to(node: &Node, host: &str, due: (u16, &str)) -> Result<()> {
    until("the answer is as due", async || {
        let answer = send(node.http, request(Method::GET, host, "/", "")).await?;
        ensure!((answer.status.as_u16(), answer.header("roo-error")) == due, "{host}: {answer:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn no_route_leads_to_a_port_of_the_node_itself() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    for (name, address) in [("api", node.api.address), ("raft", node.raft), ("http", node.http), ("https", node.https)]
    {
        let host = format!("{name}.localhost");
        node.route(&format!("{host}:http"), &format!("http://{address}")).await?;
        comes_to(&node, &host, (502, "upstream-forbidden")).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_client_is_whom_a_listed_balancer_and_a_trusted_proxy_name() -> Result<()> {
    let (context, service) = (Context::new(), Upstream::echo().await?);
    let settings = ["--proxy-protocol-from", "127.0.0.0/8", "--trusted-proxies", "192.0.2.1"];
    let node = Start::new(&context, "node").args(settings).spawn().await?;
    node.ready().await?;
    node.route("shop.localhost:http", &service.url()).await?;
    for (source, forwarded) in [("192.0.2.1", "198.51.100.7, 192.0.2.1"), ("192.0.2.2", "192.0.2.2")] {
        until("the service hears of it", async || {
            let mut stream = TcpStream::connect(node.http).await?;
            let head = "GET / HTTP/1.0\r\nHost: shop.localhost\r\nX-Forwarded-For: 198.51.100.7\r\n\r\n";
            let port = node.http.port();
            stream.write_all(format!("PROXY TCP4 {source} 127.0.0.1 5000 {port}\r\n{head}").as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            ensure!(answer.contains(&format!("x-forwarded-for: {forwarded}\n")), "{answer}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn sockets_are_connected_to_only_in_the_listed_directories() -> Result<()> {
    let context = Context::new();
    let listed = context.path("listed");
    std::fs::create_dir(&listed)?;
    let node = Start::new(&context, "node").args(["--unix-upstreams", &*listed.to_string_lossy()]).spawn().await?;
    node.ready().await?;
    let cases = [("in", listed.join("s"), (204, "")), ("out", context.path("s"), (502, "upstream-forbidden"))];
    for (name, path, due) in cases {
        let listener = UnixListener::bind(&path)?;
        let _service = AbortOnDropHandle::new(tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(answer(stream).await);
            }
        }));
        let host = format!("{name}.localhost");
        node.route(&format!("{host}:http"), &format!("unix:{}", path.display())).await?;
        comes_to(&node, &host, due).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_client_certificate_is_shown_from_when_it_is_added_until_it_is_removed() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let (address, _service) = suspicious(&pki).await?;
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let tls = json!({ "ca": pki.root(), "server_name": "inner.test", "client_certificate": "shop" });
    node.route("shop.localhost:http", &json!({ "to": format!("https://{address}"), "tls": tls }).to_string()).await?;
    comes_to(&node, "shop.localhost", (502, "upstream-tls")).await?;

    let issued = pki.issue(&["roo.test"], 1, 30)?;
    let [certificate, key] = ["client.pem", "client.key"].map(|name| context.path(name).display().to_string());
    std::fs::write(&certificate, issued.chain())?;
    std::fs::write(&key, &issued.key)?;
    cli::ok(&node, &["cert", "client", "add", "shop", "--cert", &certificate, "--key", &key]).await?;
    comes_to(&node, "shop.localhost", (204, "")).await?;
    ensure!(cli::ok(&node, &["cert", "client", "ls"]).await?.contains("shop"));
    let told = node.api.get("/roo/v1/client-certificates").await?.text();
    ensure!(told.contains("shop") && !told.contains("PRIVATE KEY"), "{told}");

    cli::ok(&node, &["cert", "client", "rm", "shop"]).await?;
    comes_to(&node, "shop.localhost", (502, "upstream-tls")).await
}

/// A service for those alone whose certificate is of this CA.
async fn suspicious(pki: &Pki) -> Result<(SocketAddr, AbortOnDropHandle<()>)> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(pki.root().as_bytes())?)?;
    let own = pki.issue(&["inner.test"], 1, 30)?;
    let chain = CertificateDer::pem_slice_iter(own.chain().as_bytes()).collect::<std::result::Result<_, _>>()?;
    let config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build()?)
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(own.key.as_bytes())?)?;
    let (acceptor, listener) = (TlsAcceptor::from(Arc::new(config)), TcpListener::bind("127.0.0.1:0").await?);
    let address = listener.local_addr()?;
    let serving = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await {
                drop(answer(stream).await);
            }
        }
    });
    Ok((address, AbortOnDropHandle::new(serving)))
}

/// Reads a head, and answers 204.
async fn answer(stream: impl AsyncReadExt + AsyncWriteExt + Unpin) -> Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head).await? > 0, "it has ended");
    }
    stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await?;
    Ok(stream.shutdown().await?)
}
