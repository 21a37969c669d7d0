//! The scopes and the optional parameters of an authorization request.

use std::sync::Arc;

use roo_route::policy::OidcSettings;

use super::claims::is_used;
use super::provider::Endpoints;

/// It has `select_account` but not `login`, and its discovery document lists neither.
const GOOGLE: &str = "https://accounts.google.com";
/// The end of Keycloak's authorization endpoint. Keycloak sends a refresh token without `offline_access`. With that scope it keeps
/// no session of its own, so each host would ask for the password.
const KEYCLOAK: &str = "/protocol/openid-connect/auth";

/// The scopes of all rules that share the session.
pub(super) fn scopes(rules: &[Arc<OidcSettings>], endpoints: &Endpoints) -> String {
    let lists: Vec<_> = rules.iter().flat_map(|rule| scopes_of(rule, endpoints)).collect();
    let mut scopes = Vec::new();
    for scope in lists.iter().flat_map(|list| list.split_whitespace()) {
        if !scopes.contains(&scope) {
            scopes.push(scope);
        }
    }
    scopes.join(" ")
}

/// Roo adds optional scopes only to the default ones, since a provider may offer a scope and refuse it to this client.
fn scopes_of(rule: &Arc<OidcSettings>, endpoints: &Endpoints) -> Vec<String> {
    let uses_groups = rule.allow_rules().any(|(_, groups_claim)| is_used(std::slice::from_ref(rule), groups_claim));
    let mut scopes = vec![if rule.is_github() { "user:email" } else { "openid" }.to_owned()];
    scopes.extend_from_slice(&rule.scopes);
    if rule.is_github() {
        scopes.extend(uses_groups.then(|| "read:org".to_owned()));
    } else if rule.scopes.is_empty() {
        scopes.extend(roo_route::policy::default_scopes());
        let is_keycloak = endpoints.authorization.split('?').next().is_some_and(|url| url.ends_with(KEYCLOAK));
        for (scope, is_needed) in [("groups", uses_groups), ("offline_access", rule.refresh.is_some() && !is_keycloak)]
        {
            scopes.extend((is_needed && endpoints.lists("scopes_supported", scope)).then(|| scope.to_owned()));
        }
    }
    scopes
}

/// `login_parameters`, with a `prompt` that lets the user choose if `other_account` is set.
pub(super) fn optional<'a>(
    settings: &'a OidcSettings,
    endpoints: &Endpoints,
    other_account: bool,
) -> Vec<(&'a str, &'a str)> {
    let mut all: Vec<_> =
        settings.login_parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let prompt = all.iter().find(|(name, _)| *name == "prompt").map_or("", |(_, value)| value);
    if other_account && !prompt.contains("login") && !prompt.contains("select_account") {
        let can_select = settings.issuer == GOOGLE || endpoints.lists("prompt_values_supported", "select_account");
        // A refresh token may depend on `consent`.
        let prompt = match (prompt == "consent", can_select) {
            (true, true) => "consent select_account",
            (true, false) => "consent login",
            (false, true) => "select_account",
            (false, false) => "login",
        };
        all.retain(|(name, _)| *name != "prompt");
        all.push(("prompt", prompt));
    }
    all
}
