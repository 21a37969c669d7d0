//! OpenID Connect, against a provider that can be made to misbehave. `tests/e2e/browser/sso.py` has real ones.

mod bypass;
mod claims;
mod github;
mod login;
mod logout;
mod pages;
mod providers;
mod renewal;
mod sessions;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use jsonwebtoken::{Algorithm, get_current_timestamp as now};
use percent_encoding::percent_decode_str;
use roo_proxy::{Config, RevocationRecord, RevocationRequest, Revocations};
use serde_json::{Value, json};

use super::jwt::Signer;
use crate::bench::Bench;
use crate::client::{Body, full, request2, text};
use crate::http3;
use crate::upstream::Upstream;

const HOST: &str = "shop.test";
const HTML: (&str, &str) = ("accept", "text/html");

#[derive(Default)]
struct ProviderState {
    is_down: bool,
    /// The PKCE challenge and the ID token of each code that has not been used.
    codes: HashMap<String, (String, String)>,
    userinfo: Value,
    userinfo_status: Option<u16>,
    /// The status and body that a gateway sends instead of UserInfo.
    userinfo_page: Option<(u16, &'static str)>,
    /// Further members of the discovery document.
    discovery: Value,
    /// The client is registered for `client_secret_post`.
    wants_post: bool,
    token_calls: usize,
    token_delay: Option<std::time::Duration>,
    /// The status and body that replace those of the token endpoint.
    token_response: Option<(u16, &'static str)>,
    /// The number of the only valid refresh token; `None` if it issues none.
    refresh_token: Option<u32>,
    refreshed_id_token: Option<String>,
}

/// A provider, a service, and a proxy with certificates for `shop.test` and `blog.test`.
struct Site {
    bench: Bench,
    provider: Upstream,
    state: Arc<Mutex<ProviderState>>,
    signer: Signer,
    service: Upstream,
}

fn parameters(text: &str) -> HashMap<String, String> {
    let pairs = text.rsplit('?').next().unwrap().split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), percent_decode_str(value).decode_utf8_lossy().into())).collect()
}

async fn provide(state: Arc<Mutex<ProviderState>>, keys: Value, request: Request<Incoming>) -> Response<Body> {
    let (head, body) = request.into_parts();
    let form = parameters(&String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()));
    let delay = state.lock().unwrap().token_delay.filter(|_| head.uri.path() == "/token");
    if let Some(delay) = delay {
        tokio::time::sleep(delay).await;
    }
    let (mut state, url) = (state.lock().unwrap(), format!("http://{}", head.headers["host"].to_str().unwrap()));
    let is_client = match head.headers.get("authorization") {
        Some(basic) => !state.wants_post && *basic == format!("Basic {}", STANDARD.encode("shop:a%3Asecret")),
        None => state.wants_post && form.get("client_secret").is_some_and(|secret| secret == "a:secret"),
    };
    if head.uri.path() == "/token" {
        state.token_calls += 1;
        if let Some((status, body)) = state.token_response {
            return Response::builder().status(status).body(full(body)).unwrap();
        }
    }
    if let Some((status, body)) = state.userinfo_page.filter(|_| head.uri.path() == "/userinfo") {
        return Response::builder().status(status).body(full(body)).unwrap();
    }
    let (status, mut body) = match head.uri.path() {
        _ if state.is_down => (503, json!({})),
        "/.well-known/openid-configuration" => (
            200,
            json!({
                "issuer": url, "authorization_endpoint": format!("{url}/authorize?tenant=1"), "jwks_uri": format!("{url}/keys"),
                "token_endpoint": format!("{url}/token"), "userinfo_endpoint": format!("{url}/userinfo"),
            }),
        ),
        "/keys" => (200, keys),
        "/userinfo" => (state.userinfo_status.unwrap_or(200), state.userinfo.clone()),
        "/token" if !is_client => (401, json!({"error": "invalid_client", "error_description": "no such client"})),
        "/token" if form["grant_type"] == "refresh_token" => {
            // A token that is used again revokes its successor.
            let valid = state.refresh_token.filter(|number| form["refresh_token"] == format!("refresh-{number}"));
            state.refresh_token = valid.map(|number| number + 1);
            match valid {
                Some(_) => (200, json!({"id_token": state.refreshed_id_token, "access_token": "opaque"})),
                None => (400, json!({"error": "invalid_grant"})),
            }
        }
        "/token" => {
            let proof = URL_SAFE_NO_PAD.encode(digest(&SHA256, form["code_verifier"].as_bytes()));
            match state.codes.remove(&form["code"]).filter(|(challenge, _)| *challenge == proof) {
                Some((_, token)) => (200, json!({"id_token": token, "access_token": "opaque"})),
                None => (400, json!({"error": "invalid_grant"})),
            }
        }
        _ => (404, json!({})),
    };
    if body.get("access_token").is_some() {
        body["refresh_token"] = state.refresh_token.map(|number| format!("refresh-{number}")).into();
    } else if body.get("issuer").is_some() {
        body.as_object_mut().unwrap().extend(state.discovery.as_object().cloned().unwrap_or_default());
    }
    Response::builder().status(status).body(full(body.to_string())).unwrap()
}

