//! A rule keeps the protection of the rule whose requests it takes.

use roo_proxy::{ExplainRequest, Explanation, RouteTable};
use roo_route::{Route, Scheme};
use serde_json::{Value, json};

use super::{expect, key, open, public, start, to};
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
    Vec::from_iter(table.inheritance(&key(rule)).iter().map(ToString::to_string)).join("; ")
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
    expect(&bench, &[("GET /", "web /"), ("GET /admin", "308"), ("GET //admin", "308"), ("GET /ADMIN", "308")]).await;
}

#[tokio::test]
async fn http_does_not_publish_a_protected_application_at_a_path_that_https_gives_to_another() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let hooks = Upstream::echo("hooks").await;

    let routes = [
        ("shop.test:http", open(&web)),
        ("shop.test:https", to(&web, json!({"auth": {"basic": ANN}}))),
        ("shop.test:https/hooks", to(&hooks, json!({"auth": "none"}))),
    ];
    bench.control.set_routes(table(&[], &routes));
    expect(&bench, &[("GET /hooks?page=1", "308")]).await;

    let stripping = to(&web, json!({"auth": {"basic": ANN}, "strip_prefix": true}));
    for (application, expected) in [(&web, "308"), (&hooks, "hooks /secret")] {
        let routes = [("shop.test:http", open(application)), ("shop.test:https/app", stripping.clone())];
        bench.control.set_routes(table(&[], &routes));
        expect(&bench, &[("GET /secret", expected)]).await;
    }
}

#[tokio::test]
async fn http_knows_a_protected_application_by_another_name_and_on_another_port() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let other = Upstream::echo("other").await;
    let by_name = json!({"to": web.url().replace("127.0.0.1", "localhost")});

    for (rule, strips) in [("shop.test:https/app", true), ("shop.test:9443:https", false)] {
        let protected = to(&web, json!({"auth": {"basic": ANN}, "strip_prefix": strips}));
        for (http, expected) in [(by_name.clone(), "308"), (open(&other), "other /a"), (public(&web), "web /a")] {
            let routes = [("shop.test:https", open(&other)), (rule, protected.clone()), ("shop.test:http", http)];
            bench.control.set_routes(table(&[], &routes));
            expect(&bench, &[("GET /a", expected)]).await;
        }
    }
}

#[tokio::test]
async fn http_does_not_publish_an_application_that_https_serves_only_to_listed_clients() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let other = Upstream::echo("other").await;
    let for_clients = |network: &str| to(&web, json!({"match": {"clients": network}}));
    let office = || for_clients("10.0.0.0/8");
    let below_admin = to(&web, json!({"match": {"clients": "10.0.0.0/8", "prefix": "/admin"}}));

    for (https, http, root, admin) in [
        (("shop.test:https", office()), open(&web), "308", "308"),
        (("shop.test:https/admin", office()), open(&web), "web /", "308"),
        (("shop.test:https/;office", below_admin), open(&web), "web /", "308"),
        (("shop.test:https", for_clients("127.0.0.0/8")), open(&web), "web /", "web /admin"),
        (("shop.test:https", office()), open(&other), "other /", "other /admin"),
        (("shop.test:https", office()), public(&web), "web /", "web /admin"),
        (("shop.test:https", office()), for_clients("127.0.0.0/8"), "web /", "web /admin"),
    ] {
        bench.control.set_routes(table(&[], &[https, ("shop.test:http", http)]));
        expect(&bench, &[("GET /", root), ("GET /admin", admin)]).await;
    }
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
            ("a:https/login/below", "of a:https/login/ (auth)"),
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
        let opt_out = rules.inheritance(&key(rule))[0].opt_out();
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
    let same = ["a:https", "a:https/shop", "a:http/hook", "b:http/admin", "d:https"];
    assert_inherited(&rules, &same.map(|rule| (rule, "")));
    assert_inherited(&rules, &[("a:http", "redirects to HTTPS"), ("c:https/;second", "of c:https/;first")]);

    assert_inherited(&rules, &[("e:https/admin/x", "of e:https/;admin"), ("e:https/static", "")]);

    assert_inherited(&rules, &[("a:https/admin;canary", "of a:https/admin/ (auth)")]);
    assert_eq!(rules.all_warnings(), []);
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
fn the_routes_of_other_proxies_inherit_only_on_their_own_host() {
    let from = |source: &str, is_translated: bool| route(json!({"source": source, "translated": is_translated}));
    let mut of_file = password(BOB);
    of_file["source"] = "apply:traefik".into();
    let rules = table(
        &[],
        &[
            ("*.test:https", password(ANN)),
            ("own.test:https", from("container:own", false)),
            ("translated.test:https", from("container:other", true)),
            ("imported.test:https", from("apply:nginx", false)),
            ("renamed.test:https", from("apply:sites", true)),
            ("file.test:https", of_file),
            ("file.test:https/api", from("container:other", true)),
            ("file.test:https/own", from("container:own", false)),
            ("manual.test:https", password(BOB)),
            ("manual.test:https/api", from("container:other", true)),
        ],
    );
    assert_inherited(
        &rules,
        &[
            ("own.test:https", "of *.test:https"),
            ("translated.test:https", ""),
            ("imported.test:https", ""),
            ("renamed.test:https", ""),
            ("file.test:https/api", ""),
            ("file.test:https/own", "of file.test:https"),
            ("manual.test:https/api", "of manual.test:https"),
        ],
    );
}

