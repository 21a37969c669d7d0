//! The provider's endpoints: discovery, UserInfo, and the keys that verify its tokens.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::StatusCode;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Header, Validation};
use roo_route::Route;
use roo_route::policy::{OidcSettings, web_url};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::github;
use super::service::{Service, TIMEOUT, json_body};
use super::token::TokenEndpoint;
use crate::pipeline::policies::auth::jwks::{Jwks, KeySet};
use crate::router::Entry;
use crate::worker::Worker;

/// For how long the result of a discovery holds. Any client can ask for one by starting a login.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
const CLOCK_SKEW_SECONDS: u64 = 30;

/// With these in the settings, there is no discovery.
const REQUIRED: [&str; 3] = ["authorization_endpoint", "token_endpoint", "jwks_uri"];

/// Why a call or a token failed, in words that the user may see.
#[derive(Clone)]
pub(super) enum Fault {
    Unavailable(String),
    Refused(String),
}

pub(super) struct Provider {
    issuer: String,
    is_github: bool,
    /// The members of the discovery document that follow from the settings.
    configured: Value,
    /// `None` if the issuer is too long for it.
    discovery: Option<Service>,
    /// What the clients of the endpoints take from the route.
    template: Entry,
    last: ArcSwapOption<Endpoints>,
    /// When the last discovery ended, and how. Locked during a discovery; a session needs it only for a renewal.
    attempt: Mutex<Option<(Instant, Discovered)>>,
}

type Discovered = Result<Arc<Endpoints>, Fault>;

/// What a discovery document says.
pub(super) struct Endpoints {
    document: Value,
    pub(super) authorization: String,
    pub(super) end_session: Option<String>,
    pub(super) token: TokenEndpoint,
    pub(super) userinfo: Option<Service>,
    /// GitHub has none.
    jwks: Option<Arc<Jwks>>,
}

impl Provider {
    pub(super) fn new(entry: &Entry, settings: &OidcSettings) -> Provider {
        let (allow_addresses, tls) = (entry.route.allow_addresses.clone(), entry.route.tls.clone());
        let url = format!("{}/.well-known/openid-configuration", settings.issuer.trim_end_matches('/'));
        let mut configured = if settings.is_github() { github::document(&settings.issuer) } else { json!({}) };
        for (name, url) in settings.endpoints.iter() {
            configured[format!("{name}_{}", if name == "jwks" { "uri" } else { "endpoint" })] = url.as_str().into();
        }
        Provider {
            issuer: settings.issuer.clone(),
            is_github: settings.is_github(),
            configured,
            discovery: web_url(&url).map(|url| Service::new(entry, url)),
            template: Entry::for_subrequests(entry.origin.clone(), Route { allow_addresses, tls, ..Route::default() }),
            last: ArcSwapOption::empty(),
            attempt: Mutex::default(),
        }
    }

    /// Fails while the provider is down.
    pub(super) async fn discover(&self, worker: &Rc<Worker>) -> Discovered {
        let mut attempt = self.attempt.lock().await;
        if let Some((_, result)) = attempt.as_ref().filter(|(ended, _)| ended.elapsed() < DISCOVERY_INTERVAL) {
            return result.clone();
        }
        let result = self.fetch(worker).await.map_err(|cause| {
            tracing::warn!(route = %self.template.origin, issuer = self.issuer, cause, "OpenID Connect discovery failed");
            Fault::Unavailable(format!("The provider {} is not available: {cause}. Check auth.oidc.issuer.", self.issuer))
        });
        *attempt = Some((Instant::now(), result.clone()));
        result
    }

    pub(super) async fn last_or_discover(&self, worker: &Rc<Worker>) -> Discovered {
        match self.last.load_full() {
            Some(last) => Ok(last),
            None => self.discover(worker).await,
        }
    }

    async fn document(&self, worker: &Rc<Worker>) -> Result<Value, String> {
        if self.is_github || REQUIRED.iter().all(|name| self.configured[name].is_string()) {
            return Ok(json!({ "issuer": self.issuer }));
        }
        let response =
            self.discovery.as_ref().ok_or("its URL is too long")?.call(worker, "", None, None, TIMEOUT).await?;
        let (status, document) = (response.status(), json_body(&response));
        if status != StatusCode::OK || !document.is_object() {
            return Err(format!("the response to discovery ({status}) is not a discovery document"));
        }
        if document["issuer"] != *self.issuer {
            return Err(format!("its discovery document has the issuer {:.200}", document["issuer"].to_string()));
        }
        Ok(document)
    }

