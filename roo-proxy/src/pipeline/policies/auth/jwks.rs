//! The signing keys of a route, fetched from a JWKS URL (RFC 7517).
//!
//! An unknown key causes a fetch at most every 5 s. Requests wait for a fetch if the stored keys are older than 6
//! minutes. Up to three redirects are followed, but never from HTTPS to HTTP. A key that cannot be used is logged.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::{ACCEPT, LOCATION, USER_AGENT};
use http::{HeaderValue, StatusCode};
use jsonwebtoken::jwk::{Jwk, KeyAlgorithm};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header};
use roo_route::policy::ServiceUrl;
use roo_route::{Route, Scheme};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::forward::subrequest::{Subrequest, SubrequestClient};
use crate::message::request_id::RequestId;
use crate::router::Entry;
use crate::worker::Worker;

/// The shortest time between two fetches. Any client can ask for one with an unknown `kid`.
const FETCH_INTERVAL: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const REFRESH_AFTER: Duration = Duration::from_secs(5 * 60);

/// Older keys are used only while fetches fail. On an idle route, a request waits for new ones instead.
const STALE_AFTER: Duration = Duration::from_secs(6 * 60);

/// For how long a failed fetch shows that the provider is down.
const DOWN_FOR: Duration = Duration::from_secs(2 * 60);

/// For how long keys are used while the provider cannot be reached.
const USABLE_FOR: Duration = Duration::from_secs(60 * 60);

const REDIRECTS_MAX: usize = 3;
const BODY_BYTES_MAX: usize = 256 * 1024;

/// Keys that one token is tried with, if it has no `kid` or several keys share it.
const CANDIDATES_MAX: usize = 4;

/// Skipped keys that are logged.
const SKIPPED_MAX: usize = 16;

pub(super) struct Jwks {
    route: Arc<str>,
    url: ServiceUrl,
    client: SubrequestClient,
    /// What the client for a redirect takes from the route.
    template: Entry,
    keys: ArcSwapOption<KeySet>,
    version: AtomicU64,
    /// When a fetch failed last.
    failed: ArcSwapOption<Instant>,
    /// When the last fetch ended. Locked during a fetch; a token that a known key verifies never waits for it.
    attempted: Arc<Mutex<Option<Instant>>>,
}

pub(super) struct KeySet {
    keys: Vec<(Jwk, DecodingKey)>,
    /// The `kid` of each key that cannot be used, and why.
    skipped: Vec<(String, String)>,
    fetched: Instant,
}

impl Jwks {
    pub(super) fn new(entry: &Entry, url: &ServiceUrl) -> Jwks {
        let (allow_addresses, tls) = (entry.route.allow_addresses.clone(), entry.route.tls.clone());
        Jwks {
            template: Entry::for_subrequests(entry.origin.clone(), Route { allow_addresses, tls, ..Route::default() }),
            route: entry.origin.clone(),
            url: url.clone(),
            client: SubrequestClient::outgoing(entry, &url.destination),
            keys: ArcSwapOption::empty(),
            version: AtomicU64::new(0),
            failed: ArcSwapOption::empty(),
            attempted: Arc::default(),
        }
    }

    /// Changes after the keys have changed.
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// The keys, unless there are none or they are too old. Starts a refresh in the background if one is due.
    pub(super) fn keys(self: &Arc<Self>, worker: &Rc<Worker>) -> Option<Arc<KeySet>> {
        let keys = self.keys.load_full()?;
        if keys.fetched.elapsed() >= REFRESH_AFTER
            && let Ok(attempted) = self.attempted.clone().try_lock_owned()
        {
            self.start_fetch(worker, attempted);
        }
        self.is_usable(&keys).then_some(keys)
    }

    fn is_usable(&self, keys: &KeySet) -> bool {
        let is_down = || self.failed.load().as_deref().is_some_and(|failed| failed.elapsed() < DOWN_FOR);
        let age = keys.fetched.elapsed();
        age < STALE_AFTER || age < USABLE_FOR && is_down()
    }

