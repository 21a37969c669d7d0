//! The built-in route of `--dashboard-host`. No stored route is served for that host, on any scheme, port or path.

use std::net::SocketAddr;

use roo_route::policy::PolicyName;
use roo_route::{HostName, HostPattern, Route, RuleKey};
use serde_json::{Value, json};

use super::State;
use super::table_builder::TableBuilder;
use crate::api::auth::session::sso::{ISSUER_HEADER, PROOF, PROOF_HEADER};
use crate::config::DashboardLogin;

/// The built-in route, if it follows a named policy.
pub(super) struct SsoRoute {
    rule: RuleKey,
    /// Without the single sign-on.
    document: Value,
    login: DashboardLogin,
}

impl TableBuilder {
    /// Routes `host` to the dashboard's listener, and asks for its certificate.
    pub(super) fn serve_dashboard(
        &mut self,
        host: &HostName,
        listener: SocketAddr,
        login: Option<DashboardLogin>,
    ) -> Result<(), String> {
        let document = json!({
            "to": format!("http://{listener}"),
            "source": "dashboard",
            // The address filter keeps all other routes away from the listener.
            "allow_addresses": [listener.ip()],
            // A route that restricts access gets no CORS headers from --allow-origin, and no wildcard serves it over HTTP.
            "allow_clients": ["0.0.0.0/0", "::/0"],
            "hsts": true,
            // A node without a quorum answers 503, and its dashboard must stay reachable.
            "ejection": { "failures": 0 },
            // Longer than a CPU profile.
            "response_timeout": "6m",
            // Shorter than the API's timeout for idle connections.
            "idle_timeout": "20s",
        });
        let route = Route::parse(document.to_string().as_bytes()).map_err(|error| error.to_string())?;
        let rule = format!("{host}:https").parse::<RuleKey>().map_err(|error| error.to_string())?;

        // It has a login of its own, and must stay reachable when a policy closes all other routes.
        self.state.table.exempt_from_host_policies(host.clone());
        self.state.table.set_rule(&rule, route);
        self.state.dashboard_host = Some(host.clone());
        self.state.dashboard_policy = login.as_ref().map(|login| login.policy.clone());
        self.note_name(&rule.origin);
        self.dashboard_sso = login.map(|login| SsoRoute { rule, document, login });
        Ok(())
    }

    /// Gives the route the provider of the policy `changed`, if that is the dashboard's. The policy is not merged, so
    /// none of its other settings can change the user's headers. Without a provider the login is by token.
    pub(super) fn update_dashboard_login(&mut self, changed: &PolicyName) {
        let Some(sso) = self.dashboard_sso.as_ref().filter(|sso| sso.login.policy == *changed) else { return };
        let policy = self.state.policy(changed);
        let mut policy: Value = policy.and_then(|policy| policy.to_json().parse().ok()).unwrap_or_default();
        let mut document = sso.document.clone();
        if let Value::Object(mut oidc) = policy["auth"].get_mut("oidc").map(Value::take).unwrap_or_default() {
            let groups = [&sso.login.admin_groups[..], &sso.login.read_groups].concat();
            oidc.remove("bearer_audience");
            let allow = allow_rule(oidc.get("allow"), &groups);
            oidc.insert("allow".to_owned(), allow);
            oidc.insert("claims_to_headers".to_owned(), json!({ "iss": ISSUER_HEADER }));
            document["auth"] = json!({ "oidc": oidc });
            document["headers"] = json!({ "request": { "set": { PROOF_HEADER: *PROOF } } });
        } else {
            tracing::warn!(policy = %changed, "--dashboard-oidc-policy has no auth.oidc; the dashboard's login is by token");
        }
        let route = Route::parse(document.to_string().as_bytes());
        let route = route.unwrap_or_else(|error| Route::closed_from(b"", error.to_string()));
        self.state.table.set_rule(&sso.rule, route);
    }

    /// Browsers send cookies to every port of a host, so a wildcard TCP rule must not terminate TLS for the dashboard's
    /// name. A closed rule for the exact name takes precedence over it.
    pub(super) fn guard_tcp_port(&mut self, changed: &RuleKey) -> Option<()> {
        let host = self.state.dashboard_host.as_ref()?;
        changed.transport?;
        let on_port = |pattern: &str| format!("{pattern}:{}:tcp", changed.origin.port?).parse::<RuleKey>().ok();
        let wildcard = host.as_str().split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let mut covering = wildcard.as_deref().into_iter().chain(["*"]).filter_map(on_port);
        let is_covered = covering.any(|rule| self.state.table.rule(&rule).is_some_and(Route::terminates_tls));
        let own = on_port(host.as_str())?;
        match is_covered {
            true => self.state.table.set_rule(&own, Route::closed_from(b"", "the host is the dashboard's")),
            false => self.state.table.remove_rule(&own),
        }
        Some(())
    }
}

impl State {
    /// Why a stored route for `rule` is not served, if its host is the dashboard's.
    pub(crate) fn reserved(&self, rule: &RuleKey) -> Option<String> {
        let host = self.dashboard_host.as_ref()?;
        let is_reserved = matches!(&rule.origin.host, HostPattern::Exact(name) if name == host);
        is_reserved.then(|| format!("{host} is reserved for the dashboard by --dashboard-host"))
    }
}

/// The dashboard's groups replace the lists of the policy. Its conditions on claims, such as a second factor, still hold.
fn allow_rule(of_policy: Option<&Value>, groups: &[String]) -> Value {
    match of_policy.and_then(|allow| allow.get("claims")) {
        Some(claims) => json!({ "groups": groups, "claims": claims }),
        None => json!({ "groups": groups }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dashboard_keeps_the_conditions_on_claims() {
        let rule = |allow| allow_rule(Some(&allow), &["ops".to_owned()]);
        let both = json!({ "domains": ["shop.example"], "claims": { "amr": "mfa" } });
        assert_eq!(rule(both), json!({ "groups": ["ops"], "claims": { "amr": "mfa" } }));
        assert_eq!(rule(json!("any")), json!({ "groups": ["ops"] }));
    }
}
