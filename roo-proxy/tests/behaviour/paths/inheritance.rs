//! A rule keeps the protection of the rule whose requests it takes.

use roo_proxy::{ExplainRequest, Explanation, RouteTable};
use roo_route::{Route, Scheme};
use serde_json::{Value, json};

use super::{expect, key, open, to};
use crate::bench::Bench;
use crate::host_policies::{ANN, policy, table};
use crate::upstream::Upstream;

const BOB: &str = "bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const AS_ANN: &str = "GET /api/users\nAuthorization: Basic YW5uOnBhc3N3b3Jk";

fn route(mut fields: Value) -> Value {
    fields["to"] = "http://app".into();
    fields
}

fn password(user: &str) -> Value {
    route(json!({"auth": {"basic": user}}))
}

/// What a rule has inherited, or nothing.
fn inherited(table: &RouteTable, rule: &str) -> String {
    table.inheritance(&key(rule)).map(ToString::to_string).unwrap_or_default()
}

fn assert_inherited(table: &RouteTable, cases: &[(&str, &str)]) {
    for (rule, expected) in cases {
        let found = inherited(table, rule);
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{rule}: {found:?}, not {expected:?}"
        );
    }
}

#[tokio::test]
async fn a_path_follows_the_password_of_its_site() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let api = Upstream::echo("api").await;
    let login = |user| [("login", json!({"auth": {"basic": user}}))];
    let routes = [("shop.test:http/api", open(&api)), ("shop.test:http", to(&web, json!({"policies": "login"})))];
    let mut rules = table(&login(ANN), &routes);
    bench.control.set_routes(rules.clone());
    expect(&bench, &[("GET /api/users", "401"), (AS_ANN, "api /api/users")]).await;

    let mut asked = ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None);
    asked.path = "/api/users".to_owned();
    let effect = bench.control.explain(&asked).await.policies.remove(0).effect;
    assert!(effect.contains("protection of shop.test:http (auth)") && effect.contains(r#""auth": "none""#), "{effect}");

    rules.set_policy(&"login".parse().unwrap(), policy(&login(BOB)[0].1));
    bench.control.set_routes(rules.clone());
    expect(&bench, &[(AS_ANN, "401")]).await;

    rules.remove_policy(&"login".parse().unwrap());
    bench.control.set_routes(rules.clone());
    expect(&bench, &[("GET /api/users", "503")]).await;

    rules.remove_rule(&key("shop.test:http"));
    bench.control.set_routes(rules);
    expect(&bench, &[("GET /api/users", "api /api/users")]).await;
}

#[tokio::test]
async fn an_http_rule_redirects_while_it_would_open_a_protected_https_rule() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let protected = to(&web, json!({"auth": {"basic": ANN}}));
    let mut rules = table(&[], &[("shop.test:http", open(&web)), ("shop.test:https", protected.clone())]);
    bench.control.set_routes(rules.clone());
    let location = format!("308 https://shop.test:{}/api/users", bench.https.port());
    expect(&bench, &[("GET /api/users", &location), (AS_ANN, &location)]).await;

    let explained = bench.control.explain(&ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None)).await;
    assert!(matches!(explained.explanation, Explanation::Redirect { .. }), "{explained:?}");
    assert!(explained.policies[0].effect.contains("shop.test:https is protected"), "{explained:?}");

    rules.set_rule(&key("shop.test:https"), open(&web).to_string().parse().unwrap());
    bench.control.set_routes(rules);
    expect(&bench, &[("GET /", "web /")]).await;

    let routes =
        [("shop.test:http", open(&web)), ("shop.test:http/admin", open(&web)), ("shop.test:https/admin", protected)];
    bench.control.set_routes(table(&[], &routes));
    expect(&bench, &[("GET /", "web /"), ("GET /admin", "308"), ("GET //admin", "400"), ("GET /ADMIN", "400")]).await;
}

#[test]
fn a_rule_keeps_only_what_it_lacks() {
    let rules = table(
        &[],
        &[
            ("a:https", route(json!({"auth": {"basic": ANN}, "allow_clients": "10.0.0.0/8", "deny_countries": "AQ"}))),
            ("a:https/api", route(json!({}))),
            ("a:https/;get", route(json!({"match": {"methods": "GET"}}))),
            ("a:https/login", route(json!({"auth": {"forward": "http://auth"}}))),
            ("a:https/login/below", route(json!({}))),
            ("a:https/list", route(json!({"allow_clients": "0.0.0.0/0", "deny_countries": "BV"}))),
            ("a:https/hook", route(json!({"auth": "none"}))),
            ("a:https/alone", route(json!({"no_inherit": true}))),
            ("a:https/moved", json!({"redirect": "/"})),
            ("a:https/robots.txt", json!({"respond": "User-agent: *"})),
            ("a:8443:https", route(json!({}))),
            ("a:http/hook", route(json!({"auth": "none"}))),
        ],
    );
    assert_inherited(
        &rules,
        &[
            ("a:https", ""),
            ("a:https/;get", "of a:https (allow_clients, auth, deny_countries)"),
            ("a:https/api", "of a:https (allow_clients, auth, deny_countries)"),
            ("a:https/login", "of a:https (allow_clients, deny_countries)"),
            ("a:https/login/below", "of a:https/login/ (allow_clients, auth, deny_countries)"),
            ("a:https/list", "of a:https (auth)"),
            ("a:https/hook", ""),
            ("a:https/alone", ""),
            ("a:https/moved", ""),
            ("a:https/robots.txt", ""),
            ("a:8443:https", ""),
            ("a:http/hook", ""),
        ],
    );
    let below = rules.rule(&key("a:https/login/below")).unwrap().to_json();
    assert!(below.contains("http://auth") && !below.contains("ann:"), "{below}");
    assert!(rules.all_warnings().is_empty());
}

