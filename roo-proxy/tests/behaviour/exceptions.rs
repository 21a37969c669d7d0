//! Paths and networks in the `except` of a policy.

use roo_proxy::{Config, ExplainRequest};
use roo_route::Scheme;
use serde_json::{Value, json};

use crate::bench::{Bench, until};
use crate::client::{Raw, field, raw, status};
use crate::host_policies::{ANN, policy, table};
use crate::upstream::{Upstream, read_head};

const LAN: &str = "192.168.1.7";
const OUTSIDE: &str = "198.51.100.7";

fn start() -> Bench {
    start_with(Config::default())
}

fn start_with(config: Config) -> Bench {
    Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..config })
}

async fn ask(bench: &Bench, client: &str, url: &str) -> String {
    let (host, path) = url.split_at(url.find('/').unwrap());
    let headers = format!("Host: {host}\r\nX-Forwarded-For: {client}\r\nX-User: forged\r\nConnection: close");
    raw(bench.http, &format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n")).await
}

#[tokio::test]
async fn an_excepted_path_or_network_is_served_by_its_rule_and_nothing_else_opens() {
    let (bench, upstream) = (start(), Upstream::echo("a").await);
    let login = json!({"hosts": "*", "except": ["*/healthz", "a.test/app/public", "192.168.1.0/24"],
        "auth": {"basic": ANN}, "headers": {"request": {"set": {"x-user": "{user}"}}}});
    let routes = [
        ("a.test:http", json!({"to": upstream.url()})),
        ("a.test:http/app/", json!({"to": format!("{}/base", upstream.url()), "strip_prefix": true})),
        ("a.test:http/;beta", json!({"respond": {"status": 202}, "match": {"query": {"beta": true}}})),
        ("a.test:http/healthz/secret/", json!({"to": upstream.url(), "allow_clients": []})),
        ("own.test:http", json!({"to": upstream.url(), "deny_clients": LAN})),
        ("*:http", json!({"respond": {"status": 203}})),
    ];
    bench.control.set_routes(table(&[("login", login)], &routes));
    for (url, outside, lan) in [
        ("a.test/", 401, 200),
        ("a.test/healthz", 200, 200),
        ("a.test/healthz/Live", 200, 200),
        ("a.test/healthz?beta", 202, 202),
        ("a.test/healthzz", 401, 200),
        ("a.test/HEALTHZ", 401, 200),
        ("a.test/healthz/../admin", 401, 200),
        ("a.test/healthz/%2e%2e/admin", 401, 200),
        ("a.test/healthz/..;/admin", 401, 200),
        ("a.test/healthz/secret/x", 403, 403),
        ("a.test/app/public/x", 200, 200),
        ("a.test/app/public/../x", 400, 400),
        ("a.test/app/x", 401, 200),
        ("a.test/App/x", 400, 200),
        ("own.test/healthz", 200, 403),
        ("own.test/app/public", 401, 403),
        ("other.test/healthz", 203, 203),
        ("other.test/", 401, 203),
    ] {
        for (client, expected) in [(OUTSIDE, outside), (LAN, lan)] {
            let response = ask(&bench, client, url).await;
            assert!(status(&response) == expected && !response.contains("forged"), "{url} from {client}: {response}");
        }
    }
    assert!(
        ask(&bench, OUTSIDE, "a.test/app/public/x").await.contains("/base/public/x"),
        "the rule's own prefix is stripped"
    );

    let request = ExplainRequest::new(Scheme::Http, "a.test".parse().unwrap(), None);
    let explained = bench.control.explain(&ExplainRequest { path: "/healthz".into(), ..request }).await;
    assert!(
        explained.policies[0].effect.contains("login does not apply") && explained.rules.len() == 4,
        "{explained:?}"
    );
    assert_eq!(explained.matched.as_deref(), Some("a.test:http"));
}

#[tokio::test]
async fn each_policy_is_lifted_only_by_its_own_exceptions_and_shares_stay() {
    let bench = start();
    let routes = [
        ("a.test:http", json!({"respond": {"status": 200}})),
        ("a.test:http/;canary", json!({"respond": {"status": 202}, "weight": 50})),
        ("a.test:http/open/", json!({"to": "http://a"})),
    ];
    let login = json!({"hosts": "*", "except": ["a.test/api", "a.test/open"], "auth": {"basic": ANN}});
    let lists = json!({"hosts": "*", "except": ["*/api/status", "*/open", "192.168.1.0/24"], "allow_clients": []});
    let mut table = table(&[("login", login), ("lists", lists)], &routes);
    assert_eq!(table.findings(None), [], "an excepted rule is open on purpose");
    bench.control.set_routes(table.clone());
    for (client, path, expected) in [
        (OUTSIDE, "/", [403; 2]),
        (OUTSIDE, "/api", [403; 2]),
        (OUTSIDE, "/api/status", [200, 202]),
        (LAN, "/", [401; 2]),
        (LAN, "/api", [200, 202]),
        (LAN, "/api/../x", [401; 2]),
        (OUTSIDE, "/api/status/../x", [403; 2]),
    ] {
        let url = format!("a.test{path}");
        let mut statuses = [status(&ask(&bench, client, &url).await), status(&ask(&bench, client, &url).await)];
        statuses.sort_unstable();
        assert_eq!(statuses, expected, "{path} from {client}");
    }
    table.set_policy(&"lists".parse().unwrap(), policy(&json!({"hosts": "*", "allow_clients": []})));
    bench.control.set_routes(table);
    assert_eq!(status(&ask(&bench, LAN, "a.test/api/status").await), 403, "the exceptions are gone");
}

fn login(except: &[&str]) -> Value {
    json!({"hosts": "*", "except": except, "auth": {"basic": ANN}})
}

fn findings(policy: &Value, routes: &[(&str, Value)]) -> Vec<String> {
    let table = table(&[("all", policy.clone())], routes);
    let inherited = routes.iter().flat_map(|(rule, _)| table.inheritance(&rule.parse().unwrap()));
    let findings = table.findings(None).into_iter().map(|finding| format!("{}: {}", finding.problem, finding.fix));
    findings.chain(inherited.map(|inheritance| inheritance.to_string())).collect()
}

#[track_caller]
fn assert_reported(policy: &Value, routes: &[(&str, Value)], expected: Option<&str>) {
    let found = findings(policy, routes);
    let is_right = found.len() == expected.iter().len() && expected.iter().all(|part| found[0].contains(part));
    assert!(is_right, "{policy} {routes:?}: {found:?}");
}

#[tokio::test]
async fn only_an_item_with_the_host_opens_a_page_that_another_file_serves() {
    let root = tempfile::tempdir().unwrap();
    let bench = start_with(Config { file_roots: [root.path().to_owned()].into(), ..Config::default() });
    for name in ["index.html", "about.html", "index.php", "remote.php"] {
        std::fs::write(root.path().join(name), name).unwrap();
    }
    let files = |files: Value| json!({"to": format!("file:{}", root.path().display()), "files": files});
    // A script that runs gets 502.
    let server = Upstream::listen(async |_| ()).await;
    let php = json!({"to": format!("fastcgi://{}", server.address), "files": {"root": root.path()}});
    let mut rewriting = php.clone();
    rewriting["rewrite"] = json!({"from": "^/[a-z]*$", "to": "/index.php"});
    for (route, prefix, path, exact) in [
        (files(json!({"try": ["{path}.html"]})), "", "/about", 200),
        (files(json!({"fallback": "/index.html"})), "", "/healthz", 401),
        (php.clone(), "", "/healthz", 502),
        (php.clone(), "", "/remote.php/dav", 502),
        (php.clone(), "", "/index.php/share", 502),
        (php.clone(), "/hooks", "/hooks", 502),
        (rewriting, "", "/healthz", 502),
    ] {
        let key = format!("a.test:http{prefix}");
        let routes = [("a.test:http", route.clone()), (&key, route.clone())];
        for (host, expected) in [("*", 401), ("*.test", 401), ("a.test", exact)] {
            let policy = login(&[&format!("{host}{path}")]);
            let warning = format!("add a.test{path} to `except`");
            let table = table(&[("all", policy)], &routes);
            let found = bench.control.exception_findings(&table, None).await.ineffective;
            assert_eq!(found.len(), usize::from(expected == 401), "{host}{path} {route}: {found:?}");
            assert_eq!(found.iter().any(|finding| finding.fix.contains(&warning)), expected != exact, "{found:?}");
            bench.control.set_routes(table);
            let response = ask(&bench, OUTSIDE, &format!("a.test{path}")).await;
            assert_eq!(status(&response), expected, "{host}{path} {route}");
            let request = ExplainRequest::new(Scheme::Http, "a.test".parse().unwrap(), None);
            let explained = bench.control.explain(&ExplainRequest { path: path.into(), ..request }).await;
            let effect = if expected == 401 { "applies despite its except" } else { "does not apply" };
            assert!(explained.policies[0].effect.contains(effect) && explained.refusal.is_none(), "{explained:?}");
        }
    }
    let mut moved = php.clone();
    (moved["rate_limit"], moved["redirect"]) = ("9/s".into(), json!({"from": "^/old$", "to": "/", "status": 301}));
    bench.control.set_routes(table(&[("all", login(&["*/old"]))], &[("a.test:http", moved)]));
    assert_eq!(status(&ask(&bench, OUTSIDE, "a.test/old").await), 301, "a redirect reaches no script");

    let routes = [("a.test:http", php)];
    let found = bench.control.exception_findings(&table(&[("all", login(&["*/remote.php"]))], &routes), None).await;
    assert!(found.ineffective.is_empty() && found.open_scripts.is_empty(), "{found:?}");
    bench.control.set_routes(table(&[("all", login(&["a.test/index.php"]))], &routes));
    assert_eq!(status(&ask(&bench, OUTSIDE, "a.test/index.php/admin").await), 401);
}

#[tokio::test]
async fn a_rewrite_that_moves_all_paths_or_stays_within_the_exception_is_open() {
    let (bench, upstream) = (start(), Upstream::echo("a").await);
    for (prefix, from, to, path, expected) in [
        ("", "^/(.*)", "/v1/$1", "/pub/a", 200),
        ("/app", "^/app/(.*)", "/$1", "/app/pub/a", 200),
        ("", "^/pub/a$", "/pub/b", "/pub/a", 200),
        ("", "^/$", "/home", "/pub/a", 200),
        ("/pub", "^/pub/(.*)", "/$1", "/pub/a", 200),
        ("", "^/pub/(.*)", "/admin/pub/$1", "/pub/a", 401),
        ("", "^/[a-z]+/(.*)", "/$1", "/pub/a", 401),
    ] {
        let route = json!({"to": upstream.url(), "rewrite": {"from": from, "to": to}});
        let policy = login(&["*/pub", "*/app/pub"]);
        bench.control.set_routes(table(&[("all", policy)], &[(&format!("a.test:http{prefix}"), route)]));
        assert_eq!(status(&ask(&bench, OUTSIDE, &format!("a.test{path}")).await), expected, "{from} {to}");
    }
}

#[tokio::test]
async fn a_rule_keeps_one_in_flight_limit_and_one_cache() {
    let bench = start();
    let holding = Upstream::listen(async |mut socket| while !read_head(&mut socket).await.is_empty() {}).await;
    let cached =
        Upstream::says(&["HTTP/1.1 200 OK\r\nCache-Control: public, max-age=600\r\nContent-Length: 0\r\n\r\n"]).await;
    let routes = [
        ("a.test:http", json!({"to": holding.url(), "max_in_flight": 1})),
        ("b.test:http", json!({"to": cached.url(), "cache": true})),
    ];
    let policy = json!({"hosts": "*", "except": ["*/api", "192.168.1.0/24"], "deny_clients": "192.0.2.0/24"});
    bench.control.set_routes(table(&[("all", policy)], &routes));
    let mut held = Raw::connect(bench.http).await;
    held.send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
    until("the request is in flight", || holding.connections() > 0).await;
    for (client, url) in [(OUTSIDE, "a.test/api"), (LAN, "a.test/")] {
        assert_eq!(field(&ask(&bench, client, url).await, "roo-error"), Some("too-many-in-flight"), "{client}");
    }
    for (client, expected) in [(OUTSIDE, "Roo; fwd=miss; stored"), (LAN, "Roo; hit")] {
        assert_eq!(field(&ask(&bench, client, "b.test/").await, "cache-status"), Some(expected));
    }
}

#[tokio::test]
async fn an_exception_holds_for_a_rule_that_names_the_policy() {
    let bench = start();
    let route = json!({"respond": "a", "policies": "all"});
    let canary = json!({"respond": {"status": 202}, "weight": 50, "auth": {"basic": ANN}});
    for hosts in ["*", "other.test"] {
        let mut policy = login(&["*/hook", "192.168.1.0/24"]);
        policy["hosts"] = hosts.into();
        let routes =
            [("a.test:http", route.clone()), ("b.test:http", route.clone()), ("b.test:http/;b", canary.clone())];
        bench.control.set_routes(table(&[("all", policy)], &routes));
        for (client, url, expected) in
            [(OUTSIDE, "a.test/", 401), (OUTSIDE, "a.test/hook", 200), (LAN, "a.test/", 200), (LAN, "b.test/", 401)]
        {
            assert_eq!(status(&ask(&bench, client, url).await), expected, "{hosts}: {url} from {client}");
        }
    }
    let routes = [("a.test:http/admin", route)];
    for (item, expected, finding) in [("a.test/admin", 200, "does not apply"), ("a.test", 401, "the route names it")] {
        assert_reported(&login(&[item]), &routes, Some(finding));
        bench.control.set_routes(table(&[("all", login(&[item]))], &routes));
        assert_eq!(status(&ask(&bench, OUTSIDE, "a.test/admin").await), expected);
    }
}

#[tokio::test]
async fn a_policy_for_all_hosts_ends_no_inheritance_and_opens_no_wildcard() {
    let bench = start();
    let with = |mut fields: Value| {
        fields["to"] = "http://a".into();
        fields
    };
    let (basic, office) = (json!({"auth": {"basic": ANN}}), json!({"allow_clients": "10.1.0.0/16"}));
    let block = json!({"hosts": "*", "deny_clients": "192.0.2.0/24"});
    for (policy, own) in [
        (&block, &basic),
        (&login(&["192.168.1.0/24"]), &basic),
        (&login(&["192.168.1.0/24"]), &office),
        (&json!({"hosts": "*", "allow_clients": ["10.0.0.0/8", LAN]}), &office),
    ] {
        let admin = ("a.test:http/admin", with(own.clone()));
        for (fields, expected) in [(json!({}), Some("keeps the protection of a.test:http/admin/")), (own.clone(), None)]
        {
            assert_reported(policy, &[admin.clone(), ("a.test:http/admin/reports", with(fields))], expected);
        }
        let twins = [("a.test:https", with(own.clone())), ("a.test:http", with(json!({})))];
        assert_reported(policy, &twins, Some("redirects to HTTPS"));

        let routes = [("*.w.test:http", json!({"respond": "a"})), ("admin.w.test:8000:http", with(own.clone()))];
        bench.control.set_routes(table(&[("all", policy.clone())], &routes));
        assert_eq!(status(&ask(&bench, LAN, "admin.w.test/").await), 404, "{policy} {own}");
        bench
            .control
            .set_routes(table(&[("all", policy.clone())], &[routes[0].clone(), (routes[1].0, with(json!({})))]));
        assert_eq!(status(&ask(&bench, LAN, "admin.w.test/").await), 200, "{policy}");
    }
    for (fields, expected) in [
        (json!({"deny_clients": "198.51.100.0/24"}), Some("(auth)")),
        (office, Some("(auth)")),
        (json!({"auth": {"forward": "http://auth"}}), None),
        (json!({"auth": "none"}), None),
    ] {
        assert_reported(&block, &[("a.test:http", with(basic.clone())), ("a.test:http/api", with(fields))], expected);
    }
}

#[test]
fn auth_none_without_effect_and_a_rule_that_admits_nobody_are_reported() {
    let lan = "192.168.1.0/24";
    for (item, conditions, is_reported) in [
        (lan, json!({"methods": "GET"}), true),
        ("*/healthz", json!({"methods": "GET"}), true),
        (lan, json!({"clients": "192.168.0.0/16"}), true),
        (lan, json!({"clients": LAN}), false),
        ("*/healthz", json!({"exact": "/healthz"}), false),
    ] {
        let route = json!({"respond": "a", "auth": "none", "match": conditions});
        assert_reported(&login(&[item]), &[("a.test:http/;a", route)], is_reported.then_some("has `auth: none`"));
    }
    let office = "10.1.0.0/16";
    for (mut policy, mut route, is_reported) in [
        (json!({"allow_clients": office}), json!({"allow_clients": lan}), true),
        (json!({"allow_clients": office, "except": "*/healthz"}), json!({"allow_clients": lan}), true),
        (json!({"allow_clients": office, "except": "10.2.0.0/16"}), json!({"allow_clients": lan}), true),
        (json!({"allow_clients": office, "hosts": "b.test"}), json!({"allow_clients": lan, "policies": "all"}), true),
        (json!({"deny_clients": "192.168.0.0/16"}), json!({"allow_clients": lan}), true),
        (json!({"allow_countries": "DE"}), json!({"allow_countries": "AT"}), true),
        (json!({"allow_clients": office, "except": lan}), json!({"allow_clients": LAN}), false),
        (json!({"allow_clients": office}), json!({"allow_clients": "10.0.0.0/8"}), false),
        (json!({"allow_clients": office}), json!({"allow_clients": []}), false),
        (json!({"allow_clients": [], "except": "*/api"}), json!({}), false),
    ] {
        policy.as_object_mut().unwrap().entry("hosts").or_insert("*".into());
        route["respond"] = "a".into();
        assert_reported(&policy, &[("a.test:http", route)], is_reported.then_some("admits nobody"));
    }
}

#[tokio::test]
async fn stored_policies_with_more_derived_rules_than_a_write_may_cause_keep_working() {
    let (bench, names) = (start(), Vec::from_iter((0..11).map(|number| format!("p{number}"))));
    let policy = |number: usize| json!({"hosts": "*", "except": [format!("*/p{number}"), format!("10.{number}.0.0/16")], "deny_clients": format!("10.{number}.0.0/15")});
    let policies = Vec::from_iter(names.iter().enumerate().map(|(number, name)| (name.as_str(), policy(2 * number))));
    let table = table(&policies, &[("a.test:http", json!({"respond": "a"}))]);
    assert_eq!(table.derived_rules(&"a.test:http".parse().unwrap(), &[]), 66);
    bench.control.set_routes(table);
    for (client, path, expected) in [("10.20.0.1", "/", 200), ("10.21.0.1", "/p2", 403), ("10.21.0.1", "/p20", 200)] {
        assert_eq!(status(&ask(&bench, client, &format!("a.test{path}")).await), expected, "{path} from {client}");
    }
}

#[tokio::test]
async fn no_byte_avoids_a_regular_expression() {
    let (bench, regex) = (start(), json!({"regex": "^.*badbot.*$"}));
    let conditions = json!({"any": [{"headers": {"user-agent": regex}}, {"query": {"q": regex}}]});
    let bots = json!({"respond": {"status": 403}, "match": conditions});
    bench.control.set_routes(table(&[], &[("a.test:http", json!({"respond": "a"})), ("a.test:http/;bots", bots)]));
    for (query, expected) in [("caf%E9+badbot", 403), ("%0Abadbot", 403), ("caf%E9", 200)] {
        assert_eq!(status(&ask(&bench, OUTSIDE, &format!("a.test/?q={query}")).await), expected, "{query}");
    }
    let mut client = crate::client::Raw::connect(bench.http).await;
    let request = b"GET / HTTP/1.1\r\nHost: a.test\r\nUser-Agent: caf\xe9 badbot\r\nConnection: close\r\n\r\n";
    tokio::io::AsyncWriteExt::write_all(&mut client.0, request).await.unwrap();
    assert_eq!(status(&client.rest().await), 403);
}
