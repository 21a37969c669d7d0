//! What follows from verified claims: the user, the allow rule, the headers, and what a session keeps.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::HeaderName;
use roo_route::policy::{Allow, OidcSettings, email_domain};
use serde_json::{Map, Value};

use crate::message::header_edits::HeaderEdits;
use crate::pipeline::policies::auth::jwt::{claim, claim_header};
use crate::router::identity::OIDC_HEADERS;
use crate::worker::sessions::OidcUser;

const ADDRESS: [&str; 2] = ["email", "email_verified"];
/// The claims that name an account, besides `sub`.
pub(super) const NAMES: [&str; 2] = ["email", "preferred_username"];
const IDENTITY: [&str; 4] = ["sub", "email", "email_verified", "preferred_username"];

/// Google sends this claim only for the accounts of a Workspace.
const WORKSPACE: &str = "hd";
const GMAIL_DOMAINS: [&str; 2] = ["gmail.com", "googlemail.com"];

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

/// Whether a claim is `wanted`, or is a list that has it. Numbers and booleans match as text.
fn has_value(settings: &OidcSettings, claims: &Value, name: &str, wanted: &str) -> bool {
    let all = match claim(claims, name).filter(|_| name != "email" || email(claims).is_some()) {
        Some(Value::Array(all)) => all.as_slice(),
        one => one.map(std::slice::from_ref).unwrap_or_default(),
    };
    all.iter().any(|value| match value {
        Value::String(text) => text == wanted || settings.is_github() && text.eq_ignore_ascii_case(wanted),
        Value::Bool(_) | Value::Number(_) => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *value),
        _ => false,
    })
}

/// An allow rule, and the claim that lists the groups for it.
type AllowRule<'a> = (&'a Allow, &'a str);

/// The user's groups that the allow rule names.
fn groups<'a>(settings: &OidcSettings, (allow, groups_claim): AllowRule<'a>, claims: &Value) -> Vec<&'a str> {
    allow.groups.iter().map(String::as_str).filter(|group| has_value(settings, claims, groups_claim, group)).collect()
}

fn is_listed(list: &[String], own: Option<&str>) -> bool {
    own.is_some_and(|own| list.iter().any(|item| item.eq_ignore_ascii_case(own)))
}

pub(super) fn allows_address(allow: &Allow, email: Option<&str>) -> bool {
    is_listed(&allow.emails, email) || is_listed(&allow.domains, email.and_then(email_domain))
}

/// Anybody can register a private Google account with a company's address, and keeps it after leaving that company. So with
/// Google, `allow.domains` means the accounts of a Workspace.
fn is_private_google_account(settings: &OidcSettings, claims: &Value) -> bool {
    let is_gmail = |domain: &str| GMAIL_DOMAINS.iter().any(|gmail| domain.eq_ignore_ascii_case(gmail));
    settings.is_google()
        && !claims[WORKSPACE].is_string()
        && !email(claims).and_then(email_domain).is_some_and(is_gmail)
}

fn needs_workspace(settings: &OidcSettings) -> bool {
    settings.is_google() && settings.allow_rules().any(|(allow, _)| !allow.domains.is_empty())
}

/// The first claim of `allow.claims` that has none of its accepted values.
fn unmet_claim<'a>(settings: &OidcSettings, allow: &'a Allow, claims: &Value) -> Option<&'a str> {
    let mut by_name = allow.claims.chunk_by(|a, b| a.0 == b.0);
    let unmet = by_name.find(|accepted| !accepted.iter().any(|(name, value)| has_value(settings, claims, name, value)));
    unmet?.first().map(|(name, _)| name.as_str())
}

/// The first allow rule that the user does not pass.
fn refusing_rule<'a>(settings: &'a OidcSettings, claims: &Value) -> Option<&'a Allow> {
    let passes = |rule: AllowRule<'_>| {
        let allow = rule.0;
        let is_covered = allow.is_any
            || !allow.claims.is_empty() && allow.lists().iter().all(|(_, list)| list.is_empty())
            || is_listed(&allow.emails, email(claims))
            || allows_address(allow, email(claims)) && !is_private_google_account(settings, claims)
            || is_listed(&allow.users, claims["preferred_username"].as_str())
            || !groups(settings, rule, claims).is_empty();
        is_covered && unmet_claim(settings, allow, claims).is_none()
    };
    settings.allow_rules().find(|rule| !passes(*rule)).map(|(allow, _)| allow)
}

pub(super) fn is_allowed(settings: &OidcSettings, claims: &Value) -> bool {
    refusing_rule(settings, claims).is_none()
}

/// Why an allow rule refuses a user. It does not reveal what would be accepted.
pub(super) fn denial(settings: &OidcSettings, claims: &Value) -> String {
    let allow = refusing_rule(settings, claims).unwrap_or(&settings.allow);
    let lists = allow.lists().into_iter().filter(|(_, list)| !list.is_empty());
    let lists: Vec<_> = lists.map(|(name, _)| format!("allow.{name}")).collect();
    let mut cause = match unmet_claim(settings, allow, claims) {
        Some(name) => format!("The claim `{name}` has no value that allow.claims accepts."),
        None => format!("No entry of {} matches.", lists.join(" or ")),
    };
    if is_unverified(claims) {
        cause.push_str(" The provider has not verified your e-mail address.");
    }
    if !allow.domains.is_empty() && is_private_google_account(settings, claims) {
        // A session that began before the route had `allow.domains`, or under 0.13.0, lacks that claim too.
        cause.push_str(
            " This login names no Google Workspace, which allow.domains requires. If your account has one, log in again.",
        );
    }
    let may_be_missing = |name: &str| name == "email_verified" || name == WORKSPACE && needs_workspace(settings);
    if let Some(name) = needed(settings).find(|name| !may_be_missing(name) && claim(claims, name).is_none()) {
        cause += &format!(" This login has no claim `{name}`: check auth.oidc.scopes and the client at the provider.");
    }
    cause
}