/// On a service whose main route has the password, `roo.auth=none` would close that route.
#[test]
fn the_opt_out_has_the_label_of_a_named_route() {
    let rules = table(
        &[],
        &[
            ("a:https", password(ANN)),
            ("a:https/api", route(json!({}))),
            ("b:https", route(json!({"allow_clients": "10.0.0.0/8"}))),
            ("b:https/api", route(json!({}))),
        ],
    );
    for (rule, setting) in [("a:https/api", "auth=none"), ("b:https/api", "no-inherit=true")] {
        let opt_out = rules.inheritance(&key(rule)).unwrap().opt_out();
        assert!(opt_out.contains(&format!("(roo.{setting} or roo.routes.<name>.{setting})")), "{opt_out}");
    }
}

#[test]
fn only_rules_that_take_protected_requests_inherit() {
    let open = route(json!({}));
    let rules = table(
        &[],
        &[
            ("a:https", open.clone()),
            ("a:https/admin", password(ANN)),
            ("a:https/admin;canary", route(json!({"weight": 5}))),
            ("a:https/shop", open.clone()),
            ("a:http", open.clone()),
            ("a:http/hook", open.clone()),
            ("b:https", open.clone()),
            ("b:https/admin", password(ANN)),
            ("b:http", open.clone()),
            ("b:http/admin", password(ANN)),
            ("c:https/;first", route(json!({"auth": {"basic": ANN}, "weight": 0}))),
            ("c:https/;second", route(json!({"weight": 5}))),
            ("d:http", password(ANN)),
            ("d:https", open.clone()),
            ("e:https/;admin", route(json!({"auth": {"basic": ANN}, "match": {"regex": "^/admin/.*php"}}))),
            ("e:https/admin/x", open.clone()),
            ("e:https/static", open),
        ],
    );
    let same = ["a:https", "a:https/admin;canary", "a:https/shop", "a:http/hook", "b:http", "b:http/admin", "d:https"];
    assert_inherited(&rules, &same.map(|rule| (rule, "")));
    assert_inherited(&rules, &[("a:http", "redirects to HTTPS"), ("c:https/;second", "of c:https/;first")]);

    assert_inherited(&rules, &[("e:https/admin/x", "of e:https/;admin"), ("e:https/static", "")]);

    let [warning] = &rules.all_warnings()[..] else { panic!("{:?}", rules.all_warnings()) };
    assert!(warning.message.starts_with("a:https/admin/;canary gets no requests"), "{warning:?}");
}

#[test]
fn a_rule_below_different_protections_is_closed() {
    let for_posts = |mut route: Value| {
        route["match"] = json!({"methods": "POST"});
        route
    };
    for (other, is_closed) in
        [(password(BOB), true), (route(json!({"allow_clients": "10.0.0.0/8"})), true), (password(ANN), false)]
    {
        let routes = [
            ("a:https", password(ANN)),
            ("a:https/;posts", for_posts(other)),
            ("a:https/api", route(json!({}))),
            ("a:https/hook", route(json!({"auth": "none"}))),
        ];
        let rules = table(&[], &routes);
        assert_eq!(rules.inheritance_conflict(&key("a:https/api")).is_some(), is_closed, "{routes:?}");
        assert_eq!(rules.rule(&key("a:https/api")).unwrap().settings().closed.is_some(), is_closed);
        assert!(!rules.rule(&key("a:https/hook")).unwrap().restricts_access());
    }
}

#[test]
fn closing_a_protected_rule_opens_no_path_below_it() {
    let parsed = |document: Value| document.to_string().parse::<Route>().unwrap();
    for (outer, closes) in [
        (parsed(json!({"closed": "a typo", "source": "docker:web"})), true),
        (parsed(json!({"closed": "for a while", "auth": {"basic": ANN}})), true),
        (Route::closed_from(br#"{"to": "http://app", "auth": {"basic": 1}}"#, "invalid"), true),
        (Route::closed_from(br#"{"to": "http://app", "compress": 1}"#, "invalid"), false),
        (parsed(json!({"closed": "not released yet"})), false),
    ] {
        let mut rules = table(&[], &[("a:https/api", route(json!({}))), ("a:https/own", password(ANN))]);
        rules.set_rule(&key("a:https"), outer.clone());
        let is_closed = |rule| rules.rule(&key(rule)).unwrap().settings().closed.is_some();
        assert_eq!([is_closed("a:https/api"), is_closed("a:https/own")], [closes, false], "{}", outer.to_json());
    }
}

#[test]
fn routes_from_labels_can_wait_for_the_feature_level() {
    let labelled = route(json!({"source": "container:api"}));
    let mut rules =
        table(&[], &[("a:https", password(ANN)), ("a:https/api", labelled), ("a:https/b", route(json!({})))]);
    for inherit in [false, true] {
        rules.set_labels_inherit(inherit);
        let is_protected = |rule| rules.rule(&key(rule)).unwrap().restricts_access();
        assert_eq!([is_protected("a:https/api"), is_protected("a:https/b")], [inherit, true]);
        assert_eq!(rules.all_warnings().len(), usize::from(!inherit));
    }
}
