//! What protects a route, and what another version of it lacks. [`change`](super::change) decides which versions to compare.

use std::collections::HashSet;
use std::fmt;

use roo_route::fields::{self, Field, Kind};
use roo_route::parse::revocation_list::has_older_list;
use serde_json::{Value, json};

use super::value;

const CLIENT_CA: &str = "client_tls.ca";
const CLIENT_CRL: &str = "client_tls.crl";
const OPTIONAL: &str = "client_tls.optional";
const MIN_VERSION: &str = "client_tls.min_version";
const CLIENT_CERTIFICATE: &str = "tls.client_certificate";
const INSECURE: &str = "tls.insecure";
pub(super) const CDN_CACHE: &str = "cdn_cache";
const OIDC: &str = "auth.oidc";
const OIDC_ALLOW: &str = "auth.oidc.allow";
const OIDC_CLAIMS: &str = "auth.oidc.allow.claims";
const OIDC_AUDIENCE: &str = "auth.oidc.bearer_audience";

/// The fields that protect a route if they are present: the path, a short name, and what is lost without it.
fn protecting() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    fields::all().iter().filter_map(|field| field.protection().map(|(name, what)| (field.path(), name, what)))
}

/// How a new version protects less. As text, it continues a sentence that starts with the route or the policy.
#[derive(Debug, PartialEq)]
pub(crate) enum Loss {
    /// The protection in this field is gone. The text says what it was.
    Dropped(&'static str, String),
    /// The list in this field admits more clients.
    Widened(&'static str),
    /// This field has other credentials or another provider, which cannot be compared.
    Replaced(&'static str),
}

impl Loss {
    /// Whether it is about a login, a client list or the client's handshake, and not about a limit, HSTS or the upstream.
    pub(crate) fn concerns_clients(&self) -> bool {
        let (Self::Dropped(field, _) | Self::Widened(field) | Self::Replaced(field)) = self;
        field.split('.').next().is_some_and(is_access_field)
    }

    /// Adding a user or rotating a key is routine, and must not stop a script. Neither must a lost limit.
    pub(crate) fn needs_confirmation(&self) -> bool {
        match self {
            Self::Replaced(_) => false,
            Self::Dropped(INSECURE, _) => true,
            Self::Dropped(..) | Self::Widened(_) => self.concerns_clients(),
        }
    }

    /// Describes the change for a write that has been applied.
    pub(crate) fn describe_applied(&self) -> String {
        match self {
            Self::Dropped(_, what) => format!("no longer has {what}"),
            Self::Widened(field) | Self::Replaced(field) => format!("may admit clients that `{field}` refused"),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dropped(_, what) => write!(f, "would lose {what}"),
            Self::Widened(field) | Self::Replaced(field) => write!(f, "may admit clients that `{field}` refuses now"),
        }
    }
}

/// Compares the JSON of two versions of a route or a named policy. Their secrets may be redacted.
pub(crate) fn weakened(before: &Value, after: &Value) -> Vec<Loss> {
    let dropped = Protections(before).dropped_in(&Protections(after));
    let is_named = |field: &Field| dropped.iter().any(|(path, _)| *path == field.path());
    let restricting = fields::all().iter().filter(|field| field.restricts_access() || field.path() == CLIENT_CA);
    let kept = restricting.filter(|field| !is_named(field) && !field.parent().is_some_and(is_named));
    let changed: Vec<Loss> = kept.filter_map(|field| changed(field, before, after)).collect();
    dropped
        .into_iter()
        .map(|(field, what)| Loss::Dropped(field, what))
        .chain(changed)
        .chain(older_list(before, after))
        .collect()
}

fn older_list(before: &Value, after: &Value) -> Option<Loss> {
    fn lists(document: &Value) -> Option<(&str, &str)> {
        value::at(document, CLIENT_CA).as_str().zip(value::at(document, CLIENT_CRL).as_str())
    }
    let (before, after) = (lists(before)?, lists(after)?);
    (before != after && has_older_list(before, after)).then_some(Loss::Widened(CLIENT_CRL))
}

/// The fields of a document that decide which clients are admitted.
pub(crate) fn access_part(document: &Value) -> Value {
    let members = document.as_object().into_iter().flatten().filter(|(name, _)| is_access_field(name));
    Value::Object(members.map(|(name, value)| (name.clone(), value.clone())).collect())
}

fn is_access_field(name: &str) -> bool {
    fields::get(name).is_some_and(Field::protects)
}

fn changed(field: &'static Field, before: &Value, after: &Value) -> Option<Loss> {
    let (path, [old, new]) = (field.path(), [before, after].map(|document| value::at(document, field.path())));
    if old.is_null() || !field.admits_more(old, new) || path == "closed" && !new.is_null() {
        return None;
    }
    Some(match field.kind() {
        Kind::Users if has_only_known_users(old, new) => return None,
        Kind::Networks | Kind::Words if !field.is_required() => Loss::Widened(path),
        _ if path == OIDC => widened_in_any_rule(before, after).map_or(Loss::Replaced(path), Loss::Widened),
        _ => Loss::Replaced(path),
    })
}

/// Whether at most the passwords are new in a list of `user:hash` entries.
fn has_only_known_users(old: &Value, new: &Value) -> bool {
    fn name(entry: &Value) -> Option<&str> {
        Some(entry.as_str()?.split_once(':')?.0)
    }
    let known: HashSet<&str> = old.as_array().into_iter().flatten().filter_map(name).collect();
    new.as_array().is_some_and(|entries| entries.iter().all(|entry| name(entry).is_some_and(|it| known.contains(it))))
}

/// With its policies merged in, a route may have several allow rules. Each needs a successor that admits no more.
fn widened_in_any_rule(before: &Value, after: &Value) -> Option<&'static str> {
    let [old, new] = [before, after].map(|document| {
        let oidc = value::at(document, OIDC);
        let rules = [oidc].into_iter().chain(oidc["allow_also"].as_array().into_iter().flatten());
        let alone = |rule: &Value| json!({ "auth": { "oidc": { "allow": rule["allow"], "bearer_audience": oidc["bearer_audience"] } } });
        rules.map(alone).collect::<Vec<_>>()
    });
    old.iter().find_map(|old| new.iter().map(|new| widened_in_oidc(old, new)).reduce(Option::and).flatten())
}

/// Each list of `auth.oidc` admits further users or tokens, so one that is not set is empty.
fn widened_in_oidc(before: &Value, after: &Value) -> Option<&'static str> {
    let [was_any, is_any] = [before, after].map(|document| value::at(document, OIDC_ALLOW).is_string());
    if is_any && !was_any {
        return Some(OIDC_ALLOW);
    }
    if loosens_claims(value::at(before, OIDC_CLAIMS), value::at(after, OIDC_CLAIMS)) {
        return Some(OIDC_CLAIMS);
    }
    // Without any list, the claims alone decide.
    let lists = fields::get(OIDC_ALLOW)?.children().filter(|list| list.path() != OIDC_CLAIMS);
    let [had_list, has_list] =
        [before, after].map(|document| lists.clone().any(|list| !value::at(document, list.path()).is_null()));
    if had_list && !has_list && !value::at(after, OIDC_CLAIMS).is_null() {
        return Some(OIDC_ALLOW);
    }
    let has_grown = |list: &&'static Field| {
        let [old, new] = [before, after].map(|document| value::at(document, list.path()));
        !new.is_null() && list.admits_more(old, new)
    };
    lists.filter(|_| had_list).chain(fields::get(OIDC_AUDIENCE)).find(has_grown).map(Field::path)
}