impl Site {
    /// Both hosts admit the addresses of `shop.example`.
    async fn start() -> Site {
        let (signer, state) = (Signer::new(Algorithm::ES256, "one"), Arc::<Mutex<ProviderState>>::default());
        let (shared, keys) = (state.clone(), json!({"keys": [signer.jwk()]}));
        let provider = Upstream::serve(move |request| provide(shared.clone(), keys.clone(), request)).await;
        let bench = http3::start(Config::default());
        let site = Site { bench, provider, state, signer, service: Upstream::echo("shop").await };
        site.join(&site.bench);
        site
    }

    /// Makes a proxy a node of the same cluster.
    fn join(&self, bench: &Bench) {
        bench.control.set_session_secret(&[7; 32]);
        bench.control.set_revocations(Revocations::default());
        bench.routes(&[("shop.test:https", self.rule(json!({}))), ("blog.test:https", self.rule(json!({})))]);
    }

    /// Stores logouts as a node does.
    fn store_logouts(&self) {
        let (sender, mut requests) = tokio::sync::mpsc::channel::<RevocationRequest>(1);
        let control = self.bench.control.clone();
        control.send_revocations_to(sender);
        tokio::spawn(async move {
            let mut records = HashMap::<String, RevocationRecord>::new();
            while let Some((revocation, stored)) = requests.recv().await {
                records.entry(revocation.key().to_owned()).or_default().add(&revocation);
                control.set_revocations(records.clone().into_iter().collect());
                stored.send(()).unwrap();
            }
        });
    }

    /// The document of a rule, with these fields of `auth.oidc` changed.
    fn rule(&self, changes: Value) -> String {
        let mut oidc = json!({
            "issuer": self.provider.url(), "client_id": "shop", "client_secret": "a:secret", "allow": {"domains": "shop.example"},
        });
        oidc.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        json!({"to": self.service.url(), "auth": {"oidc": oidc}}).to_string()
    }

    fn protect(&self, changes: Value) {
        self.bench.only_routes(&[("shop.test:https", self.rule(changes))]);
    }

    /// Ann's claims with these changes; `null` removes one.
    fn claims(&self, changes: &Value) -> Value {
        let mut claims = json!({"iss": self.provider.url(), "aud": "shop", "email": "ann@shop.example", "iat": now()});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        claims
    }

    fn token(&self, changes: Value) -> String {
        self.signer.token(self.claims(&changes))
    }

