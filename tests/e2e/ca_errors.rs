//! Certificate issuance when the CA fails or refuses.

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::Context as _;
use http::Method;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls_pki_types::PrivatePkcs8KeyDer;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::pebble::{common_port, ordering_at};
use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pebble::Pebble;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_challenge_response_is_served_after_the_issuer_has_stopped() -> Result<()> {
    let (context, port) = (Context::new(), common_port()?);
    // The validation stays undecided: its request goes to a listener that never responds.
    let stalled = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 9), port)).await?;
    let pebble = Pebble::start(&context, port, Ipv4Addr::new(127, 0, 0, 9)).await?;
    let start = Start::new(&context, "node");
    let mut node = ordering_at(start.clone(), &pebble.directory(), &pebble.ca_file).spawn().await?;
    node.ready().await?;
    let names_the_ca = |line: &str| line.contains("certificates come from") && line.contains(&pebble.directory());
    ensure!(node.process.output().lines().any(names_the_ca), "{}", node.process.output());
    node.route("shop.example:https", "http://127.0.0.1:9").await?;
    let (validation, _) = tokio::time::timeout(crate::support::wait::PATIENCE, stalled.accept()).await??;
    let (mut validation, mut line) = (BufReader::new(validation), String::new());
    validation.read_line(&mut line).await?;
    let path = line.split(' ').nth(1).context("a request line")?;
    node.stop().await?;

    // With the internal CA nobody continues the order and publishes the response again.
    let node = start.spawn().await?;
    node.ready().await?;
    let response = send(node.http, request(Method::GET, "shop.example", path, "")).await?;
    let token = path.rsplit('/').next().context("a token")?;
    ensure!(response.status == 200 && response.text().starts_with(token), "{response:?}");
    Ok(())
}

#[tokio::test]
async fn a_ca_file_may_hold_the_servers_own_certificate() -> Result<()> {
    let context = Context::new();
    let (address, certificate) = unavailable_ca().await?;
    let utf16 = |text: &str| {
        format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let another = Pki::new()?.root();
    let cases: [(Vec<u8>, &str); 4] = [
        (certificate.clone().into(), "status 503"),
        (utf16(&format!("{another}{certificate}")), "status 503"),
        ([b"friendlyName: Gr\xfcn\n", certificate.as_bytes()].concat(), "status 503"),
        (another.into(), "is not trusted; give its root, or the certificate itself, with --acme-ca-file"),
    ];
    let (file, eab) = (context.path("ca.pem"), context.path("eab.txt"));
    std::fs::write(&eab, utf16("kid-1:c2VjcmV0 \n"))?;
    for (number, (content, expected)) in cases.into_iter().enumerate() {
        std::fs::write(&file, content)?;
        let start = ordering_at(Start::new(&context, &format!("node-{number}")), &address, &file);
        // With EAB credentials the CA is contacted at the start, without a route.
        let node =
            start.args(["--acme-email", "ann@shop.example"]).environment("ROO_ACME_EAB_FILE", &eab).spawn().await?;
        let line = until("a failed registration", async || {
            let log = node.process.output();
            let line = log.lines().find(|line| line.contains("cannot register the ACME account"));
            line.map(str::to_owned).with_context(|| log.clone())
        });
        let line = line.await?;
        ensure!(line.contains(expected), "case {number}: {line}");
    }
    std::fs::write(&file, &certificate[..certificate.len() - 30])?;
    let error = ordering_at(Start::new(&context, "truncated"), &address, &file).refused().await?;
    ensure!(error.contains("ca.pem") && error.contains("truncated"), "{error}");
    Ok(())
}

#[tokio::test]
async fn eab_credentials_are_not_sent_without_a_contact() -> Result<()> {
    let (context, (address, certificate)) = (Context::new(), unavailable_ca().await?);
    std::fs::write(context.path("ca.pem"), certificate)?;
    let start = ordering_at(Start::new(&context, "node"), &address, &context.path("ca.pem"));
    let node = start.args(["--acme-eab", "kid-1:c2VjcmV0"]).spawn().await?;
    until("the advice, in place of the CA's 503", async || {
        ensure!(node.process.output().contains("set --acme-email"), "{}", node.process.output());
        Ok(())
    })
    .await
}

/// Starts a server that responds 503 to everything. Returns its URL and its certificate, which is self-signed and has CA:TRUE
/// like those of `openssl req -x509`.
async fn unavailable_ca() -> Result<(String, String)> {
    let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(["127.0.0.1".to_owned()])?);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key)?;
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    let (tls, listener) = (TlsAcceptor::from(Arc::new(config)), TcpListener::bind("127.0.0.1:0").await?);
    let url = format!("https://{}/dir", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = tls.accept(stream).await else { continue };
            let (mut stream, mut line) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut line).await.is_ok_and(|bytes| bytes > 2) {}
            let _ = stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n").await;
            let _ = stream.shutdown().await;
        }
    });
    Ok((url, certificate.pem()))
}
