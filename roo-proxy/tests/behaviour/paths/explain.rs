//! Explanations of whole requests, and the rule in the access log.

use roo_proxy::{AccessFormat, AccessLog, AccessOnly, AccessTo, Config, ExplainRequest, Explanation};
use roo_route::Scheme;
use serde_json::{Value, json};

use super::{open, protected, send, start, table, to};
use crate::bench::{Bench, until};
use crate::upstream::Upstream;

fn request(path: &str) -> ExplainRequest {
    ExplainRequest { path: path.into(), ..ExplainRequest::new(Scheme::Https, "shop.test".parse().unwrap(), None) }
}

#[tokio::test]
async fn an_explanation_has_the_rule_the_misses_and_the_effects() {
    let web = Upstream::echo("web").await;
    let policies = json!({
        "strip_prefix": true, "allow_clients": "10.0.0.0/8", "rate_limit": "100/m", "compress": true,
        "auth": {"basic": "alice:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M="}, "headers": {"request": {"set": {"X-Key": "hidden"}}},
    });
    let bench = start(&[
        ("shop.test:https/api", to(&web, policies)),
        ("shop.test:https/api;beta", to(&web, json!({"match": {"methods": "POST", "headers": {"X-Beta": "1"}}}))),
        ("shop.test:https/old", json!({"redirect": "/new"})),
        ("shop.test:https/shut", json!({"policies": "gone"})),
    ]);
    let asked = ExplainRequest { client: Some([192, 0, 2, 1].into()), ..request("/api/users?x") };
    let explained = bench.control.explain(&asked).await;
    assert!(matches!(&explained.explanation, Explanation::Forward(route) if route.origin == "shop.test:https/api/"));
    assert_eq!(explained.upstream_path.as_deref(), Some("/users?x"));
    let rules: Vec<_> = explained.rules.iter().map(|rule| (&rule.key[15..], rule.matched, &*rule.why)).collect();
    let expected = [
        ("/api/;beta", false, "the method is not POST"),
        ("/api/", true, "the path is below /api/"),
        ("/old/", false, "the path is not below /old/"),
        ("/shut/", false, "the path is not below /shut/"),
    ];
    assert_eq!(rules, expected);
    let names: Vec<_> = explained.policies.iter().map(|policy| &*policy.policy).collect();
    let guards = ["allow_clients", "rate_limit", "auth.basic"];
    assert_eq!(names, [&guards[..], &["strip_prefix", "headers.request", "compress", "cdn_cache"]].concat());
    assert_eq!(explained.policies[0].effect, "192.0.2.1 is not in 10.0.0.0/8 and gets 403");
    let text = serde_json::to_string(&explained).unwrap();
    assert!(!text.contains("qUqP") && !text.contains("hidden"), "{text}");

    let beta =
        ExplainRequest { method: "POST".into(), headers: vec![("x-beta".into(), "1".into())], ..request("/api") };
    assert_eq!(bench.control.explain(&beta).await.matched.as_deref(), Some("shop.test:https/api/;beta"));
    for (path, status, effect) in [
        ("/", Some(404), None),
        ("/old", None, Some("answers 302 with the location /new")),
        ("/old/../api", Some(400), Some("may read it as a path of shop.test:https/api/")),
        ("/shut", Some(503), Some("the policy gone does not exist")),
    ] {
        let explained = bench.control.explain(&request(path)).await;
        assert_eq!(
            (explained.refusal.map(|refusal| refusal.status), explained.upstream_path),
            (status, None),
            "{path}"
        );
        assert!(effect.is_none_or(|effect| explained.policies[0].effect.contains(effect)), "{:?}", explained.policies);
    }
}

