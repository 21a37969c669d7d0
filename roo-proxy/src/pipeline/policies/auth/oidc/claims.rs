//! What follows from verified claims: the user, the allow rule, the headers, and what a session keeps.

use http::HeaderName;
use serde_json::{Map, Value};

use crate::message::header_edits::HeaderEdits;
use crate::pipeline::policies::auth::jwt::{claim, claim_header};
use crate::route::policy::{OidcSettings, email_domain};
use crate::router::identity::OIDC_HEADERS;
use crate::worker::sessions::OidcUser;

const ADDRESS: [&str; 2] = ["email", "email_verified"];
const IDENTITY: [&str; 4] = ["sub", "email", "email_verified", "preferred_username"];

/// `None` without a subject that a header can carry.
pub(super) fn user<'a>(settings: &'a OidcSettings, claims: &'a Value) -> Option<OidcUser<'a>> {
    let subject = claims["sub"].as_str().filter(|sub| !sub.is_empty() && claim_header(&claims["sub"]).is_some())?;
    // An address that is not verified admits nobody, but an operator may revoke by it.
    Some(OidcUser { issuer: &settings.issuer, subject, email: claims["email"].as_str() })
}

/// Some providers never send `email_verified`, and some send it as a string.
pub(super) fn is_unverified(claims: &Value) -> bool {
    let verified = &claims["email_verified"];
    !(verified.is_null() || *verified == true || *verified == "true")
}

/// The address, unless it is malformed or not verified.
pub(super) fn email(claims: &Value) -> Option<&str> {
    claims["email"].as_str().filter(|email| email_domain(email).is_some() && !is_unverified(claims))
}

/// In milliseconds; 0 if it is missing.
pub(super) fn time(claims: &Value, name: &str) -> u64 {
    (claims[name].as_f64().unwrap_or_default() * 1000.0) as u64
}

/// The user's groups that the allow rule names.
fn groups<'a>(settings: &'a OidcSettings, claims: &Value) -> Vec<&'a str> {
    let all = match claim(claims, &settings.groups_claim) {
        Some(Value::Array(all)) => all.as_slice(),
        one => one.map(std::slice::from_ref).unwrap_or_default(),
    };
    settings.allow.groups.iter().map(String::as_str).filter(|named| all.iter().any(|group| group == named)).collect()
}

pub(super) fn is_allowed(settings: &OidcSettings, claims: &Value) -> bool {
    let (allow, email) = (&settings.allow, email(claims));
    let has =
        |list: &[String], own: Option<&str>| own.is_some_and(|own| list.iter().any(|it| it.eq_ignore_ascii_case(own)));
    allow.is_any
        || has(&allow.emails, email)
        || has(&allow.domains, email.and_then(email_domain))
        || !groups(settings, claims).is_empty()
}

/// Sets each identity header, or removes the client's copy of it.
pub(super) fn headers(settings: &OidcSettings, claims: &Value) -> HeaderEdits {
    let (email, groups) = (Value::from(email(claims)), Value::from(groups(settings, claims)));
    let fixed = [claims.get("sub"), Some(&email), Some(&groups), claims.get("preferred_username")];
    let value = |name: &str| if name == "email" { Some(&email) } else { claim(claims, name) };
    let mapped = settings.claims_to_headers.iter().map(|(name, header)| (header.clone(), value(name)));
    let mut edits = HeaderEdits::default();
    for (name, value) in OIDC_HEADERS.into_iter().map(HeaderName::from_static).zip(fixed).chain(mapped) {
        match value.filter(|value| !value.is_null()).and_then(claim_header).filter(|value| !value.is_empty()) {
            Some(value) => edits.set(name, value),
            None => edits.remove(name),
        }
    }
    edits
}

/// Whether the rules use a claim that is missing.
pub(super) fn lacks_any(rules: &[OidcSettings], claims: &Value) -> bool {
    lacks_for_allow(rules, claims) || mapped(rules).chain(ADDRESS).any(|name| claim(claims, name).is_none())
}

/// Whether an allow rule depends on a claim that is missing.
pub(super) fn lacks_for_allow(rules: &[OidcSettings], claims: &Value) -> bool {
    let lacks = |name: &str| claim(claims, name).is_none();
    rules.iter().any(|OidcSettings { allow, groups_claim, .. }| {
        let uses_address = !allow.emails.is_empty() || !allow.domains.is_empty();
        uses_address && ADDRESS.into_iter().any(lacks) || !allow.groups.is_empty() && lacks(groups_claim)
    })
}

/// Adds the missing claims from UserInfo. The address is unverified if either source says so.
pub(super) fn complete(claims: &mut Value, userinfo: &Value) {
    if userinfo["sub"] != claims["sub"] {
        return;
    }
    for (name, value) in userinfo.as_object().into_iter().flatten() {
        if claims[name].is_null() || name == "email_verified" && is_unverified(userinfo) {
            claims[name] = value.clone();
        }
    }
}

/// Only the claims and groups that the rules use, so that they fit into a cookie.
pub(super) fn used_by(rules: &[OidcSettings], claims: &Value) -> Value {
    let mut kept = Map::new();
    for rule in rules {
        let same_claim = rules.iter().filter(|other| other.groups_claim == rule.groups_claim);
        let mut named: Vec<&str> = same_claim.flat_map(|other| groups(other, claims)).collect();
        named.sort_unstable();
        named.dedup();
        kept.insert(rule.groups_claim.clone(), named.into());
    }
    for name in mapped(rules).chain(IDENTITY) {
        kept.extend(claim(claims, name).map(|value| (name.to_owned(), value.clone())));
    }
    kept.into()
}

fn mapped(rules: &[OidcSettings]) -> impl Iterator<Item = &str> {
    rules.iter().flat_map(|rule| &rule.claims_to_headers).map(|(name, _)| name.as_str())
}
