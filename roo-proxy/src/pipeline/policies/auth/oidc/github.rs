//! GitHub has OAuth 2 without ID tokens, so the claims come from its REST API.

use std::rc::Rc;
use std::sync::Arc;

use http::header::{LINK, RETRY_AFTER};
use roo_route::policy::OidcSettings;
use serde_json::{Value, json};

use super::claims::{allows_address, is_used};
use super::provider::{Endpoints, Fault};
use super::service::{Service, TIMEOUT, json_body};
use crate::worker::Worker;

const PAGE_ITEMS: usize = 100;
const PAGES_MAX: usize = 20;

/// The endpoints of github.com, of a subdomain of ghe.com or of an Enterprise Server, as discovery would list them.
pub(super) fn document(issuer: &str) -> Value {
    let base = issuer.trim_end_matches('/').to_ascii_lowercase();
    let hosted = base.strip_prefix("https://").filter(|host| *host == "github.com" || host.ends_with(".ghe.com"));
    let api = hosted.map_or_else(|| format!("{base}/api/v3"), |host| format!("https://api.{host}"));
    json!({
        "authorization_endpoint": format!("{base}/login/oauth/authorize"),
        "token_endpoint": format!("{base}/login/oauth/access_token"),
        "userinfo_endpoint": format!("{api}/user"),
        "token_endpoint_auth_methods_supported": ["client_secret_post"],
        "prompt_values_supported": ["select_account"],
    })
}

/// The `iss` of an authorization response.
pub(super) fn authorization_server(issuer: &str) -> String {
    format!("{}/login/oauth", issuer.trim_end_matches('/'))
}

/// The groups are `organization` and `organization/team`, and are read only if a rule uses them.
pub(super) async fn claims(
    worker: &Rc<Worker>,
    endpoints: &Endpoints,
    (settings, rules): (&OidcSettings, &[Arc<OidcSettings>]),
    token: &str,
) -> Result<Value, Fault> {
    let service = endpoints.userinfo.as_ref().ok_or_else(|| unavailable("its URL is too long"))?;
    let api = UserApi { worker, service, token };
    let (user, _) = api.get("").await?;
    let id = user["id"].as_u64().ok_or_else(|| unavailable("its response is not a user"))?;

    let mut emails = api.list("/emails").await?;
    emails.retain(|email| email["verified"] == true);
    // A company address is often not the primary one.
    let admitting = |email: &Value| {
        let all = rules.iter().flat_map(|rule| rule.allow_rules());
        all.filter(|(allow, _)| allows_address(allow, email["email"].as_str())).count()
    };
    let email = emails.iter().max_by_key(|email| (admitting(email), email["primary"] == true));

    let mut groups = Vec::new();
    if is_used(rules, "groups") {
        let name =
            |team: &Value| Some(format!("{}/{}", team["organization"]["login"].as_str()?, team["slug"].as_str()?));
        groups.extend(api.list("/orgs").await?.iter().filter_map(|it| it["login"].as_str()).map(str::to_owned));
        groups.extend(api.list("/teams").await?.iter().filter_map(name));
    }
    Ok(json!({
        "iss": settings.issuer, "sub": id.to_string(), "preferred_username": user["login"], "name": user["name"],
        "email": email.map(|email| &email["email"]), "email_verified": email.is_some(), "groups": groups,
    }))
}

/// `/user` and the paths below it.
struct UserApi<'a> {
    worker: &'a Rc<Worker>,
    service: &'a Service,
    token: &'a str,
}

impl UserApi<'_> {
    async fn list(&self, path: &str) -> Result<Vec<Value>, Fault> {
        let (mut all, mut query) = (Vec::new(), format!("per_page={PAGE_ITEMS}"));
        for _ in 0..PAGES_MAX {
            let (Value::Array(items), next) = self.get(&format!("{path}?{query}")).await? else {
                return Err(unavailable("its response is not a list"));
            };
            all.extend(items);
            let Some(next) = next else { return Ok(all) };
            query = next;
        }
        Err(Fault::Refused(format!("GitHub's /user{path} has more than {} entries.", PAGES_MAX * PAGE_ITEMS)))
    }

    /// The body, and the query of the next page.
    async fn get(&self, suffix: &str) -> Result<(Value, Option<String>), Fault> {
        let response =
            self.service.call(self.worker, suffix, Some(format!("Bearer {}", self.token)), None, TIMEOUT).await;
        let response = response.map_err(|cause| unavailable(&cause))?;
        let (status, headers, body) = (response.status(), response.headers(), json_body(&response));
        let message = body["message"].as_str().unwrap_or_default();
        let is_rate_limited = headers.contains_key(RETRY_AFTER)
            || headers.get("x-ratelimit-remaining").is_some_and(|remaining| remaining == "0")
            || message.contains("rate limit");
        match status.as_u16() {
            200 => Ok((body, headers.get(LINK).and_then(|links| next_query(links.to_str().ok()?)))),
            401 | 403 | 404 if body.is_object() && !is_rate_limited => Err(Fault::Refused(format!(
                "GitHub refused /user{suffix} ({status}: {message:.200}). It needs the scope user:email, and read:org for groups."
            ))),
            _ => Err(unavailable(format!("{status} {message:.200}").trim())),
        }
    }
}

/// Only the query of the link is used, so the token goes to no other URL.
fn next_query(links: &str) -> Option<String> {
    let link = links.split('<').find(|link| link.contains("rel=\"next\""))?;
    let query = link.split_once('>')?.0.split_once('?')?.1;
    query.bytes().all(|byte| byte.is_ascii_graphic()).then(|| query.to_owned())
}

fn unavailable(cause: &str) -> Fault {
    Fault::Unavailable(format!("GitHub's API is not available: {cause}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_api_has_its_own_host_unless_github_is_self_hosted() {
        for (issuer, user) in [
            ("https://GitHub.com/", "https://api.github.com/user"),
            ("https://shop.ghe.com", "https://api.shop.ghe.com/user"),
            ("https://git.example", "https://git.example/api/v3/user"),
        ] {
            assert_eq!(document(issuer)["userinfo_endpoint"], user);
        }
    }
}