    /// Waits for a fetch, unless the last one was too recent. Dropping the future does not end the fetch.
    pub(super) async fn refresh(self: &Arc<Self>, worker: &Rc<Worker>) {
        let attempted = self.attempted.clone().lock_owned().await;
        if let Some(fetch) = self.start_fetch(worker, attempted) {
            // If the task was cancelled, the caller finds no new keys.
            let _ = fetch.await;
        }
    }

    fn start_fetch(
        self: &Arc<Self>,
        worker: &Rc<Worker>,
        mut attempted: OwnedMutexGuard<Option<Instant>>,
    ) -> Option<tokio::task::JoinHandle<()>> {
        if attempted.is_some_and(|ended| ended.elapsed() < FETCH_INTERVAL) {
            return None;
        }
        let (jwks, worker) = (self.clone(), worker.clone());
        Some(tokio::task::spawn_local(async move {
            match jwks.fetch(&worker).await.and_then(|body| KeySet::parse(&body)) {
                Ok(keys) => jwks.store(keys),
                Err(cause) => {
                    tracing::warn!(route = %jwks.route, url = %jwks.url, cause, "cannot fetch the JWKS");
                    jwks.failed.store(Some(Arc::new(Instant::now())));
                }
            }
            *attempted = Some(Instant::now());
        }))
    }

    async fn fetch(&self, worker: &Rc<Worker>) -> Result<Bytes, String> {
        let (deadline, mut url, mut moved) = (Instant::now() + FETCH_TIMEOUT, self.url.clone(), None);
        for _ in 0..=REDIRECTS_MAX {
            let subrequest = Subrequest {
                path_and_query: &url.path_and_query,
                headers: vec![
                    (ACCEPT, HeaderValue::from_static("application/jwk-set+json, application/json")),
                    (USER_AGENT, HeaderValue::from_static("roo")),
                ],
                id: &RequestId::new(),
                timeout: deadline.saturating_duration_since(Instant::now()),
                body_bytes_max: BODY_BYTES_MAX,
            };
            let client: &SubrequestClient = moved.as_ref().unwrap_or(&self.client);
            let response = client.send(worker, subrequest).await.map_err(|failure| client.cause(failure))?;
            let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
            url = match (response.status(), location) {
                (StatusCode::OK, _) => return Ok(response.into_body()),
                (status, Some(location)) if status.is_redirection() => redirected(&url, location)?,
                (status, _) => return Err(format!("the status is {status} instead of 200")),
            };
            moved = Some(SubrequestClient::outgoing(&self.template, &url.destination));
        }
        Err(format!("it redirects more than {REDIRECTS_MAX} times"))
    }

    fn store(&self, new: KeySet) {
        let new = Arc::new(new);
        let old = self.keys.swap(Some(new.clone()));
        if old.as_ref().is_none_or(|old| old.skipped != new.skipped) {
            for (kid, cause) in &new.skipped {
                tracing::warn!(route = %self.route, url = %self.url, kid, cause, "skipped a key of the JWKS");
            }
        }
        if !old.is_some_and(|old| old.keys.iter().map(|key| &key.0).eq(new.keys.iter().map(|key| &key.0))) {
            self.version.fetch_add(1, Ordering::Release);
        }
    }
}

/// Follows no redirect from HTTPS to HTTP, or to a socket.
fn redirected(from: &ServiceUrl, location: &str) -> Result<ServiceUrl, String> {
    let is_path = location.starts_with('/') && !location.starts_with("//");
    let is_url =
        location.starts_with("https://") || location.starts_with("http://") && from.destination.scheme == Scheme::Http;
    let url = if is_path {
        let is_valid = location.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then(|| ServiceUrl { destination: from.destination.clone(), path_and_query: location.to_owned() })
    } else {
        location.parse().ok().filter(|_| is_url)
    };
    url.ok_or_else(|| format!("it redirects to {location:.200}, which is neither a path nor an HTTPS URL"))
}

