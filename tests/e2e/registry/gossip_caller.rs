//! The calling side of a gossip exchange, for messages that no Roo would send.

use std::fmt::Write as _;
use std::num::NonZeroU32;
use std::sync::Arc;

use anyhow::Context as _;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::pbkdf2;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use roo_discovery::Record;
use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::gossip::KEY;
use crate::support::Result;

const ALPN: &[u8] = b"roo-gossip/2";
const GREETING_BYTES: usize = 45;

pub(super) struct Caller(TlsStream<TcpStream>);

impl Caller {
    pub(super) async fn connect(address: &str) -> Result<Self> {
        let connector = TlsConnector::from(Arc::new(tls_config()?));
        let mut stream = TcpStream::connect(address).await?;
        stream.read_exact(&mut [0; GREETING_BYTES]).await?;

        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(Self(connector.connect(name, stream).await?))
    }

    /// Sends a state with these entries, and returns the response.
    pub(super) async fn ask(&mut self, entries: &str) -> Result<Value> {
        let request = format!(r#"{{"state":{{"from":1,"entries":[{entries}]}}}}"#);
        self.0.write_u32(request.len().try_into()?).await?;
        self.0.write_all(request.as_bytes()).await?;
        self.0.flush().await?;

        let mut response = vec![0; self.0.read_u32().await?.try_into()?];
        self.0.read_exact(&mut response).await?;
        Ok(serde_json::from_slice(&response)?)
    }
}

/// The entry of a member with these records in JSON. Each `seed` gives another member.
pub(super) fn signed_entry(seed: u8, records: &[String]) -> Result<String> {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[seed; 32])?;
    let key = pair.public_key().as_ref();
    let id = u64::from_be_bytes(digest(&SHA256, key).as_ref()[..8].try_into()?);

    // The digest is that of the records as Roo writes them.
    let records = records.join(",");
    let parsed: Vec<Record> = serde_json::from_str(&format!("[{records}]"))?;
    let records_digest = hex(digest(&SHA256, &serde_json::to_vec(&parsed)?).as_ref());

    let counters = r#""heartbeat":1,"version":1,"ttl_ms":600000"#;
    let signed = format!(r#"["roo-gossip member",{{{counters},"port":9}},"{records_digest}",["127.0.0.1"]]"#);
    let signature = hex(pair.sign(signed.as_bytes()).as_ref());
    let key = hex(key);

    let proof =
        format!(r#"{{"key":"{key}","records":"{records_digest}","ips":["127.0.0.1"],"signature":"{signature}"}}"#);
    Ok(format!(r#"{{"id":{id},"address":"127.0.0.1:9",{counters},"age_ms":0,"records":[{records}],"proof":{proof}}}"#))
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// Authenticates with the key pair that members derive from the gossip key.
fn tls_config() -> Result<ClientConfig> {
    let mut seed = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, NonZeroU32::try_from(100_000)?, ALPN, KEY.as_bytes(), &mut seed);
    let private = Ed25519KeyPair::from_seed_unchecked(&seed)?.to_pkcs8v1()?.as_ref().to_vec();

    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let signer = provider.key_provider.load_private_key(PrivatePkcs8KeyDer::from(private).into())?;
    let public = signer.public_key().context("the key has no public part")?.to_vec();
    let own = Arc::new(CertifiedKey::new(vec![public.into()], signer));

    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyRawKey))
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(own)));
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(config)
}

/// The listener is the test's own agent.
#[derive(Debug)]
struct AnyRawKey;

type Verified = std::result::Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AnyRawKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Verified {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
