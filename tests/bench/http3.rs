//! An HTTP/3 load generator on quinn and h3. Debian's h2load is built without QUIC.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf, Bytes};
use h3::client::SendRequest;
use quinn::crypto::rustls::QuicClientConfig;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::task::JoinSet;

use crate::load::{self, Answers, IN_FLIGHT, MULTIPLEXED_CONNECTIONS};
use crate::proxy::{BODY, Front, HOST};

/// How long the last responses may take after the end of a round.
const GRACE: Duration = Duration::from_secs(30);

/// Loads `front` for `duration`; an error unless every response was the service's.
pub async fn run(front: &Front, duration: Duration) -> Result<Answers> {
    let (config, address) = (client_config(&front.roots)?, front.https);
    let limited = async move { tokio::time::timeout(duration + GRACE, load(config, address, duration)).await? };
    load::on_load_core(limited).await.context(front.name)
}

fn client_config(roots_pem: &str) -> Result<quinn::ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(roots_pem.as_bytes()).flatten());
    let mut tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = vec![b"h3".to_vec()];
    Ok(quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?)))
}

async fn load(config: quinn::ClientConfig, address: SocketAddr, duration: Duration) -> Result<Answers> {
    let began = Instant::now();
    let (mut endpoints, mut streams) = (Vec::new(), JoinSet::new());
    for _ in 0..MULTIPLEXED_CONNECTIONS {
        // A socket for each connection, as separate clients have.
        let endpoint = quinn::Endpoint::client(SocketAddr::new(address.ip(), 0))?;
        let connection = endpoint.connect_with(config.clone(), address, HOST)?.await?;
        let (mut driver, sender) = h3::client::new(h3_quinn::Connection::new(connection)).await?;
        tokio::spawn(async move { driver.wait_idle().await });
        for _ in 0..IN_FLIGHT / MULTIPLEXED_CONNECTIONS {
            streams.spawn(repeat(sender.clone(), address.port(), began + duration));
        }
        endpoints.push(endpoint);
    }
    let count = streams.join_all().await.into_iter().sum::<Result<f64>>()?;
    let per_second = count / began.elapsed().as_secs_f64();
    // Otherwise the server would keep the connections, and their timers, during the next round.
    for endpoint in &endpoints {
        endpoint.close(quinn::VarInt::from_u32(H3_NO_ERROR), b"");
    }
    futures_util::future::join_all(endpoints.iter().map(quinn::Endpoint::wait_idle)).await;
    Ok(Answers::new(count, per_second))
}

const H3_NO_ERROR: u32 = 0x100;

/// Sends one request after the other until `end`, and counts them.
async fn repeat(mut sender: SendRequest<h3_quinn::OpenStreams, Bytes>, port: u16, end: Instant) -> Result<f64> {
    let uri: http::Uri = format!("https://{HOST}:{port}/").parse()?;
    let mut count = 0.0;
    while Instant::now() < end {
        let mut stream = sender.send_request(http::Request::get(uri.clone()).body(())?).await?;
        stream.finish().await?;
        let (status, mut bytes) = (stream.recv_response().await?.status(), 0);
        while let Some(chunk) = stream.recv_data().await? {
            bytes += chunk.remaining();
        }
        ensure!(status == 200 && bytes == BODY.len(), "a response had status {status} and {bytes} bytes");
        count += 1.0;
    }
    Ok(count)
}
