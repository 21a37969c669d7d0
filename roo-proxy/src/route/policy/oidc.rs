//! `auth.oidc`: a login with OpenID Connect.

use std::time::Duration;

use http::HeaderName;

use super::{ServiceUrl, forward_auth};
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;
use crate::route::view::{View, view};

/// The settings of `auth.oidc`. It has the client secret, so it has no `Debug`.
pub(crate) struct OidcSettings {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    pub(crate) client_secret: String,
    pub(crate) scopes: Vec<String>,
    pub(crate) allow: Allow,
    pub(crate) groups_claim: String,
    pub(crate) claims_to_headers: Vec<(String, HeaderName)>,
    pub(crate) session: Duration,
    pub(crate) bearer_audience: Vec<String>,
}

view!(OidcSettings {
    issuer,
    client_id,
    client_secret,
    scopes,
    allow,
    groups_claim,
    claims_to_headers,
    session,
    bearer_audience
});

/// Who is admitted: everybody, or the users that one of the lists covers.
pub(crate) struct Allow {
    pub(crate) is_any: bool,
    pub(crate) emails: Vec<String>,
    pub(crate) domains: Vec<String>,
    pub(crate) groups: Vec<String>,
}

impl View for Allow {
    fn read(parsed: &Parsed) -> Option<Allow> {
        let (emails, domains, groups) = (parsed.get("emails")?, parsed.get("domains")?, parsed.get("groups")?);
        Some(Allow { is_any: parsed.as_str() == Some("any"), emails, domains, groups })
    }

    fn write(&self) -> Parsed {
        let lists = [("emails", &self.emails), ("domains", &self.domains), ("groups", &self.groups)];
        if self.is_any { "any".into() } else { Parsed::object(lists.map(|(name, list)| (name, list.member()))) }
    }
}

/// The domain of an address that has exactly one `@`.
pub(crate) fn email_domain(address: &str) -> Option<&str> {
    let (user, domain) = address.split_once('@')?;
    (!user.is_empty() && !domain.is_empty() && !domain.contains('@')).then_some(domain)
}

/// An `http://` or `https://` URL.
pub(crate) fn web_url(text: &str) -> Option<ServiceUrl> {
    text.parse().ok().filter(|_| text.starts_with("https://") || text.starts_with("http://"))
}

pub(in crate::route) fn check(input: &Input<'_>, oidc: &Parsed) -> Result<()> {
    let allow = &oidc["allow"];
    if allow.as_str().is_some() || allow.members().any(|(_, list)| list.is_on()) {
        return Ok(());
    }
    Err(input.fault(
        "has no allow rule: set allow.emails, allow.domains or allow.groups, or set allow to \"any\" to admit \
         everybody who has an account at the provider",
    ))
}

pub(in crate::route) fn issuer(input: &Input<'_>) -> Result<Parsed> {
    forward_auth::url(input)?;
    let text = input.text()?.trim();
    if web_url(text).is_none() || text.contains('?') || text.contains("/.well-known/") {
        return Err(input.error("write the provider's issuer URL, such as https://id.example, without /.well-known/"));
    }
    Ok(text.into())
}

pub(in crate::route) fn not_empty(input: &Input<'_>) -> Result<Parsed> {
    // Some providers issue numbers as client IDs.
    let text = if input.value.is_u64() { input.value.to_string() } else { input.text()?.trim().to_owned() };
    if text.is_empty() {
        Err(input.fault("is empty: write the value that the provider shows"))
    } else {
        Ok(text.into())
    }
}

pub(in crate::route) fn email(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    if email_domain(text).is_none() || text.contains('*') {
        return Err(input.error("write an address such as ann@shop.example; allow.domains admits a whole domain"));
    }
    Ok(text.to_ascii_lowercase().into())
}

pub(in crate::route) fn domain(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    let text = text.strip_prefix('@').unwrap_or(text);
    if text.split('.').any(|label| label.is_empty() || !label.chars().all(|c| c.is_alphanumeric() || c == '-')) {
        return Err(input.error("write a domain such as shop.example, without a wildcard; list each subdomain"));
    }
    Ok(text.to_ascii_lowercase().into())
}