    async fn fetch(&self, worker: &Rc<Worker>) -> Result<Arc<Endpoints>, String> {
        let mut document = self.document(worker).await?;
        for (name, value) in self.configured.as_object().into_iter().flatten() {
            document[name] = value.clone();
        }
        if let Some(last) = self.last.load_full().filter(|last| last.document == document) {
            return Ok(last);
        }
        let url = |name: &str| {
            let allows_http = self.issuer.starts_with("http://") || self.configured[name].is_string();
            let text = document[name].as_str().filter(|url| allows_http || url.starts_with("https://"));
            let url = text.and_then(|text| Some((text.to_owned(), web_url(text)?)));
            url.ok_or_else(|| format!("its discovery document has no valid HTTPS URL as {name}"))
        };
        let service = |name| url(name).map(|(_, url)| Service::new(&self.template, url));
        let supports = |method| lists(&document, "token_endpoint_auth_methods_supported", method);
        let posts_secret = supports("client_secret_post") && !supports("client_secret_basic");
        let jwks = if self.is_github { None } else { Some(url("jwks_uri")?.1) };
        let endpoints = Arc::new(Endpoints {
            authorization: url("authorization_endpoint")?.0,
            end_session: url("end_session_endpoint").ok().map(|(text, _)| text),
            token: TokenEndpoint::new(service("token_endpoint")?, posts_secret),
            userinfo: service("userinfo_endpoint").ok(),
            jwks: jwks.map(|url| Arc::new(Jwks::new(&self.template, &url))),
            document,
        });
        self.last.store(Some(endpoints.clone()));
        Ok(endpoints)
    }
}

fn lists(document: &Value, list: &str, item: &str) -> bool {
    document[list].as_array().is_some_and(|items| items.iter().any(|own| own == item))
}

impl Endpoints {
    /// Whether a list of the discovery document has this item.
    pub(super) fn lists(&self, list: &str, item: &str) -> bool {
        lists(&self.document, list, item)
    }

    /// `null` if the provider has no such endpoint, or does not accept this client's tokens there. If it `has_worked` for this
    /// session, each error page of a gateway is an outage.
    pub(super) async fn userinfo(
        &self,
        worker: &Rc<Worker>,
        access_token: &str,
        has_worked: bool,
    ) -> Result<Value, Fault> {
        let Some(service) = &self.userinfo else { return Ok(Value::Null) };
        let unavailable =
            |cause| Fault::Unavailable(format!("The provider's UserInfo endpoint is not available: {cause}."));
        let response = service
            .call(worker, "", Some(format!("Bearer {access_token}")), None, TIMEOUT)
            .await
            .map_err(unavailable)?;
        let (claims, body) = (json_body(&response), response.body().trim_ascii());
        // A provider may answer 404 for a deleted user, and so does a gateway that has lost the provider's route.
        let is_from_gateway = response.headers().contains_key("roo-error") || !claims.is_object() && !body.is_empty();
        match response.status().as_u16() {
            200 if body.starts_with(b"<") => Err(unavailable("its response is not JSON".to_owned())),
            200 => Ok(claims),
            status if is_from_gateway && (has_worked || status == 404) => {
                Err(unavailable(response.status().to_string()))
            }
            408 | 429 | 500.. => Err(unavailable(response.status().to_string())),
            _ => Ok(Value::Null),
        }
    }

    /// The claims of a token that the provider has signed for one of `audience`. The caller decides whether it needs `exp`.
    pub(super) async fn verify(&self, worker: &Rc<Worker>, token: &[u8], audience: &[String]) -> Result<Value, Fault> {
        let invalid = |why: &str| Fault::Refused(format!("The provider's token is not valid: {why}."));
        // This refuses `alg: none`. A key set has no symmetric keys, so no HMAC is accepted either.
        let header = jsonwebtoken::decode_header(token).map_err(|_| invalid("it is malformed"))?;
        let jwks = self.jwks.as_ref().ok_or_else(|| invalid(UNKNOWN_KEY))?;
        let decode = || jwks.keys(worker).map(|keys| decode(token, &header, &keys, audience));
        let mut decoded = decode();
        if matches!(decoded, None | Some(Err(UNKNOWN_KEY))) {
            jwks.refresh(worker).await;
            decoded = decode();
        }
        let decoded = decoded.ok_or_else(|| Fault::Unavailable("The provider's keys are not available.".to_owned()))?;
        let claims = decoded.map_err(invalid)?;
        if claims["iss"] != self.document["issuer"] {
            return Err(invalid("its issuer is not auth.oidc.issuer"));
        }
        Ok(claims)
    }
}

const UNKNOWN_KEY: &str = "no key of the provider's JWKS has signed it";

fn decode(token: &[u8], header: &Header, keys: &KeySet, audience: &[String]) -> Result<Value, &'static str> {
    let mut validation = Validation::new(header.alg);
    (validation.leeway, validation.validate_nbf) = (CLOCK_SKEW_SECONDS, true);
    validation.set_audience(audience);
    validation.set_required_spec_claims(&["aud"]);
    for key in keys.candidates(header) {
        let error = match jsonwebtoken::decode(token, key, &validation) {
            Ok(decoded) => return Ok(decoded.claims),
            Err(error) => error,
        };
        return Err(match error.kind() {
            ErrorKind::InvalidSignature => continue,
            ErrorKind::ExpiredSignature | ErrorKind::ImmatureSignature => {
                "it has expired or is not valid yet; check the clocks"
            }
            ErrorKind::InvalidAudience | ErrorKind::MissingRequiredClaim(_) => {
                "its audience is not auth.oidc.client_id"
            }
            _ => "it is malformed",
        });
    }
    Err(UNKNOWN_KEY)
}