#[test]
fn a_host_follows_each_change_of_its_wildcard() {
    let mut rules = table(&[], &[("a.test:https", route(json!({}))), ("a.test:http", route(json!({})))]);
    let has_user = |rules: &RouteTable, user: &str| rules.rule(&key("a.test:https")).unwrap().to_json().contains(user);

    for user in [ANN, BOB] {
        rules.set_rule(&key("*.test:https"), password(user).to_string().parse().unwrap());
        assert!(has_user(&rules, user));
        assert_inherited(&rules, &[("a.test:http", "redirects to HTTPS")]);
        assert_eq!(rules.heirs(&key("*.test:https")), [&key("a.test:https")]);
    }

    rules.remove_rule(&key("*.test:https"));
    assert_inherited(&rules, &[("a.test:https", ""), ("a.test:http", "")]);
}

#[test]
fn a_public_main_rule_frees_its_host_from_the_wildcard() {
    let mut rules = table(
        &[],
        &[
            ("*.test:https", password(ANN)),
            ("a.test:https", route(json!({"auth": "none"}))),
            ("a.test:https/api", route(json!({}))),
            ("b.test:https/hook", route(json!({"auth": "none"}))),
            ("b.test:https/api", route(json!({}))),
        ],
    );
    assert_inherited(&rules, &[("a.test:https/api", ""), ("b.test:https/api", "of *.test:https")]);

    rules.remove_rule(&key("a.test:https"));
    assert_inherited(&rules, &[("a.test:https/api", "of *.test:https")]);
}

#[test]
fn a_login_service_below_the_wildcard_needs_no_login_from_itself() {
    let with_login = |url: &str| route(json!({"auth": {"forward": url}, "deny_clients": "192.0.2.0/24"}));
    for (url, of_portal, of_other) in [
        ("http://portal:9091/verify", "(deny_clients)", "(auth, deny_clients)"),
        ("https://login.test/verify", "(deny_clients)", "(auth, deny_clients)"),
        // An application that checks its own logins is no login service.
        ("http://app/verify", "(auth, deny_clients)", "(auth, deny_clients)"),
    ] {
        let portal = json!({"to": "http://portal:9091"});
        let routes =
            [("*.test:https", with_login(url)), ("login.test:https", portal), ("a.test:https", route(json!({})))];
        assert_inherited(&table(&[], &routes), &[("login.test:https", of_portal), ("a.test:https", of_other)]);
    }
}