#[tokio::test]
async fn policies_are_listed_in_the_order_in_which_they_run() {
    let web = Upstream::echo("web").await;
    let limits = json!([{"rate": "1/s", "by": "header:x-key"}, {"rate": "2/s", "by": "route"}, "3/s"]);
    let bench = start(&[("shop.test:https", to(&web, json!({"rate_limit": limits, "auth": {"forward": web.url()}})))]);
    let explained = bench.control.explain(&request("/")).await;
    let expected = [
        "removes remote-user",
        "for each client",
        "passes only if",
        "for each value of x-key",
        "for all clients",
        "is private",
    ];
    assert_eq!(explained.policies.len(), expected.len());
    for (policy, expected) in explained.policies.iter().zip(expected) {
        assert!(policy.effect.contains(expected), "{:?}", explained.policies);
    }
}

#[tokio::test]
async fn the_client_certificate_of_the_origin_is_listed_for_its_paths() {
    let web = Upstream::echo("web").await;
    let ca = rcgen::generate_simple_self_signed(["ca.test".to_owned()]).unwrap().cert.pem();
    let root = to(&web, json!({"client_tls": {"ca": ca}}));
    let bench = start(&[("shop.test:https", root), ("shop.test:https/api", to(&web, json!({"compress": true})))]);
    let explained = bench.control.explain(&request("/api")).await;
    let names: Vec<_> = explained.policies.iter().map(|policy| &*policy.policy).collect();
    assert_eq!(names, ["client_tls", "compress", "cdn_cache"]);
}

#[tokio::test]
async fn only_a_certain_reply_of_a_policy_is_named() {
    let (web, bench) = (Upstream::echo("web").await, start(&[]));
    let clients = [None, Some([10, 0, 0, 1].into()), Some([192, 0, 2, 1].into())];
    for (fields, expected) in [
        (json!({"deny_clients": ["10.0.0.0/8"]}), ["", "deny_clients 403", ""]),
        (json!({"allow_clients": ["10.0.0.0/8"]}), ["", "", "allow_clients 403"]),
        (json!({"maintenance": {"allow_clients": ["10.0.0.0/8"]}}), ["maintenance 503", "", "maintenance 503"]),
        (json!({"deny_clients": "10.0.0.0/8", "redirect": "/x"}), ["redirect 302", "deny_clients 403", "redirect 302"]),
        (json!({"compress": true}), [""; 3]),
    ] {
        bench.control.set_routes(table(&[("shop.test:https", to(&web, fields.clone()))]));
        for (client, expected) in clients.into_iter().zip(expected) {
            let reply = bench.control.explain(&ExplainRequest { client, ..request("/") }).await.reply;
            let reply = reply.map(|reply| format!("{} {}", reply.policy, reply.status));
            assert_eq!(reply.unwrap_or_default(), expected, "{fields} {client:?}");
        }
    }
}

#[tokio::test]
async fn the_access_log_names_the_rule_and_the_reason() {
    let (directory, web) = (tempfile::tempdir().unwrap(), Upstream::echo("web").await);
    let file = directory.path().join("access.log");
    let log = AccessLog {
        to: AccessTo::File(file.clone()),
        format: AccessFormat::Json,
        only: AccessOnly::All,
        node: "a".into(),
    };
    let mut config = Config { access_log: Some(log), ..Config::default() };
    config.timeouts.idle_upstream = std::time::Duration::from_millis(200);
    let bench = Bench::with(config);
    bench.control.set_routes(table(&[
        ("shop.test:http/a", open(&web)),
        ("shop.test:http/b;x", json!({"closed": "x"})),
        ("shop.test:http/c", protected(&web)),
    ]));
    for path in ["/a", "/b", "/a/../c", "/d"] {
        send(&bench, &format!("GET {path}")).await;
    }
    let read = || std::fs::read_to_string(&file).unwrap_or_default();
    until("four lines are written", || read().matches('\n').count() == 4).await;
    let lines = read().lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect::<Vec<_>>();
    let logged: Vec<_> = lines.iter().map(|line| (line["route"].as_str(), line["error"].as_str())).collect();
    for expected in [
        (Some("shop.test:http/a/"), None),
        (Some("shop.test:http/b/;x"), Some("route-not-understood")),
        (None, Some("ambiguous-path")),
        (None, Some("unknown-path")),
    ] {
        assert!(logged.contains(&expected), "{expected:?} is not in {logged:?}");
    }
}
