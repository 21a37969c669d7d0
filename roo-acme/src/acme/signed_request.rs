//! Signed requests that the ACME library has no word for: looking at what the account has ordered, registering or
//! changing to a key that was stored before, and revoking with a certificate's key.

use std::sync::{Mutex, MutexGuard, PoisonError};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, LINK, LOCATION};
use http::{HeaderMap, Method, Request, Response};
use instant_acme::{BodyWrapper, Error, Problem};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::error::Fault;
use super::http::Https;
use super::key::Key;
use super::nonce::{NONCES_MAX, is_of_nonce};
use crate::config::ca_list::ExternalAccount;

/// Speaks for an account (RFC 8555 section 6).
pub(super) struct Caller {
    http: Https,
    directory: String,
    /// What is there, once it was asked for.
    found: OnceCell<Directory>,
    /// What the last answer has given for the next request.
    nonce: Mutex<Option<String>>,
    /// The account's URL; empty before it is registered, and for a certificate's key.
    account: String,
    key: Key,
}

/// Where things are (RFC 8555 section 7.1.1).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Directory {
    new_nonce: String,
    new_account: String,
    key_change: Option<String>,
    revoke_cert: Option<String>,
}

impl Caller {
    pub(super) fn new(http: Https, directory: &str, account: &str, key: Key) -> Self {
        let (found, nonce) = (OnceCell::new(), Mutex::default());
        Self { http, directory: directory.to_owned(), found, nonce, account: account.to_owned(), key }
    }

    /// The account's URL.
    pub(super) fn account(&self) -> &str {
        &self.account
    }

    /// Registers an account with the present key and agrees to the CA's terms (RFC 8555 section 7.3); returns its URL.
    pub(super) async fn register(&self, contact: Option<&str>, eab: Option<&ExternalAccount>) -> Result<String, Fault> {
        let Directory { new_account, .. } = self.directory().await?;
        let mut request = json!({ "contact": contact.as_slice(), "termsOfServiceAgreed": true });
        if let Some(eab) = eab {
            request["externalAccountBinding"] = binding(eab, &self.key, new_account);
        }
        location_in(self.post(new_account, Some(&request)).await?.headers())
    }

    /// The URL of the account with the present key, if the CA has one.
    pub(super) async fn find_its_own(&self) -> Result<Option<String>, Fault> {
        self.find(&self.key).await?.map(|response| location_in(response.headers())).transpose()
    }

    /// Whether the CA confirms that the account is deactivated, revoked or unknown (RFC 8555 section 7.3.6), or that it has
    /// no account with this key, as after a restore from before a key rollover.
    pub(super) async fn is_deactivated(&self) -> bool {
        match self.look::<Value>(&self.account).await {
            Ok(account) => account["status"] == "deactivated" || account["status"] == "revoked",
            Err(fault) if matches!(fault, Fault::AccountGone { .. }) || fault.is_of_type("unauthorized") => true,
            Err(Fault::Refused { .. }) => matches!(self.existing(&self.key).await, Err(Fault::AccountGone { .. })),
            Err(_) => false,
        }
    }

    /// The URLs of the account's orders as the CA lists them (RFC 8555 section 7.1.2.1), of very many the last;
    /// `None` if it keeps no list.
    pub(super) async fn orders(&self) -> Result<Option<Vec<String>>, Fault> {
        #[derive(Deserialize)]
        struct Account {
            orders: Option<String>,
        }
        /// As the RFC has it, and as step-ca has it.
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Page {
            Named { orders: Vec<String> },
            Bare(Vec<String>),
        }
        let Account { orders: Some(first) } = self.look(&self.account).await? else { return Ok(None) };
        let (mut next, mut listed) = (Some(first), Vec::new());
        for _ in 0..PAGES_MAX {
            let Some(url) = next else { break };
            let page = self.post(&url, None).await?;
            // A list that can't be read is none.
            let Ok(Page::Named { orders } | Page::Bare(orders)) = parse(&page) else { return Ok(None) };
            listed.extend(orders);
            listed.drain(..listed.len().saturating_sub(LISTED_MAX));
            next = next_page(page.headers());
        }
        Ok(Some(listed))
    }

