//! An OpenID Connect provider with one user, and a client that logs in at it.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde_json::json;

use crate::support::api::{Answer, request};
use crate::support::upstream::Upstream;

pub const CLIENT: &str = "bench";
pub const DOMAIN: &str = "shop.example";

pub async fn start() -> Result<Upstream> {
    let key = Arc::new(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)?);
    Upstream::serve(move |request| {
        let key = key.clone();
        async move { answer(&key, request).await.unwrap_or_else(|error| Response::new(error.to_string().into())) }
    })
    .await
}

/// The authorization code is the nonce, so the provider has no state.
async fn answer(key: &EcdsaKeyPair, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let (url, form) = (format!("http://{}", head.headers["host"].to_str()?), body.collect().await?.to_bytes());
    let body = match head.uri.path() {
        "/keys" => {
            let [x, y] = [1..33, 33..65].map(|range| URL_SAFE_NO_PAD.encode(&key.public_key().as_ref()[range]));
            json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y }] })
        }
        "/token" => {
            let claims = json!({
                "iss": url, "aud": CLIENT, "sub": "anna", "email": format!("anna@{DOMAIN}"), "email_verified": true,
                "exp": 4_000_000_000_u64, "nonce": parameter(str::from_utf8(&form)?, "code"),
            });
            let parts = [json!({ "alg": "ES256", "kid": "k" }), claims];
            let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
            let signature = URL_SAFE_NO_PAD.encode(key.sign(&SystemRandom::new(), signed.as_bytes())?);
            let opaque = || std::iter::repeat_with(fastrand::alphanumeric).take(64).collect::<String>();
            json!({
                "token_type": "Bearer", "expires_in": 86_400, "id_token": format!("{signed}.{signature}"),
                "access_token": opaque(), "refresh_token": opaque(),
            })
        }
        _ => json!({
            "issuer": url, "authorization_endpoint": format!("{url}/authorize"), "token_endpoint": format!("{url}/token"),
            "jwks_uri": format!("{url}/keys"), "id_token_signing_alg_values_supported": ["ES256"],
        }),
    };
    Ok(Response::builder().header("content-type", "application/json").body(body.to_string().into())?)
}

/// Logs in by the paths `start` and `callback`, and returns the session's cookies.
pub async fn log_in(
    host: &str,
    [start, callback]: [&str; 2],
    send: impl AsyncFn(Request<Bytes>) -> Result<Answer>,
) -> Result<String> {
    let redirect = send(request(Method::GET, host, start, "")).await?;
    let asked = |name| parameter(redirect.header("location"), name).with_context(|| redirect.text());
    let mut second =
        request(Method::GET, host, &format!("{callback}?code={}&state={}", asked("nonce")?, asked("state")?), "");
    second.headers_mut().insert("cookie", cookies(&redirect).parse()?);
    let done = send(second).await?;
    ensure!(done.status == 302, "the login failed: {}", done.text());
    Ok(cookies(&done))
}

fn cookies(answer: &Answer) -> String {
    let pairs = answer.headers.get_all("set-cookie").iter().filter_map(|line| line.to_str().ok()?.split(';').next());
    pairs.filter(|pair| pair.split_once('=').is_some_and(|(_, value)| !value.is_empty())).collect::<Vec<_>>().join("; ")
}

fn parameter<'a>(query: &'a str, name: &str) -> Option<&'a str> {
    query.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}
