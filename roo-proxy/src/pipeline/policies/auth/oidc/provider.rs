//! Calls to the provider: discovery, the token endpoint and UserInfo. Also verifies its tokens.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, StatusCode};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Header, Validation};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::forward::subrequest::{Subrequest, SubrequestClient};
use crate::message::request_id::RequestId;
use crate::pipeline::policies::auth::jwks::{Jwks, KeySet};
use crate::route::Route;
use crate::route::policy::{OidcSettings, ServiceUrl, web_url};
use crate::router::Entry;
use crate::worker::Worker;

/// For how long the result of a discovery holds. Any client can ask for one by starting a login.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 256 * 1024;
const CLOCK_SKEW_SECONDS: u64 = 30;

/// All but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why a call or a token failed, in words that the user may see.
#[derive(Clone)]
pub(super) enum Fault {
    Unavailable(String),
    Refused(String),
}

pub(super) struct Provider {
    issuer: String,
    /// `None` if the issuer is too long for it.
    discovery: Option<Service>,
    /// What the clients of the endpoints take from the route.
    template: Entry,
    last: ArcSwapOption<Endpoints>,
    /// When the last discovery ended, and how. Locked during a discovery; a request with a session never waits for it.
    attempt: Mutex<Option<(Instant, Discovered)>>,
}

type Discovered = Result<Arc<Endpoints>, Fault>;

/// What a discovery document says.
pub(super) struct Endpoints {
    document: Value,
    pub(super) authorization: String,
    pub(super) end_session: Option<String>,
    token: Service,
    userinfo: Option<Service>,
    jwks: Arc<Jwks>,
}

struct Service {
    url: ServiceUrl,
    client: SubrequestClient,
}

