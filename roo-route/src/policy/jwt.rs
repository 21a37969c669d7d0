//! `auth.jwt`: a signed bearer token.

mod key;

use http::HeaderName;
use jsonwebtoken::{Algorithm, AlgorithmFamily};

use super::{Secret, ServiceUrl};
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::View;
pub use key::decoding_key;

/// JWT validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// What verifies the signature.
    pub keys: JwtKeys,
    /// The required `iss`.
    pub issuer: Option<String>,
    /// `aud` must have one of these, unless one is `*`. With an empty list, the token must have no `aud`.
    pub audience: Vec<String>,
    /// The accepted algorithms, such as `RS256`.
    pub algorithms: Vec<String>,
    /// Claims, and the request headers that get their values.
    pub claims_to_headers: Vec<(String, HeaderName)>,
}

/// Where the keys come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwtKeys {
    /// The URL of a JSON Web Key Set.
    JwksUrl(ServiceUrl),
    /// A public key as PEM, or an HMAC secret.
    Key(Secret),
}

impl Jwt {
    /// Whether `audience` has `*`.
    pub fn accepts_any_audience(&self) -> bool {
        self.audience.iter().any(|audience| audience == "*")
    }

    pub(super) fn has_secrets(&self) -> bool {
        matches!(self.keys, JwtKeys::Key(_))
    }
}

impl View for Jwt {
    fn read(parsed: &Parsed) -> Option<Jwt> {
        let key = parsed.get("key").map(Secret).map(JwtKeys::Key);
        Some(Jwt {
            keys: key.or_else(|| parsed.get("jwks_url").map(JwtKeys::JwksUrl))?,
            issuer: parsed.get("issuer")?,
            audience: parsed.get("audience")?,
            algorithms: parsed.get("algorithms")?,
            claims_to_headers: parsed.get("claims_to_headers")?,
        })
    }

    fn write(&self) -> Parsed {
        Parsed::object([
            match &self.keys {
                JwtKeys::JwksUrl(url) => ("jwks_url", url.write()),
                JwtKeys::Key(key) => ("key", key.0.write()),
            },
            ("issuer", self.issuer.member()),
            ("audience", self.audience.member()),
            ("algorithms", self.algorithms.write()),
            ("claims_to_headers", self.claims_to_headers.member()),
        ])
    }
}

pub(crate) fn check(input: &Input<'_>, jwt: &Parsed) -> Result<()> {
    // The algorithms of a single key; those of a key set are not known yet.
    let usable = match (jwt["jwks_url"].is_on(), input.get("key")) {
        (true, None) => None,
        (false, Some(key)) => Some(key::algorithms(&decoding_key(key.text()?).map_err(|fault| key.fault(fault))?)),
        _ => return Err(input.fault("needs either jwks_url or key: set one of them")),
    };
    let example = format!("[\"{:?}\"]", usable.as_ref().map_or(Algorithm::RS256, |all| all[0]));
    let listed = input.get("algorithms").ok_or_else(|| input.missing("algorithms", example))?;
    if listed.words(|name| check_algorithm(name, usable.as_deref()))?.is_empty() {
        return Err(listed.fault("is empty: list the algorithm that the issuer signs with"));
    }
    Ok(())
}

fn check_algorithm(input: &Input<'_>, usable: Option<&[Algorithm]>) -> Result<()> {
    match (input.text()?.parse::<Algorithm>(), usable) {
        (Err(_), _) => Err(input.error("write an algorithm such as RS256, ES256, EdDSA or HS256")),
        (Ok(algorithm), Some(usable)) if !usable.contains(&algorithm) => {
            Err(input.error(format!("the key does not fit it; use one of {usable:?}, or another key")))
        }
        (Ok(algorithm), None) if algorithm.family() == AlgorithmFamily::Hmac => {
            Err(input.error("it needs a shared secret; set key instead of jwks_url, or use an algorithm such as RS256"))
        }
        (Ok(_), _) => Ok(()),
    }
}

pub(crate) fn claim_header(input: &Input<'_>) -> Result<Parsed> {
    Ok(input.editable_header_name(input.text()?)?.write())
}