/// `None` for a key that is not meant for signatures.
fn signing_key(mut value: Value) -> Result<Option<(Jwk, DecodingKey)>, String> {
    let signs = |operation: &Value| operation == "verify" || operation == "sign";
    if value.get("use").is_some_and(|purpose| !purpose.is_null() && purpose != "sig")
        || value["key_ops"].as_array().is_some_and(|operations| !operations.iter().any(signs))
    {
        return Ok(None);
    }
    // Some providers pad their numbers, use the standard alphabet, or give RSA numbers a leading zero.
    for name in ["n", "e", "x", "y"] {
        let Some(Value::String(text)) = value.get_mut(name) else { continue };
        let url_safe = text.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let bytes = URL_SAFE_NO_PAD.decode(url_safe).map_err(|_| format!("{name} is not base64"))?;
        let zeros = if matches!(name, "n" | "e") { bytes.iter().take_while(|byte| **byte == 0).count() } else { 0 };
        *text = URL_SAFE_NO_PAD.encode(&bytes[zeros..]);
    }
    let jwk: Jwk = serde_json::from_value(value).map_err(|error| error.to_string())?;
    let key = DecodingKey::from_jwk(&jwk).map_err(|error| error.to_string())?;
    if key.family() == AlgorithmFamily::Hmac {
        return Err("a symmetric key is no secret once it is published".to_owned());
    }
    Ok(Some((jwk, key)))
}

impl KeySet {
    /// Skips keys that Roo cannot use (RFC 7517 §5).
    fn parse(body: &[u8]) -> Result<KeySet, String> {
        #[derive(Deserialize)]
        struct Listing {
            keys: Vec<Value>,
        }
        let text = roo_util::text::decode(body).map_err(|error| format!("not a key set: {error}"))?;
        let listing: Listing = serde_json::from_str(&text).map_err(|error| format!("not a key set: {error}"))?;
        let mut set = KeySet { keys: Vec::new(), skipped: Vec::new(), fetched: Instant::now() };
        for value in listing.keys {
            let kid = format!("{:.100}", value["kid"].as_str().unwrap_or_default());
            match signing_key(value) {
                Ok(key) => set.keys.extend(key),
                Err(cause) if set.skipped.len() < SKIPPED_MAX => set.skipped.push((kid, cause)),
                Err(_) => {}
            }
        }
        Ok(set)
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn candidates(&self, header: &Header) -> impl Iterator<Item = &DecodingKey> {
        let fits = |(jwk, key): &&(Jwk, DecodingKey)| {
            let (id, algorithm) = (&jwk.common.key_id, jwk.common.key_algorithm);
            key.family() == header.alg.family()
                && algorithm.is_none_or(|algorithm| algorithm == KeyAlgorithm::from(header.alg))
                && (id.is_none() || header.kid.is_none() || *id == header.kid)
        };
        self.keys.iter().filter(fits).take(CANDIDATES_MAX).map(|(_, key)| key)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_redirect_never_leaves_https() {
        let from: ServiceUrl = "https://id.example/keys".parse().unwrap();
        assert_eq!(redirected(&from, "/v2?a").unwrap().to_string(), "https://id.example/v2?a");
        assert_eq!(redirected(&from, "https://cdn.example/k").unwrap().to_string(), "https://cdn.example/k");
        for location in ["http://id.example/keys", "unix:/run/a.sock", "//id.example/", "id.example:80", "/a b"] {
            assert!(redirected(&from, location).is_err(), "{location}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn old_keys_are_used_only_while_the_provider_is_down() {
        let entry = Entry::for_subrequests("test".into(), "http://127.0.0.1:9".parse::<Route>().unwrap());
        let jwks = Jwks::new(&entry, &"http://127.0.0.1:9/keys".parse().unwrap());
        let keys = KeySet { keys: Vec::new(), skipped: Vec::new(), fetched: Instant::now() };
        // Minutes that pass, whether a fetch then fails, and the result.
        for step @ (minutes, fails, is_usable) in [
            (5, false, true),
            (1, false, false),
            (0, true, true),
            (1, false, true),
            (9, false, false),
            (44, true, false),
        ] {
            tokio::time::advance(Duration::from_mins(minutes)).await;
            if fails {
                jwks.failed.store(Some(Arc::new(Instant::now())));
            }
            assert_eq!(jwks.is_usable(&keys), is_usable, "{step:?}");
        }
    }
}