    /// What the CA shows at `url` (POST-as-GET, RFC 8555 section 6.3).
    pub(super) async fn look<T: DeserializeOwned>(&self, url: &str) -> Result<T, Fault> {
        parse(&self.post(url, None).await?)
    }

    /// Whether the CA has an account with this key (RFC 8555 section 7.3.1).
    pub(super) async fn knows(&self, key: &Key) -> Result<bool, Fault> {
        Ok(self.find(key).await?.is_some())
    }

    async fn existing(&self, key: &Key) -> Result<Response<Bytes>, Fault> {
        let Directory { new_account, .. } = self.directory().await?;
        let existing = json!({ "onlyReturnExisting": true });
        self.post_by(key, &json!({ "jwk": key.jwk() }), new_account, Some(&existing)).await
    }

    async fn find(&self, key: &Key) -> Result<Option<Response<Bytes>>, Fault> {
        match self.existing(key).await {
            Ok(response) => Ok(Some(response)),
            Err(Fault::AccountGone { .. } | Fault::Refused { .. } | Fault::Unwilling { .. }) => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    /// Whether the CA has an account with the present key.
    pub(super) async fn knows_its_own(&self) -> Result<bool, Fault> {
        self.knows(&self.key).await
    }

    /// Puts `next` in the place of the account's key (RFC 8555 section 7.3.5).
    pub(super) async fn change_key(&self, next: &Key) -> Result<(), Fault> {
        let Some(url) = &self.directory().await?.key_change else {
            return Err(Fault::refused("it does not support account key rollover"));
        };
        let protected = json!({ "alg": next.algorithm(), "jwk": next.jwk(), "url": url });
        let change = json!({ "account": self.account, "oldKey": self.key.jwk() });
        self.post(url, Some(&next.signed(&protected, Some(&change))?)).await.map(drop)
    }

    /// Has the CA revoke a certificate (RFC 8555 section 7.6). One that was revoked before is no error.
    pub(super) async fn revoke(&self, leaf: &[u8], reason: u8) -> Result<(), Fault> {
        let Some(url) = &self.directory().await?.revoke_cert else {
            return Err(Fault::refused("it does not support revocation"));
        };
        let request = json!({ "certificate": BASE64_URL_SAFE_NO_PAD.encode(leaf), "reason": reason });
        match self.post(url, Some(&request)).await {
            Err(fault) if !fault.is_of_type("alreadyRevoked") => Err(fault),
            _ => Ok(()),
        }
    }

    async fn post(&self, url: &str, payload: Option<&Value>) -> Result<Response<Bytes>, Fault> {
        let who =
            if self.account.is_empty() { json!({ "jwk": self.key.jwk() }) } else { json!({ "kid": self.account }) };
        self.post_by(&self.key, &who, url, payload).await
    }

    /// Posts `payload`, or asks by an empty one, signed by `who`. A nonce that is not taken is followed by another, which
    /// the CA gives with its refusal (RFC 8555 section 6.5).
    async fn post_by(
        &self,
        key: &Key,
        who: &Value,
        url: &str,
        payload: Option<&Value>,
    ) -> Result<Response<Bytes>, Fault> {
        let left = self.left_nonce().take();
        let mut nonce = match left {
            Some(nonce) => nonce,
            None => nonce_in(self.ask(Method::HEAD, &self.directory().await?.new_nonce).await?.headers())?,
        };
        for _ in 0..NONCES_MAX {
            let mut protected = json!({ "alg": key.algorithm(), "nonce": nonce, "url": url });
            if let (Some(protected), Some(who)) = (protected.as_object_mut(), who.as_object()) {
                protected.extend(who.clone());
            }
            let body = key.signed(&protected, payload)?.to_string();
            let request =
                Request::builder().method(Method::POST).uri(url).header(CONTENT_TYPE, "application/jose+json");
            let answer =
                self.http.clone().exchange(request.body(body.into_bytes().into()).map_err(Error::from)?).await?;
            if answer.status().is_success() {
                *self.left_nonce() = nonce_in(answer.headers()).ok();
                return Ok(answer);
            }
            let problem: Problem = parse(&answer)?;
            if !is_of_nonce(&problem) {
                return Err(Fault::from(&problem));
            }
            nonce = nonce_in(answer.headers())?;
        }
        Err(Fault::Unreachable { reason: "it keeps rejecting its own nonces".to_owned() })
    }

    fn left_nonce(&self) -> MutexGuard<'_, Option<String>> {
        self.nonce.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn directory(&self) -> Result<&Directory, Fault> {
        self.found.get_or_try_init(async || parse(&self.ask(Method::GET, &self.directory).await?)).await
    }

    async fn ask(&self, method: Method, url: &str) -> Result<Response<Bytes>, Fault> {
        let request = Request::builder().method(method).uri(url).body(BodyWrapper::default()).map_err(Error::from)?;
        Ok(self.http.clone().exchange(request).await?)
    }
}

/// The JWS that binds `key` to an external account (RFC 8555 section 7.3.4).
fn binding(eab: &ExternalAccount, key: &Key, url: &str) -> Value {
    let protected = BASE64_URL_SAFE_NO_PAD.encode(json!({ "alg": "HS256", "kid": eab.key_id, "url": url }).to_string());
    let payload = BASE64_URL_SAFE_NO_PAD.encode(key.jwk().to_string());
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &eab.hmac), format!("{protected}.{payload}").as_bytes());
    json!({ "protected": protected, "payload": payload, "signature": BASE64_URL_SAFE_NO_PAD.encode(mac) })
}