impl Provider {
    pub(super) fn new(entry: &Entry, settings: &OidcSettings) -> Provider {
        let (allow_addresses, tls) = (entry.route.allow_addresses.clone(), entry.route.tls.clone());
        let url = format!("{}/.well-known/openid-configuration", settings.issuer.trim_end_matches('/'));
        Provider {
            issuer: settings.issuer.clone(),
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

    async fn fetch(&self, worker: &Rc<Worker>) -> Result<Arc<Endpoints>, String> {
        let (status, document) = self.discovery.as_ref().ok_or("its URL is too long")?.call(worker, None, None).await?;
        if status != StatusCode::OK || !document.is_object() {
            return Err(format!("the response to discovery ({status}) is not a discovery document"));
        }
        if document["issuer"] != *self.issuer {
            return Err(format!("its discovery document has the issuer {:.200}", document["issuer"].to_string()));
        }
        if let Some(last) = self.last.load_full().filter(|last| last.document == document) {
            return Ok(last);
        }
        let url = |name: &str| {
            let text =
                document[name].as_str().filter(|url| url.starts_with("https://") || self.issuer.starts_with("http://"));
            let url = text.and_then(|text| Some((text.to_owned(), web_url(text)?)));
            url.ok_or_else(|| format!("its discovery document has no valid HTTPS URL as {name}"))
        };
        let service = |name| url(name).map(|(_, url)| Service::new(&self.template, url));
        let endpoints = Arc::new(Endpoints {
            authorization: url("authorization_endpoint")?.0,
            end_session: url("end_session_endpoint").ok().map(|(text, _)| text),
            token: service("token_endpoint")?,
            userinfo: service("userinfo_endpoint").ok(),
            jwks: Arc::new(Jwks::new(&self.template, &url("jwks_uri")?.1)),
            document,
        });
        self.last.store(Some(endpoints.clone()));
        Ok(endpoints)
    }
}

impl Endpoints {
    /// The token response for an authorization code.
    pub(super) async fn redeem(
        &self,
        worker: &Rc<Worker>,
        settings: &OidcSettings,
        grant: &[(&str, &str)],
    ) -> Result<Value, Fault> {
        let (id, secret) = (settings.client_id.as_str(), settings.client_secret.as_str());
        let methods = self.document["token_endpoint_auth_methods_supported"].as_array();
        let supports = |method: &str| methods.is_some_and(|methods| methods.iter().any(|own| own == method));
        let (authorization, body) = if supports("client_secret_post") && !supports("client_secret_basic") {
            (None, form(&[grant, &[("client_id", id), ("client_secret", secret)]].concat()))
        } else {
            let pair = format!("{}:{}", utf8_percent_encode(id, ENCODED), utf8_percent_encode(secret, ENCODED));
            (Some(format!("Basic {}", STANDARD.encode(pair))), form(grant))
        };
        let unavailable =
            |cause| Fault::Unavailable(format!("The provider's token endpoint is not available: {cause}."));
        let (status, response) = self.token.call(worker, authorization, Some(body)).await.map_err(unavailable)?;
        let error = response["error"].as_str().unwrap_or(status.as_str());
        match status.as_u16() {
            200 => Ok(response),
            500.. => Err(unavailable(status.to_string())),
            _ if error == "invalid_grant" => Err(Fault::Refused("The code has expired or was used before.".to_owned())),
            _ => Err(Fault::Refused(format!(
                "The provider refused the code ({error:.100}). Check auth.oidc.client_id and auth.oidc.client_secret."
            ))),
        }
    }

    /// `null` if the provider has no such endpoint, or does not accept this client's tokens there.
    pub(super) async fn userinfo(&self, worker: &Rc<Worker>, access_token: &str) -> Result<Value, Fault> {
        let Some(service) = &self.userinfo else { return Ok(Value::Null) };
        let unavailable =
            |cause| Fault::Unavailable(format!("The provider's UserInfo endpoint is not available: {cause}."));
        let (status, claims) =
            service.call(worker, Some(format!("Bearer {access_token}")), None).await.map_err(unavailable)?;
        match status.as_u16() {
            200 => Ok(claims),
            408 | 429 | 500.. => Err(unavailable(status.to_string())),
            _ => Ok(Value::Null),
        }
    }

    /// The claims of a token that the provider has signed for one of `audience`. The caller decides whether it needs `exp`.
    pub(super) async fn verify(&self, worker: &Rc<Worker>, token: &[u8], audience: &[String]) -> Result<Value, Fault> {
        let invalid = |why: &str| Fault::Refused(format!("The provider's token is not valid: {why}."));
        // This refuses `alg: none`. A key set has no symmetric keys, so no HMAC is accepted either.
        let header = jsonwebtoken::decode_header(token).map_err(|_| invalid("it is malformed"))?;
        let decode = || self.jwks.keys(worker).map(|keys| decode(token, &header, &keys, audience));
        let mut decoded = decode();
        if matches!(decoded, None | Some(Err(UNKNOWN_KEY))) {
            self.jwks.refresh(worker).await;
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

impl Service {
    fn new(entry: &Entry, url: ServiceUrl) -> Service {
        Service { client: SubrequestClient::outgoing(entry, &url.destination), url }
    }

    /// A `GET`, or a `POST` of `form`. A body that is not JSON is returned as `null`.
    async fn call(
        &self,
        worker: &Rc<Worker>,
        authorization: Option<String>,
        form: Option<String>,
    ) -> Result<(StatusCode, Value), String> {
        let mut headers =
            vec![(ACCEPT, HeaderValue::from_static("application/json")), (USER_AGENT, HeaderValue::from_static("roo"))];
        headers.extend(authorization.and_then(|value| Some((AUTHORIZATION, value.try_into().ok()?))));
        if form.is_some() {
            headers.push((CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")));
        }
        let request = Subrequest {
            path_and_query: &self.url.path_and_query,
            headers,
            id: &RequestId::new(),
            timeout: TIMEOUT,
            body_bytes_max: BODY_BYTES_MAX,
        };
        let response = self.client.send_with_body(worker, request, form.map(Into::into)).await;
        let response = response.map_err(|failure| failure.to_string())?;
        Ok((response.status(), serde_json::from_slice(response.body()).unwrap_or_default()))
    }
}

/// `url` with further query parameters.
pub(super) fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, form(pairs))
}

fn form(pairs: &[(&str, &str)]) -> String {
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ENCODED)));
    pairs.collect::<Vec<_>>().join("&")
}
