//! What protects a route, and what a new version of it would lose. The CLI and the dashboard ask before such a write.

use roo_proxy::RouteDocument;
use roo_proxy::fields::{self, Field};
use roo_proxy::policy::{NamedPolicy, PolicyName};
use serde_json::Value;

use super::value;

const CLIENT_CA: &str = "client_tls.ca";
const OPTIONAL: &str = "client_tls.optional";
const MIN_VERSION: &str = "client_tls.min_version";
const CLIENT_CERTIFICATE: &str = "tls.client_certificate";
const INSECURE: &str = "tls.insecure";

/// The fields that protect a route if they are present: the path, a short name, and what is lost without it.
fn protecting() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    fields::all().iter().filter_map(|field| field.protection().map(|(name, what)| (field.path(), name, what)))
}

/// The protections of `before` that `after` drops, and those with which it may admit more clients. Each is compared with
/// its named policies merged in, if `policy` finds them all.
pub(crate) fn weakened<'a>(
    before: &RouteDocument,
    after: &RouteDocument,
    policy: impl Fn(&PolicyName) -> Option<&'a NamedPolicy>,
) -> Vec<String> {
    match (before.with_policies(&policy), after.with_policies(&policy)) {
        (Ok(before), Ok(after)) => compare(&before, &after),
        _ => compare(before, after),
    }
}

/// As [`weakened`], for two versions of a named policy.
pub(crate) fn weakened_policy(before: &NamedPolicy, after: &NamedPolicy) -> Vec<String> {
    let as_route = |policy| RouteDocument::parse(br#"{"policies": ["p"]}"#).ok()?.with_policies(|_| Some(policy)).ok();
    as_route(before).zip(as_route(after)).map(|(before, after)| compare(&before, &after)).unwrap_or_default()
}

fn compare(before: &RouteDocument, after: &RouteDocument) -> Vec<String> {
    let lost = Protections(&value::document(before)).lost_in(&Protections(&value::document(after)));
    let is_named = |field: &Field| lost.iter().any(|text| text.ends_with(&format!("({})", field.path())));
    let mut weaker = after.access().weaker_fields(&before.access());
    weaker.retain(|field| !is_named(field) && !field.parent().is_some_and(is_named));
    let weaker = weaker.iter().map(|field| format!("may admit clients that `{}` refuses now", field.path()));
    lost.iter().map(|lost| format!("would lose {lost}")).chain(weaker).collect()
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

    /// The protections that this route has and `next` lacks, each with the setting that decides it.
    pub(crate) fn lost_in(&self, next: &Self) -> Vec<String> {
        let loses = |name: &str| self.has(name) && !next.has(name);
        let verifies_upstreams = self.0["to"].to_string().contains("https://") && !self.has(INSECURE);
        let mut lost = selected([
            (loses(CLIENT_CA), "client authentication (mTLS, client_tls.ca)"),
            (
                self.requires_client_certificate() && next.has(CLIENT_CA) && next.has(OPTIONAL),
                "the requirement for a client certificate (client_tls.optional)",
            ),
            (loses(MIN_VERSION), "the TLS 1.3 minimum (client_tls.min_version)"),
            (loses(CLIENT_CERTIFICATE), "upstream mTLS (tls.client_certificate)"),
            (verifies_upstreams && next.has(INSECURE), "verification of upstream certificates (tls.insecure)"),
        ]);
        // An optional check of a method that stays, such as a token's issuer.
        let is_optional_check = |field: &&Field| {
            let method = field.parent().filter(|parent| parent.protection().is_some() && next.has(parent.path()));
            method.is_some_and(|method| method.needs().all(|needed| needed != *field))
        };
        let checks = fields::all()
            .iter()
            .filter(|field| field.restricts_access() && loses(field.path()))
            .filter(is_optional_check);
        lost.extend(checks.map(|field| format!("the check of the {} ({})", field.name(), field.path())));
        let dropped = protecting().filter(|(field, ..)| loses(field));
        lost.extend(dropped.map(|(field, _, what)| format!("{what} ({field})")));
        let dropped = self.policies().filter(|name| next.policies().all(|kept| kept != *name));
        lost.extend(dropped.map(|name| format!("the policy `{name}` (policies)")));
        lost
    }

    fn policies(&self) -> impl Iterator<Item = &str> {
        self.0["policies"].as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    fn requires_client_certificate(&self) -> bool {
        self.has(CLIENT_CA) && !self.has(OPTIONAL)
    }

    fn has(&self, name: &str) -> bool {
        let found = self.0.pointer(&format!("/{}", name.replace('.', "/")));
        found.is_some_and(|value| *value != Value::Bool(false))
    }
}

fn selected<const N: usize>(candidates: [(bool, &str); N]) -> Vec<String> {
    candidates.into_iter().filter(|(applies, _)| *applies).map(|(_, name)| name.to_owned()).collect()
}