#[test]
fn an_application_beside_the_login_service_needs_the_login() {
    let forward = |to: &str, url: &str| json!({"to": to, "auth": {"forward": url}});
    let cases = [
        (vec![("*.test:https", forward("http://server/app", "http://server/auth"))], "http://server"),
        (vec![("*.test:https", forward("http://app", "http://server/"))], "http://server/wiki"),
        (vec![("*.test:https", forward("http://app", "http://a.test:9091/verify"))], "http://wiki"),
        (vec![("*.test:https", forward("http://app", "https://a.test/verify"))], "http://app"),
        (vec![("*.test:https", forward("http://app", "http://portal/verify"))], "http://portal,http://wiki"),
        (
            vec![("*.test:https", password(ANN)), ("*.test:https/admin", forward("http://admin", "http://app/verify"))],
            "http://app",
        ),
    ];

    let mut open = Vec::new();
    for (mut routes, to) in cases {
        routes.push(("a.test:https", json!({"to": to})));
        if !inherited(&table(&[], &routes), "a.test:https").contains("of *.test:https") {
            open.push(format!("{routes:?}"));
        }
    }
    assert!(open.is_empty(), "{open:#?}");
}

#[test]
fn a_host_from_labels_takes_the_client_certificates_of_its_wildcard() {
    let ca = rcgen::generate_simple_self_signed(["ca.test".to_owned()]).unwrap().cert.pem();
    let mut rules = table(
        &[],
        &[
            ("*.test:https", route(json!({"client_tls": {"ca": ca}}))),
            ("label.test:https", route(json!({"source": "container:wiki"}))),
            ("label.test:https/api", route(json!({"source": "container:api"}))),
            ("public.test:https", route(json!({"source": "container:blog", "auth": "none"}))),
            ("manual.test:https", route(json!({}))),
        ],
    );
    let asks = |rules: &RouteTable, rule| rules.rule(&key(rule)).unwrap().client_tls.ca.is_some();
    let hosts = ["label.test:https", "label.test:https/api", "public.test:https", "manual.test:https"];
    assert_eq!(hosts.map(|rule| asks(&rules, rule)), [true, true, false, false]);
    assert_inherited(&rules, &[("label.test:https", "of *.test:https (client_tls)")]);

    rules.remove_rule(&key("*.test:https"));
    assert!(!asks(&rules, "label.test:https"));
}

#[test]
fn a_password_by_a_policy_for_one_host_replaces_that_of_the_wildcard() {
    let policies = [("own", json!({"hosts": "a.test", "auth": {"basic": BOB}}))];
    let rules = table(&policies, &[("*.test:https", password(ANN)), ("a.test:https", route(json!({})))]);
    let served = rules.rule(&key("a.test:https")).unwrap().to_json();
    assert!(served.contains("bob:") && !served.contains("closed"), "{served}");
}

#[tokio::test]
async fn a_password_for_some_requests_leaves_the_others_open() {
    let web = Upstream::echo("web").await;
    let api = Upstream::echo("api").await;
    let bench = start(&[
        ("shop.test:http", open(&web)),
        (
            "shop.test:http/;admin",
            to(&web, json!({"auth": {"basic": ANN}, "match": {"regex": r"^/(admin|login)|\.pdf$"}})),
        ),
        ("shop.test:http/;posts", to(&web, json!({"allow_clients": [], "match": {"methods": "POST"}}))),
        ("shop.test:http/api", open(&api)),
        ("shop.test:http/v1", to(&api, json!({"strip_prefix": true, "auth": "none"}))),
    ]);
    let as_ann = AS_ANN.replace("/api/users", "/api/a.pdf");
    expect(
        &bench,
        &[
            ("GET /api/users", "api /api/users"),
            ("POST /api/users", "403"),
            ("GET /api/a.pdf", "401"),
            (&as_ann, "api /api/a.pdf"),
            ("GET /api/a.PDF", "400"),
            ("GET /api/a.pdf;x", "400"),
            ("GET /v1/api/a.pdf", "400"),
            ("GET /v1/api/users", "api /api/users"),
        ],
    )
    .await;
}

