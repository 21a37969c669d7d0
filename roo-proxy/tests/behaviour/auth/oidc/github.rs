//! GitHub, against a mock that follows docs.github.com: authorizing OAuth apps, token request errors, pagination and rate
//! limits. It has not been compared with GitHub itself.

use super::renewal::{MemoryStore, until_due};
use super::*;

#[derive(Default)]
struct Account {
    scopes: String,
    teams: usize,
    /// The status and message of every API response.
    error: Option<(u16, &'static str)>,
}

async fn answer(account: Arc<Mutex<Account>>, request: Request<Incoming>) -> Response<Body> {
    let (head, body) = request.into_parts();
    let form = parameters(&String::from_utf8_lossy(&body.collect().await.unwrap().to_bytes()));
    let (account, path) = (account.lock().unwrap(), head.uri.path());
    let reply = |status: u16, body: Value| Response::builder().status(status).body(full(body.to_string())).unwrap();
    if path == "/login/oauth/access_token" {
        assert_eq!(head.headers["accept"], "application/json", "the default is a form");
        let body = match (&*form["client_id"], &*form["client_secret"], &*form["code"]) {
            ("shop", "a:secret", "good") => {
                json!({"access_token": "gho_a", "scope": account.scopes, "token_type": "bearer"})
            }
            ("shop", "a:secret", _) => json!({"error": "bad_verification_code"}),
            _ => json!({"error": "incorrect_client_credentials", "error_description": "not this secret"}),
        };
        return reply(200, body);
    }
    assert!(head.headers["authorization"] == "Bearer gho_a" && head.headers.contains_key("user-agent"));
    if let Some((status, message)) = account.error {
        return reply(status, json!({"message": message}));
    }
    let email = |domain, primary, verified| json!({"email": format!("ann@{domain}.example"), "primary": primary, "verified": verified});
    let team =
        |n| json!({"name": format!("Team {n}"), "slug": format!("team-{n}"), "organization": {"login": "Org-0"}});
    let all: Vec<Value> = match path.strip_prefix("/api/v3/user").unwrap() {
        "" => return reply(200, json!({"login": "Ann", "id": 42, "email": null})),
        "/emails" if account.scopes.contains("user:email") => {
            vec![email("home", true, true), email("shop", false, true), email("bank", false, false)]
        }
        "/orgs" if account.scopes.contains("read:org") => {
            (0..101).map(|n| json!({"login": format!("Org-{n}")})).collect()
        }
        "/teams" if account.scopes.contains("read:org") => (0..account.teams).map(team).collect(),
        _ => return reply(403, json!({"message": "a scope is missing"})),
    };
    let query = parameters(head.uri.query().unwrap_or_default());
    let number = |name: &str, default: usize| query.get(name).map_or(default, |text| text.parse().unwrap());
    let (size, page) = (number("per_page", 30).min(100), number("page", 1));
    let (last, host) = (all.len().div_ceil(size), head.headers["host"].to_str().unwrap());
    let links: Vec<_> = [("prev", page - 1), ("next", page + 1), ("last", last), ("first", 1)]
        .into_iter()
        .filter(|(_, other)| *other != page && (1..=last).contains(other))
        .map(|(relation, other)| format!("<http://{host}{path}?per_page={size}&page={other}>; rel=\"{relation}\""))
        .collect();
    let mut response = reply(200, json!(all.chunks(size).nth(page - 1).unwrap_or_default()));
    if !links.is_empty() {
        response.headers_mut().insert("link", links.join(", ").parse().unwrap());
    }
    response
}

struct GitHub {
    site: Site,
    account: Arc<Mutex<Account>>,
}

impl GitHub {
    async fn start() -> GitHub {
        let account = Arc::new(Mutex::new(Account { teams: 250, ..Account::default() }));
        let shared = account.clone();
        let provider = Upstream::serve(move |request| answer(shared.clone(), request)).await;
        GitHub { site: Site { provider, ..Site::start().await }, account }
    }

    async fn login(&self, mut settings: Value, code: &str) -> (Browser, Seen) {
        settings["provider"] = "github".into();
        self.site.protect(settings);
        let (mut browser, server) = (Browser::default(), format!("{}/login/oauth", self.site.provider.url()));
        let redirect = browser.open(&self.site.bench, "/").await;
        assert!(redirect.header("location").starts_with(&format!("{server}/authorize?")), "{}", redirect.body);
        let asked = parameters(redirect.header("location"));
        self.account.lock().unwrap().scopes = asked["scope"].replace(' ', ",");
        let callback = format!("/.roo/oidc/callback?code={code}&state={}&iss={server}", asked["state"]);
        let seen = browser.open(&self.site.bench, &callback).await;
        (browser, seen)
    }
}

#[tokio::test]
async fn users_organizations_teams_and_verified_addresses_are_admitted() {
    let github = GitHub::start().await;
    for (allow, status) in [
        (json!({"users": "bob, ann"}), 200),
        (json!({"users": "bob, 42, Org-0"}), 403),
        (json!({"groups": "org-100"}), 200),
        (json!({"groups": "org-0/team-249"}), 200),
        (json!({"groups": "org-1/team-1, team-1, Ann"}), 403),
        (json!({"domains": "shop.example"}), 200),
        (json!({"domains": "bank.example"}), 403),
    ] {
        let (browser, _) = github.login(json!({"allow": allow}), "good").await;
        assert_eq!(github.site.status(&browser, "/").await, status, "{allow}");
    }
    let (mut browser, _) = github.login(json!({"allow": "any"}), "good").await;
    let got = browser.open(&github.site.bench, "/").await.forwarded();
    let user = ["user", "preferred-username", "email"].map(|name| got[format!("x-forwarded-{name}")].clone());
    assert_eq!(user, ["42", "Ann", "ann@home.example"]);
    assert_eq!(github.account.lock().unwrap().scopes, "user:email");
}

#[tokio::test]
async fn errors_with_status_200_and_endless_lists_start_no_session() {
    let github = GitHub::start().await;
    github.account.lock().unwrap().teams = 2001;
    for (settings, code, cause) in [
        (json!({}), "old", "bad_verification_code"),
        (json!({"client_secret": "b:secret"}), "good", "incorrect_client_credentials not this secret"),
        (json!({"allow": {"groups": "org-0"}}), "good", "more than 2000"),
    ] {
        let (browser, page) = github.login(settings, code).await;
        assert!(page.status == 403 && page.body.contains(cause) && browser.session().is_none(), "{}", page.body);
    }
}

#[tokio::test]
async fn a_renewal_outlasts_a_rate_limit_and_sees_a_lost_team_and_a_revoked_token() {
    let github = GitHub::start().await;
    github.site.bench.control.store_renewals_in(Arc::<MemoryStore>::default());
    let (browser, _) = github.login(json!({"refresh": "1s", "allow": {"groups": "org-0/team-1"}}), "good").await;
    github.account.lock().unwrap().teams = 1;
    for (error, status) in
        [(Some((403, "API rate limit exceeded")), 200), (None, 403), (Some((401, "Bad credentials")), 401)]
    {
        github.account.lock().unwrap().error = error;
        until_due().await;
        assert_eq!(github.site.status(&browser, "/").await, status, "{error:?}");
    }
}