fn location_in(headers: &HeaderMap) -> Result<String, Fault> {
    let url = headers.get(LOCATION).and_then(|value| value.to_str().ok());
    url.map(str::to_owned).ok_or_else(|| Fault::Unreachable { reason: "it returned no account URL".to_owned() })
}

fn parse<T: DeserializeOwned>(answer: &Response<Bytes>) -> Result<T, Fault> {
    Ok(serde_json::from_slice(answer.body()).map_err(Error::from)?)
}

fn nonce_in(headers: &HeaderMap) -> Result<String, Fault> {
    let nonce = headers.get("replay-nonce").and_then(|value| value.to_str().ok());
    nonce.map(str::to_owned).ok_or_else(|| Fault::Unreachable { reason: "it returned no nonce".to_owned() })
}

/// The URL of the relation `next` (RFC 8288 section 3); there may be several fields, and several links in one.
fn next_page(headers: &HeaderMap) -> Option<String> {
    let fields = headers.get_all(LINK).into_iter().filter_map(|field| field.to_str().ok());
    fields.flat_map(|field| field.split(',')).find_map(|link| {
        let (url, parameters) = link.trim().strip_prefix('<')?.split_once('>')?;
        let is_next = |parameter: &str| matches!(parameter.trim(), "rel=\"next\"" | "rel=next");
        parameters.split(';').any(is_next).then(|| url.to_owned())
    })
}

/// CAs list a few to hundreds of orders on a page.
const PAGES_MAX: usize = 1_000;

/// URLs of orders that are kept.
const LISTED_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_next_page_is_found_among_links() {
        let next = |fields: &[&str]| {
            let fields = fields.iter().map(|field| (LINK, field.parse().unwrap()));
            next_page(&fields.collect())
        };
        let index = "<https://ca.example/dir>;rel=\"index\"";
        let page = "<https://ca.example/orders?cursor=2>; rel=\"next\"";
        assert_eq!(next(&[index, page]).as_deref(), Some("https://ca.example/orders?cursor=2"));
        assert_eq!(next(&[&format!("{index}, {page}")]).as_deref(), Some("https://ca.example/orders?cursor=2"));
        for none in [&[][..], &[index], &["nonsense"], &["<open;rel=\"next\""]] {
            assert_eq!(next(none), None, "{none:?}");
        }
    }
}