#[tokio::test]
async fn a_list_for_some_requests_does_not_replace_the_password_of_the_wildcard() {
    let web = Upstream::echo("web").await;
    let bench = start(&[
        ("*.test:http", to(&web, json!({"auth": {"basic": ANN}}))),
        ("shop.test:http/;posts", to(&web, json!({"allow_clients": "127.0.0.1", "match": {"methods": "POST"}}))),
        ("shop.test:http/api", open(&web)),
    ]);
    expect(&bench, &[("GET /api/users", "401"), ("POST /api/users", "401")]).await;
}

#[tokio::test]
async fn a_refusal_by_path_holds_for_the_same_application() {
    let web = Upstream::echo("web").await;
    let api = Upstream::echo("api").await;
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/;hidden", json!({"match": {"regex": r"\.log$|/\."}, "respond": {"status": 404}})),
        ("shop.test:http/var", open(&web)),
        ("shop.test:http/.well-known", open(&web)),
        ("shop.test:http/api", open(&api)),
    ]);
    expect(
        &bench,
        &[
            ("GET /var/app.log", "404"),
            ("GET /var/app.LOG", "400"),
            ("GET /var/a.css", "web /var/a.css"),
            ("GET /.well-known/a", "web /.well-known/a"),
            ("GET /api/app.log", "api /api/app.log"),
        ],
    )
    .await;

    let mut asked = ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None);
    asked.path = "/var/app.log".to_owned();
    let effect = bench.control.explain(&asked).await.policies.remove(0).effect;
    assert!(effect.contains("shop.test:http/;hidden refuses") && effect.contains("no_inherit"), "{effect}");
}

#[tokio::test]
async fn http_serves_no_other_path_of_a_file_that_https_protects() {
    let root = tempfile::tempdir().unwrap();
    for name in ["pay.html", "open.html"] {
        std::fs::write(root.path().join(name), name).unwrap();
    }
    let files = json!({"to": format!("file:{}", root.path().display()), "files": {"try": ["{path}", "{path}.html"]}});
    let mut protected = files.clone();
    protected["auth"] = json!({"basic": ANN});

    let bench = Bench::with_file_root(root.path());
    let routes =
        [("shop.test:http", files.clone()), ("shop.test:https", files), ("shop.test:https/pay.html", protected)];
    bench.control.set_routes(table(&[], &routes));
    expect(&bench, &[("GET /open", "200"), ("GET /pay.html", "308"), ("GET /pay", "400")]).await;
}

#[tokio::test]
async fn a_spelling_that_an_earlier_rule_takes_has_no_guard() {
    let web = Upstream::echo("web").await;
    let other = Upstream::echo("other").await;
    let exactly = |path: &str, mut document: Value| {
        document["match"] = json!({"exact": path});
        document
    };
    let guard = |path| exactly(path, to(&web, json!({"allow_clients": []})));
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/;1", exactly("/app", json!({"redirect": "/app/"}))),
        ("shop.test:http/;2", exactly("/same", public(&web))),
        ("shop.test:http/;3", exactly("/other", public(&other))),
        ("shop.test:http/;4", exactly("/moved", json!({"redirect": "/elsewhere"}))),
        ("shop.test:http/;5", guard("/app")),
        ("shop.test:http/;6", guard("/same")),
        ("shop.test:http/;7", guard("/other")),
        ("shop.test:http/;8", guard("/moved")),
        ("shop.test:http/;a", exactly("/apart", to(&other, json!({"auth": "none", "max_body_bytes": 1000})))),
        ("shop.test:http/;b", exactly("/apart", to(&other, json!({"allow_clients": []})))),
    ]);
    let cases =
        [("GET /app/", "web /app/"), ("GET /same/", "web /same/"), ("GET /other/", "400"), ("GET /moved/", "400")];
    expect(&bench, &cases).await;
    expect(&bench, &[("GET /apart/", "web /apart/")]).await;
}
