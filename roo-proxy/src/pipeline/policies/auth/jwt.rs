//! Bearer tokens that are JWTs (RFC 6750, RFC 7519).
//!
//! Once Roo has verified a token, it caches the result for a minute. The cached result ends sooner if the token
//! expires, or if its key is removed.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::{HeaderName, HeaderValue, StatusCode};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use roo_route::policy::{JwtKeys, decoding_key};
use serde_json::Value;

use super::cache::Cache;
use super::jwks::Jwks;
use super::{REQUIRED, credentials, unauthorized, unavailable};
use crate::codec::Kind;
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::ban::NeedsLogin;
use crate::pipeline::policies::{Decision, Policy};
use crate::router::Entry;
use crate::router::log_once::LogOnce;

const INVALID_TOKEN: Refusal =
    Refusal { status: StatusCode::UNAUTHORIZED, reason: "auth-failed", message: "the token is not valid" };

const SET_AUDIENCE: &str = "set auth.jwt.audience to the application's audience, or to \"*\" to accept every audience";

/// A remembered token is verified again after this time, which also refreshes keys that are due.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// By how much the issuer's clock may be ahead, for `nbf`.
const CLOCK_SKEW_SECONDS: u64 = 30;

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().auth.as_ref()?.jwt.as_ref()?;
    let validate_aud = !settings.audience.is_empty() && !settings.accepts_any_audience();
    let mut validation =
        Validation { leeway: CLOCK_SKEW_SECONDS, validate_nbf: true, validate_aud, ..Validation::default() };
    // The library compares a claim only if the token has it.
    if let Some(issuer) = &settings.issuer {
        validation.set_issuer(&[issuer]);
        validation.required_spec_claims.insert("iss".to_owned());
    }
    if validation.validate_aud {
        validation.set_audience(&settings.audience);
        validation.required_spec_claims.insert("aud".to_owned());
    }
    let keys = match &settings.keys {
        JwtKeys::JwksUrl(url) => Keys::Fetched(Arc::new(Jwks::new(entry, url))),
        JwtKeys::Key(key) => Keys::Fixed(decoding_key(&key.0).ok()),
    };
    Some(Box::new(Jwt {
        keys,
        algorithms: settings.algorithms.iter().filter_map(|name| name.parse().ok()).collect(),
        validation,
        refuses_audiences: settings.audience.is_empty(),
        audience_log: LogOnce::default(),
        claims_to_headers: settings.claims_to_headers.clone(),
        hasher: foldhash::fast::RandomState::default(),
    }))
}

struct Jwt {
    keys: Keys,
    algorithms: Vec<Algorithm>,
    validation: Validation,
    /// Without `audience`, a token with `aud` is for another application (RFC 7519, 4.1.3).
    refuses_audiences: bool,
    audience_log: LogOnce,
    claims_to_headers: Vec<(String, HeaderName)>,
    hasher: foldhash::fast::RandomState,
}

enum Keys {
    /// `None` if the settings were not parsed and the key is invalid.
    Fixed(Option<DecodingKey>),
    Fetched(Arc<Jwks>),
}

/// A token that was verified, and what follows from it.
struct Verified {
    token: Box<[u8]>,
    /// Since the Unix epoch.
    until: Duration,
    keys_version: u64,
    user: Option<Rc<str>>,
    /// One for each of `claims_to_headers`.
    values: Vec<Option<HeaderValue>>,
}