/// The claims and values that `allow.groups` and `allow.claims` name.
fn named_values(settings: &OidcSettings) -> impl Iterator<Item = (&str, &str)> {
    settings.allow_rules().flat_map(|(allow, groups_claim)| {
        let groups = allow.groups.iter().map(move |group| (groups_claim, group.as_str()));
        groups.chain(allow.claims.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    })
}

/// The claims that the allow rules depend on.
fn needed(settings: &OidcSettings) -> impl Iterator<Item = &str> {
    let uses_address = settings.allow_rules().any(|(allow, _)| !allow.emails.is_empty() || !allow.domains.is_empty())
        || named_values(settings).any(|(name, _)| name == "email");
    let of_address =
        ADDRESS.into_iter().filter(move |_| uses_address).chain(needs_workspace(settings).then_some(WORKSPACE));
    named_values(settings).map(|(name, _)| name).chain(of_address)
}

pub(super) fn is_used(rules: &[Arc<OidcSettings>], name: &str) -> bool {
    rules.iter().flat_map(|rule| needed(rule)).chain(mapped(rules)).any(|used| used == name)
}

/// Sets each identity header, or removes the client's copy of it.
pub(super) fn headers(settings: &OidcSettings, claims: &Value) -> HeaderEdits {
    let mut named = Vec::new();
    for group in settings.allow_rules().flat_map(|rule| groups(settings, rule, claims)) {
        if !named.contains(&group) {
            named.push(group);
        }
    }
    let (email, groups) = (Value::from(email(claims)), Value::from(named));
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
pub(super) fn lacks_any(rules: &[Arc<OidcSettings>], claims: &Value) -> bool {
    lacks_for_allow(rules, claims) || mapped(rules).chain(ADDRESS).any(|name| claim(claims, name).is_none())
}

/// Whether an allow rule depends on a claim that is missing.
pub(super) fn lacks_for_allow(rules: &[Arc<OidcSettings>], claims: &Value) -> bool {
    rules.iter().flat_map(|rule| needed(rule)).any(|name| claim(claims, name).is_none())
}

/// Adds the missing claims from UserInfo. The address is unverified if either source says so.
pub(super) fn complete(claims: &mut Value, userinfo: &Value) {
    if userinfo["sub"] != claims["sub"] {
        return;
    }
    for (name, value) in userinfo.as_object().into_iter().flatten() {
        if claim(claims, name).is_none() || name == "email_verified" && is_unverified(userinfo) {
            claims[name] = value.clone();
        }
    }
}

/// The members of a UserInfo response that hold a claim which a session keeps.
pub(super) fn used_members(rules: &[Arc<OidcSettings>], userinfo: &Value) -> BTreeSet<String> {
    let used = rules.iter().flat_map(|rule| needed(rule)).chain(mapped(rules)).chain(NAMES);
    let present = used.filter(|name| claim(userinfo, name).is_some());
    let members =
        present.filter_map(|name| if userinfo.get(name).is_some() { Some(name) } else { name.split('.').next() });
    members.map(str::to_owned).collect()
}

/// Only the claims and groups that the rules use, so that they fit into a cookie.
pub(super) fn used_by(rules: &[Arc<OidcSettings>], claims: &Value) -> Value {
    let mut kept = Map::new();
    for rule in rules {
        for (name, value) in named_values(rule).filter(|(name, _)| claim(claims, name).is_some()) {
            if let Value::Array(values) = kept.entry(name).or_insert(Value::Array(Vec::new()))
                && has_value(rule, claims, name, value)
                && values.iter().all(|known| known != value)
            {
                values.push(value.into());
            }
        }
    }
    let workspace = rules.iter().any(|rule| rule.is_google()).then_some(WORKSPACE);
    for name in mapped(rules).chain(IDENTITY).chain(workspace) {
        kept.extend(claim(claims, name).map(|value| (name.to_owned(), value.clone())));
    }
    kept.into()
}

fn mapped(rules: &[Arc<OidcSettings>]) -> impl Iterator<Item = &str> {
    rules.iter().flat_map(|rule| rule.claims_to_headers.iter()).map(|(name, _)| name.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn with_google_a_domain_means_its_workspace() {
        const GOOGLE: &str = "https://accounts.google.com";
        for (issuer, email, workspace, is_admitted) in [
            (GOOGLE, "ann@shop.example", Some("shop.example"), true),
            (GOOGLE, "ann@shop.example", Some("primary.example"), true),
            (GOOGLE, "ann@shop.example", None, false),
            (GOOGLE, "bob@shop.example", None, true),
            (GOOGLE, "ann@gmail.com", None, true),
            ("https://id.example", "ann@shop.example", None, true),
        ] {
            let allow = json!({"domains": ["shop.example", "gmail.com"], "emails": ["bob@shop.example"]});
            let oidc = json!({"issuer": issuer, "client_id": "roo", "client_secret": "secret", "allow": allow});
            let route: roo_route::Route =
                json!({"to": "http://app", "auth": {"oidc": oidc}}).to_string().parse().expect("a route");
            let settings = route.settings().oidc().expect("single sign-on");

            let claims = json!({"sub": "1", "email": email, "hd": workspace});
            assert_eq!(is_allowed(settings, &claims), is_admitted, "{claims}");
            let in_session = used_by(std::slice::from_ref(settings), &claims);
            assert_eq!(is_allowed(settings, &in_session), is_admitted, "{in_session}");
        }
    }
}