/// Whether a claim is no longer required, or has a further accepted value.
fn loosens_claims(old: &Value, new: &Value) -> bool {
    let mut claims = old.as_object().into_iter().flatten();
    claims.any(|(name, old)| value::items(&new[name]).iter().any(|item| !value::items(old).contains(item)))
}

/// A route or a named policy in canonical form.
pub(crate) struct Protections<'a>(pub(crate) &'a Value);

impl Protections<'_> {
    /// Short names of what protects the route.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = selected([
            (self.requires_client_certificate(), "mTLS"),
            (self.has(CLIENT_CA) && self.has(OPTIONAL), "optional-mTLS"),
            (self.has(MIN_VERSION), "TLS1.3"),
            (self.has(CLIENT_CERTIFICATE), "upstream-mTLS"),
        ]);
        names.extend(protecting().filter(|(field, ..)| self.has(field)).map(|(_, name, _)| name.to_owned()));
        names.extend(self.policies().map(|name| format!("policy:{name}")));
        names
    }

    /// The protections that this route has and `next` lacks, each as the path of its field and a description.
    fn dropped_in(&self, next: &Self) -> Vec<(&'static str, String)> {
        let loses = |name: &str| self.has(name) && !next.has(name);
        let has_tls = ["to", "standby"].iter().any(|name| self.0[name].to_string().contains("https://"));
        let verifies_upstreams = has_tls && !self.has(INSECURE);
        let switched = [
            (loses(CLIENT_CA), CLIENT_CA, "client authentication (mTLS, client_tls.ca)"),
            (
                self.requires_client_certificate() && next.has(CLIENT_CA) && next.has(OPTIONAL),
                OPTIONAL,
                "the requirement for a client certificate (client_tls.optional)",
            ),
            (loses(MIN_VERSION), MIN_VERSION, "the TLS 1.3 minimum (client_tls.min_version)"),
            (loses(CLIENT_CERTIFICATE), CLIENT_CERTIFICATE, "upstream mTLS (tls.client_certificate)"),
            (
                verifies_upstreams && next.has(INSECURE),
                INSECURE,
                "verification of upstream certificates (tls.insecure)",
            ),
            (
                !self.has(CDN_CACHE) && next.has(CDN_CACHE),
                CDN_CACHE,
                "the protection against caches in front of Roo (cdn_cache)",
            ),
        ];
        let switched = switched.into_iter().filter(|(is_lost, ..)| *is_lost);
        let mut lost: Vec<_> = switched.map(|(_, field, what)| (field, what.to_owned())).collect();

        // An optional check of a method that stays, such as a token's issuer.
        let is_optional_check = |field: &&Field| {
            let method = field.parent().filter(|parent| parent.protection().is_some() && next.has(parent.path()));
            method.is_some_and(|method| method.needs().all(|needed| needed != *field))
        };
        let checks = fields::all()
            .iter()
            .filter(|field| field.restricts_access() && loses(field.path()))
            .filter(is_optional_check);
        lost.extend(
            checks.map(|field| (field.path(), format!("the check of the {} ({})", field.name(), field.path()))),
        );

        let dropped = protecting().filter(|(field, ..)| loses(field));
        lost.extend(dropped.map(|(field, _, what)| (field, format!("{what} ({field})"))));
        let dropped = self.policies().filter(|name| next.policies().all(|kept| kept != *name));
        lost.extend(dropped.map(|name| ("policies", format!("the policy `{name}` (policies)"))));
        lost
    }

    fn policies(&self) -> impl Iterator<Item = &str> {
        self.0["policies"].as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    fn requires_client_certificate(&self) -> bool {
        self.has(CLIENT_CA) && !self.has(OPTIONAL)
    }

    fn has(&self, name: &str) -> bool {
        !matches!(value::at(self.0, name), Value::Null | Value::Bool(false))
    }
}

