//! An ACME CA with a movable clock, which Pebble lacks. It treats every name as validated, and checks no signature.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CertifiedIssuer, DnType, IsCa, KeyPair,
};
use rustls_pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::day;
use crate::pebble::ordering_at;
use crate::support::Result;
use crate::support::cluster::Start;
use crate::support::context::Context;

pub struct Ca {
    url: String,
    root: CertifiedIssuer<'static, KeyPair>,
    /// Its clock, in days from now.
    today: AtomicI64,
    /// The certificate of each name's last order.
    signed: Mutex<HashMap<String, String>>,
}

impl Ca {
    /// Serves until the test ends. Returns `start` with the flags that select this CA.
    pub async fn start(context: &Context, start: Start) -> Result<(Arc<Self>, Start)> {
        let (listener, own) = (TcpListener::bind("127.0.0.1:0").await?, ["127.0.0.1".to_owned()]);
        let (own, file) = (rcgen::generate_simple_self_signed(own)?, context.path("ca-server.pem"));
        std::fs::write(&file, own.cert.pem())?;
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key.into())?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ACME root");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let (url, root) = (
            format!("https://{}", listener.local_addr()?),
            CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
        );
        let ca = Arc::new(Self { url, root, today: AtomicI64::new(0), signed: Mutex::default() });
        let (served, tls) = (ca.clone(), TlsAcceptor::from(Arc::new(tls)));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (ca, handshake) = (served.clone(), tls.accept(stream));
                tokio::spawn(async move {
                    let service = service_fn(|request| {
                        let ca = ca.clone();
                        async move { Ok::<_, Infallible>(ca.respond(request).await.expect("an ACME request")) }
                    });
                    let Ok(stream) = handshake.await else { return };
                    let _ = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service)
                        .await;
                });
            }
        });
        let start = ordering_at(start, &format!("{}/directory", ca.url), &file).args(["--acme-challenge", "http-01"]);
        Ok((ca, start))
    }

    pub fn root(&self) -> String {
        self.root.pem()
    }

    pub fn set_day(&self, day: i64) {
        self.today.store(day, SeqCst);
    }

    async fn respond(&self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body: Value = serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap_or_default();
        let decode = |text: &Value| URL_SAFE_NO_PAD.decode(text.as_str().unwrap_or_default());
        let payload: Value = serde_json::from_slice(&decode(&body["payload"])?).unwrap_or_default();
        let (step, name) = head.uri.path()[1..].split_once('/').unwrap_or((&head.uri.path()[1..], ""));
        let name = payload["identifiers"][0]["value"].as_str().unwrap_or(name);
        let (at, identifier) =
            (|step: &str| format!("{}/{step}/{name}", self.url), json!({ "type": "dns", "value": name }));
        let mut signed = self.signed.lock().expect("a lock");
        match step {
            "new-order" => drop(signed.remove(name)),
            "finalize" => drop(signed.insert(name.to_owned(), self.sign(decode(&payload["csr"])?)?)),
            _ => {}
        }
        let body = match step {
            "directory" => json!({ "newNonce": at("nonce"), "newAccount": at("account"), "newOrder": at("new-order") }),
            "new-order" | "order" | "finalize" => json!({
                "status": if signed.contains_key(name) { "valid" } else { "ready" },
                "identifiers": [identifier],
                "authorizations": [at("authorization")],
                "finalize": at("finalize"),
                "certificate": signed.get(name).map(|_| at("certificate")),
            }),
            _ => json!({ "status": "valid", "identifier": identifier, "challenges": [] }),
        };
        let body = signed.get(name).filter(|_| step == "certificate").cloned().unwrap_or_else(|| body.to_string());
        let location = at(if step == "account" { step } else { "order" });
        Ok(Response::builder().header("replay-nonce", "nonce").header("location", location).body(body.into())?)
    }

    /// A certificate for 90 days.
    fn sign(&self, request: Vec<u8>) -> Result<String> {
        let (mut request, today) =
            (CertificateSigningRequestParams::from_der(&request.into())?, self.today.load(SeqCst));
        (request.params.not_before, request.params.not_after) = (day(today - 1).into(), day(today + 90).into());
        Ok(request.signed_by(&self.root)?.pem())
    }
}