enum Rejected {
    NoKeys,
    /// No known key verifies it; a new one may.
    Signature,
    Expired,
    /// With the `error_description` for the client.
    Invalid(&'static str),
}

thread_local! {
    /// By the id of the route and a hash of the token. A hit is compared with the whole token.
    static VERIFIED: RefCell<Cache<(u64, u64), Rc<Verified>>> = RefCell::default();
}

impl Policy for Jwt {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer.effect("auth.jwt", "401 without a valid bearer token");
        if self.refuses_audiences {
            explainer.effect("auth.jwt.audience", format!("is not set, so a token with aud gets 401; {SET_AUDIENCE}"));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let Some(token) = credentials(context, "Bearer") else {
            if context.request.fields.of_kind(Kind::Authorization).next().is_none() {
                context.keep(NeedsLogin);
            }
            return Decision::Reply(unauthorized(context, &REQUIRED, HeaderValue::from_static("Bearer")));
        };
        if let Some(verified) = VERIFIED.with_borrow_mut(|cache| cache.get(self.cache_key(context, token)))
            && *verified.token == *token
            && verified.keys_version == self.keys_version()
            && now() < verified.until
        {
            self.allow(context, &verified);
            return Decision::Continue;
        }
        match (self.authenticate(context, token), &self.keys) {
            (Ok(()), _) => Decision::Continue,
            (Err(Rejected::NoKeys | Rejected::Signature), Keys::Fetched(jwks)) => {
                Decision::Wait(Box::pin(async move {
                    jwks.refresh(&context.client.worker).await;
                    self.authenticate(context, token).map_err(|rejected| refuse(context, rejected))
                }))
            }
            (Err(rejected), _) => Decision::Reply(refuse(context, rejected)),
        }
    }
}

impl Jwt {
    fn authenticate(&self, context: &mut RequestContext<'_>, token: &[u8]) -> Result<(), Rejected> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| MALFORMED)?;
        if !self.algorithms.contains(&header.alg) {
            return Err(Rejected::Invalid("the algorithm is not allowed"));
        }

        // Read before the keys: if they change in between, the token is verified once more.
        let keys_version = self.keys_version();
        let claims = match &self.keys {
            Keys::Fixed(key) => self.claims(token, &header, key.iter())?,
            Keys::Fetched(jwks) => {
                let keys = jwks.keys(&context.client.worker).ok_or(Rejected::NoKeys)?;
                self.claims(token, &header, keys.candidates(&header))?
            }
        };

        // The library accepts a list that contains the issuer. RFC 7519 §4.1.1 allows only one value.
        if self.validation.iss.is_some() && !claims["iss"].is_string() {
            return Err(WRONG_ISSUER);
        }
        if self.refuses_audiences && !claims["aud"].is_null() {
            if self.audience_log.is_first() {
                let aud = &claims["aud"];
                tracing::warn!(route = %context.entry.origin, %aud, "refused a token that names an audience; {SET_AUDIENCE}");
            }
            return Err(WRONG_AUDIENCE);
        }
        let expires = claims["exp"].as_f64().ok_or(MALFORMED)?;
        let now = now();
        let expires = Duration::try_from_secs_f64(expires).unwrap_or_default();
        if now >= expires {
            return Err(Rejected::Expired);
        }

        let values = self.claims_to_headers.iter().map(|(name, _)| claim(&claims, name).map(header_value).transpose());
        let verified = Rc::new(Verified {
            token: token.into(),
            until: expires.min(now + REMEMBERED_FOR),
            keys_version,
            user: claims["sub"].as_str().map(Rc::from),
            values: values.collect::<Result<_, _>>()?,
        });
        self.allow(context, &verified);

        let bytes = 2 * token.len() + verified.values.iter().flatten().map(HeaderValue::len).sum::<usize>();
        VERIFIED.with_borrow_mut(|cache| cache.insert(self.cache_key(context, token), verified, bytes));
        Ok(())
    }

    /// The claims of a token that one of the keys has signed and that passes the validation.
    fn claims<'a>(
        &self,
        token: &[u8],
        header: &Header,
        keys: impl Iterator<Item = &'a DecodingKey>,
    ) -> Result<Value, Rejected> {
        // The library takes only algorithms of one family.
        let validation = Validation { algorithms: vec![header.alg], ..self.validation.clone() };
        for key in keys {
            let error = match jsonwebtoken::decode(token, key, &validation) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(error) => error,
            };
            return Err(match error.kind() {
                ErrorKind::InvalidSignature => continue,
                ErrorKind::ExpiredSignature => Rejected::Expired,
                ErrorKind::ImmatureSignature => Rejected::Invalid("the token is not valid yet"),
                ErrorKind::InvalidIssuer => WRONG_ISSUER,
                ErrorKind::InvalidAudience => WRONG_AUDIENCE,
                ErrorKind::MissingRequiredClaim(_) => Rejected::Invalid("exp, iss or aud is missing"),
                _ => MALFORMED,
            });
        }
        Err(Rejected::Signature)
    }

    fn allow(&self, context: &mut RequestContext<'_>, verified: &Verified) {
        context.user.clone_from(&verified.user);
        for ((_, name), value) in self.claims_to_headers.iter().zip(&verified.values) {
            match value {
                Some(value) => context.edits.headers.set(name.clone(), value.clone()),
                None => context.edits.headers.remove(name.clone()),
            }
        }
    }

    fn cache_key(&self, context: &RequestContext<'_>, token: &[u8]) -> (u64, u64) {
        (context.entry.id, self.hasher.hash_one(token))
    }

    fn keys_version(&self) -> u64 {
        match &self.keys {
            Keys::Fixed(_) => 0,
            Keys::Fetched(jwks) => jwks.version(),
        }
    }
}

const MALFORMED: Rejected = Rejected::Invalid("the token is malformed");
const WRONG_AUDIENCE: Rejected = Rejected::Invalid("the audience is wrong");
const WRONG_ISSUER: Rejected = Rejected::Invalid("the issuer is wrong");

fn refuse(context: &mut RequestContext<'_>, rejected: Rejected) -> LocalReply {
    let description = match rejected {
        Rejected::NoKeys => return unavailable(context),
        Rejected::Signature => "the signature is wrong or the key is unknown",
        Rejected::Expired => {
            context.keep(NeedsLogin);
            "the token has expired"
        }
        Rejected::Invalid(description) => description,
    };
    let challenge = format!("Bearer error=\"invalid_token\", error_description=\"{description}\"");
    unauthorized(context, &INVALID_TOKEN, challenge.try_into().unwrap_or(HeaderValue::from_static("Bearer")))
}

/// The claim of this name, or else the nested one that its dots lead to.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |value, part| value.get(part));
    claims.get(name).or_else(nested).filter(|value| !value.is_null())
}

fn header_value(claim: &Value) -> Result<HeaderValue, Rejected> {
    claim_header(claim).ok_or(Rejected::Invalid("a claim is not a valid header value"))
}

/// `None` for a value that the upstream would not get unchanged.
pub(super) fn claim_header(claim: &Value) -> Option<HeaderValue> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = match claim {
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => text(other),
    };
    HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| text.trim_ascii() == text)
}

fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