fn selected<const N: usize>(candidates: [(bool, &str); N]) -> Vec<String> {
    candidates.into_iter().filter(|(applies, _)| *applies).map(|(_, name)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_field_is_reported_once() {
        for before in [json!({ "client_tls": { "ca": "PEM" } }), json!({ "allow_clients": ["10.0.0.0/8"] })] {
            let losses = weakened(&before, &json!({}));
            assert!(matches!(losses[..], [Loss::Dropped(..)]), "{losses:?}");
        }
    }

    #[test]
    fn only_a_weaker_route_loses_a_protection() {
        let required = json!({ "client_tls": { "ca": "PEM" } });
        for (mut strong, mut weak, setting, needs_confirmation) in [
            (required.clone(), json!({}), "client_tls.ca", true),
            (required, json!({ "client_tls": { "ca": "PEM", "optional": true } }), "client_tls.optional", true),
            (json!({ "client_tls": { "min_version": "1.3" } }), json!({}), "client_tls.min_version", true),
            (json!({}), json!({ "tls": { "insecure": true } }), "tls.insecure", true),
            (json!({ "auth": { "basic": ["ann:<redacted>"] } }), json!({}), "auth.basic", true),
            (json!({ "auth": { "forward": "http://auth" } }), json!({ "auth": "none" }), "auth.forward", true),
            (json!({ "allow_clients": [] }), json!({}), "allow_clients", true),
            (json!({ "deny_clients": ["10.0.0.0/8"] }), json!({}), "deny_clients", true),
            (
                json!({ "allow_clients": ["10.0.0.0/8"] }),
                json!({ "allow_clients": ["0.0.0.0/0"] }),
                "allow_clients",
                true,
            ),
            (json!({ "policies": ["a", "staff"] }), json!({ "policies": ["a"] }), "`staff`", true),
            (json!({ "tls": { "client_certificate": "billing" } }), json!({}), "tls.client_certificate", false),
            (json!({ "rate_limit": "10/s" }), json!({}), "rate_limit", false),
            (json!({ "max_in_flight": 5 }), json!({}), "max_in_flight", false),
            (json!({ "max_body_bytes": 5 }), json!({}), "max_body_bytes", false),
            (json!({ "hsts": true }), json!({}), "hsts", false),
        ] {
            strong["to"] = json!("https://a");
            weak["to"] = json!("https://a");
            let lost = weakened(&strong, &weak);
            assert!(matches!(&lost[..], [one] if one.to_string().contains(setting)), "{setting}: {lost:?}");
            assert_eq!(lost[0].needs_confirmation(), needs_confirmation, "{setting}");
            assert!(!weakened(&weak, &strong).iter().any(Loss::needs_confirmation), "{setting}");
        }
    }

    #[test]
    fn losing_one_of_two_allow_rules_needs_consent() {
        let (own, all) = (json!({ "groups": ["admins"] }), json!({ "domains": ["shop.example"] }));
        let login = |allow: &Value, also: Value| json!({ "auth": { "oidc": { "allow": allow, "allow_also": also } } });
        let both = login(&own, json!([{ "allow": all }]));
        let needs_consent =
            |before: &Value, after: &Value| weakened(before, after).iter().any(Loss::needs_confirmation);
        for alone in [login(&own, Value::Null), login(&all, Value::Null)] {
            assert!(needs_consent(&both, &alone) && !needs_consent(&alone, &both), "{alone}");
        }
    }
}