    /// Plays the provider's login page, and returns the path of the callback. `sign` gets the claims.
    fn authorize(&self, redirect: &Seen, changes: &Value, sign: impl Fn(Value) -> String) -> String {
        assert_eq!(redirect.status, 302, "{}", redirect.body);
        let asked = parameters(redirect.header("location"));
        assert_eq!((&*asked["code_challenge_method"], &*asked["tenant"]), ("S256", "1"));
        let mut claims = self.claims(changes);
        claims.as_object_mut().unwrap().entry("nonce").or_insert(asked["nonce"].as_str().into());
        let code = fastrand::u64(..).to_string();
        self.state.lock().unwrap().codes.insert(code.clone(), (asked["code_challenge"].clone(), sign(claims)));
        format!("/.roo/oidc/callback?code={code}&state={}", asked["state"])
    }

    fn callback(&self, redirect: &Seen, changes: &Value) -> String {
        self.authorize(redirect, changes, |claims| self.signer.token(claims))
    }

    /// Opens `path` in a new browser and logs in. Returns the browser and the response to the callback.
    async fn try_login(&self, path: &str, changes: Value) -> (Browser, Seen) {
        let mut browser = Browser::default();
        let callback = self.callback(&browser.open(&self.bench, path).await, &changes);
        let seen = browser.open(&self.bench, &callback).await;
        (browser, seen)
    }

    async fn login(&self, changes: Value) -> Browser {
        let (browser, seen) = self.try_login("/", changes).await;
        assert_eq!(seen.status, 302, "{}", seen.body);
        browser
    }

    /// The status that a script with the browser's cookies gets.
    async fn status(&self, browser: &Browser, path: &str) -> u16 {
        send(&self.bench, HOST, &format!("GET {path}"), &[("cookie", &browser.cookies())], "").await.status
    }
}

struct Seen {
    status: u16,
    headers: HeaderMap,
    body: String,
}

impl Seen {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    fn outcome(&self) -> (u16, &str) {
        (self.status, self.header("roo-error"))
    }

    /// The target of the page's link with this text.
    fn link(&self, text: &str) -> String {
        let (before, _) = self.body.split_once(&format!("\">{text}</a>")).expect(&self.body);
        before.rsplit('"').next().unwrap().replace("&amp;", "&")
    }

    /// The headers that the service got.
    fn forwarded(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        self.body.parse::<Value>().unwrap()["headers"].take()
    }
}

/// `line` is the method and the path.
async fn send(bench: &Bench, host: &str, line: &str, headers: &[(&'static str, &str)], body: &str) -> Seen {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = request2(method, host, path).map(|_| full(body.to_owned()));
    for (name, value) in headers {
        request.headers_mut().append(*name, http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    let response = bench.https2(host).await.send_request(request).await.unwrap();
    Seen { status: response.status().as_u16(), headers: response.headers().clone(), body: text(response).await }
}

/// The cookies of [`HOST`].
#[derive(Clone, Default)]
struct Browser(BTreeMap<String, String>);

impl Browser {
    fn cookies(&self) -> String {
        self.0.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("; ")
    }

    async fn open(&mut self, bench: &Bench, path: &str) -> Seen {
        let seen = send(bench, HOST, &format!("GET {path}"), &[HTML, ("cookie", &self.cookies())], "").await;
        for line in seen.headers.get_all("set-cookie").iter().map(|line| line.to_str().unwrap()) {
            let (pair, attributes) = line.split_once("; ").unwrap();
            let is_id_token = pair.starts_with("__Secure-");
            let path = if is_id_token { "/.roo/oidc/logout" } else { "/" };
            assert!((is_id_token || pair.starts_with("__Host-")) && pair.len() <= 4096, "{line}");
            assert!(attributes.ends_with(&format!("; Path={path}; Secure; HttpOnly; SameSite=Lax")), "{line}");
            let (name, value) = pair.split_once('=').unwrap();
            self.0.insert(name.to_owned(), value.to_owned());
            self.0.retain(|own, _| own != name || !attributes.starts_with("Max-Age=0;"));
        }
        seen
    }

    /// The name and value of the session cookie.
    fn session(&self) -> Option<(&String, &String)> {
        self.0.iter().find(|(name, _)| !name.starts_with("__Host-roo-oidc-login-"))
    }
}
