//! A change needs a confirmation exactly if it lets a stranger in. A proxy with the planned tables shows what the stranger gets.
//!
//! `tests/e2e/route_control/planner.rs` checks that each way to write a route asks this planner.

#![allow(clippy::unwrap_used)]

use std::net::SocketAddr;

use roo_proxy::{Config, Listeners, Proxy};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{ProposedChange, State};

const ANN: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const LAN: &str = "192.168.1.0/24";
const HOST: &str = "shop.test";

/// In keys and documents, `APP` stands for an upstream. The key `policy` is a named policy, which routes name as `HOST`. The
/// stranger's host is `www.HOST`, and keys that start with `:` belong to that host.
struct Case {
    name: &'static str,
    before: Value,
    /// One entry; null removes it.
    change: Value,
    /// The stranger's path, and then any header.
    request: &'static str,
    /// The stranger's statuses before and after the change.
    statuses: [u16; 2],
}

fn case(name: &'static str, before: Value, change: Value, request: &'static str, statuses: [u16; 2]) -> Case {
    Case { name, before, change, request, statuses }
}

/// The route to the upstream, with further fields.
fn app(mut fields: Value) -> Value {
    fields["to"] = json!("APP");
    fields
}

fn password() -> Value {
    app(json!({ "auth": { "basic": [ANN] } }))
}

fn public() -> Value {
    app(json!({ "auth": "none" }))
}

fn password_for(conditions: Value) -> Value {
    app(json!({ "auth": { "basic": [ANN] }, "match": conditions }))
}

#[rustfmt::skip]
fn changes_of_fields_and_policies() -> Vec<Case> {
    let login = json!({ "auth": { "basic": [ANN] } });
    let for_host = json!({ "hosts": ["www.HOST"], "auth": { "basic": [ANN] } });
    let with_exception = json!({ "hosts": ["www.HOST"], "except": ["www.HOST/hook"], "auth": { "basic": [ANN] } });
    let named = app(json!({ "policies": ["HOST"] }));
    vec![
        case("a dropped password", json!({ ":http": password() }), json!({ ":http": "APP" }), "/", [401, 200]),
        case("a wider list", json!({ ":http": app(json!({ "allow_clients": [LAN] })) }),
            json!({ ":http": app(json!({ "allow_clients": [LAN, "203.0.113.9"] })) }), "/", [403, 200]),
        case("a shorter deny list", json!({ ":http": app(json!({ "deny_clients": ["203.0.113.0/24"] })) }),
            json!({ ":http": app(json!({ "deny_clients": ["203.0.113.0/29"] })) }), "/", [403, 200]),
        case("a new destination", json!({ ":http": password() }),
            json!({ ":http": { "to": "http://127.0.0.1:9", "auth": login["auth"] } }), "/", [401, 401]),
        case("a list that becomes a condition", json!({ ":http": app(json!({ "allow_clients": [LAN] })) }),
            json!({ ":http": app(json!({ "match": { "clients": [LAN] } })) }), "/", [403, 404]),
        case("dropped limits", json!({ ":http": app(json!({ "max_body_bytes": 9, "rate_limit": "100/s", "hsts": true })) }),
            json!({ ":http": "APP" }), "/", [200, 200]),
        case("a removed route with a limit", json!({ ":http": app(json!({ "max_body_bytes": 9 })) }),
            json!({ ":http": null }), "/", [200, 404]),
        case("a policy that opts out", json!({ "policy": { "compress": true }, ":http": password(), ":http/api/": named }),
            json!({ "policy": { "auth": "none" } }), "/api/", [401, 200]),
        case("a new exception", json!({ "policy": for_host, ":http": "APP" }), json!({ "policy": with_exception }), "/hook", [401, 200]),
        case("a removed policy", json!({ "policy": for_host, ":http": "APP" }), json!({ "policy": null }), "/", [401, 200]),
        case("a password that a policy has too", json!({ "policy": for_host, ":http": password() }),
            json!({ ":http": "APP" }), "/", [401, 401]),
        case("a removed route that only a policy protects", json!({ "policy": for_host, ":http": "APP" }),
            json!({ ":http": null }), "/", [401, 404]),
        case("an unused policy", json!({ "policy": login, ":http": "APP" }), json!({ "policy": { "compress": true } }), "/", [200, 200]),
    ]
}

#[rustfmt::skip]
fn changes_of_order_and_inheritance() -> Vec<Case> {
    let lan = json!({ "clients": [LAN] });
    let closed = app(json!({ "auth": { "basic": [ANN] }, "closed": "not yet" }));
    let admin = |pattern: &str| json!({ ":http/;admin": password_for(json!({ "regex": pattern })) });
    let site = |mut rules: Value| { rules[":http"] = json!("APP"); rules };
    let styles = |priority: i32| app(json!({ "auth": "none", "match": { "regex": r"\.css$" }, "priority": priority }));
    let by_header = |pattern: &str| json!({ ":http/;admin": password_for(json!({ "headers": { "x-area": { "regex": pattern } } })) });
    vec![
        case("a rule for the LAN without its condition", json!({ ":http": password(), ":http/;lan": app(json!({ "auth": "none", "match": lan })) }),
            json!({ ":http/;lan": public() }), "/", [401, 200]),
        case("a removed rule for the LAN", json!({ ":http": password(), ":http/;lan": app(json!({ "auth": "none", "match": lan })) }),
            json!({ ":http/;lan": null }), "/", [401, 401]),
        case("a route without its only condition", json!({ ":http": app(json!({ "match": lan })) }), json!({ ":http": "APP" }), "/", [404, 200]),
        case("a removed refusal of strangers", site(json!({ ":http/;outside": { "match": { "not": lan }, "respond": { "status": 403 } } })),
            json!({ ":http/;outside": null }), "/", [403, 200]),
        case("a narrower pattern", site(admin("^/v[0-9]")), admin("^/v[0-46-9]"), "/v5", [401, 200]),
        case("a wider pattern", site(admin("^/login")), admin("^/(admin|login)"), "/admin", [200, 401]),
        case("a narrower header", site(by_header("^(staff|admin)$")), by_header("^admin$"), "/ staff", [401, 200]),
        case("a higher priority", site(json!({ ":http/;admin": password_for(json!({ "prefix": "/admin" })), ":http/;styles": styles(-1) })),
            json!({ ":http/;styles": styles(1) }), "/admin/a.css", [401, 200]),
        case("a new path that inherits", json!({ ":http": password() }), json!({ ":http/api/": "APP" }), "/api/", [401, 401]),
        case("a new public path", json!({ ":http": password() }), json!({ ":http/api/": public() }), "/api/", [401, 200]),
        case("a public path beside a protected one", site(admin("^/admin")), json!({ ":http/api/": public() }), "/api/", [200, 200]),
        case("a password that is inherited too", json!({ ":http": password(), ":http/api/": password() }),
            json!({ ":http/api/": "APP" }), "/api/", [401, 401]),
        case("an opt-out below a closed route", json!({ ":http": closed, ":http/api/": "APP" }), json!({ ":http/api/": public() }), "/api/", [503, 200]),
        case("a wildcard without its password", json!({ "*.HOST:http": password(), ":http": "APP" }), json!({ "*.HOST:http": "APP" }), "/", [401, 200]),
        case("a host that inherits from its wildcard", json!({ "*.HOST:http": password() }), json!({ ":http": "APP" }), "/", [401, 401]),
        case("a public host below a wildcard", json!({ "*.HOST:http": password() }), json!({ ":http": public() }), "/", [401, 200]),
        case("open HTTPS beside protected HTTP", json!({ ":http": password() }), json!({ ":https": "APP" }), "/ https", [401, 200]),
        case("public HTTP beside protected HTTPS", json!({ ":https": password() }), json!({ ":http": public() }), "/", [308, 200]),
    ]
}

/// An upstream that answers 200 to everything.
async fn application() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(async || "hello")).into_future());
    url
}

fn change_of(entries: &Value, application: &str) -> ProposedChange {
    let text =
        entries.to_string().replace("\":http", "\"www.HOST:http").replace("HOST", HOST).replace("APP", application);
    let mut change = ProposedChange::default();

    for (key, document) in serde_json::from_str::<serde_json::Map<String, Value>>(&text).unwrap() {
        let text = Some(document).filter(|document| !document.is_null());
        let text = text.map(|document| document.as_str().map_or_else(|| document.to_string(), str::to_owned));
        if key == "policy" {
            let policy = text.map(|text| roo_route::policy::NamedPolicy::parse(text.as_bytes()).unwrap());
            change.policies.insert(HOST.parse().unwrap(), policy);
        } else {
            change.routes.insert(key.parse().unwrap(), text.map(|text| text.parse().unwrap()));
        }
    }
    change
}

async fn status_for_stranger(proxy: SocketAddr, request: &str) -> u16 {
    let (path, detail) = request.split_once(' ').unwrap_or((request, ""));
    let header = if detail == "https" { "X-Forwarded-Proto" } else { "X-Area" };
    let head = format!(
        "GET {path} HTTP/1.1\r\nHost: www.{HOST}\r\n{header}: {detail}\r\nX-Forwarded-For: 203.0.113.9\r\nConnection: close\r\n\r\n"
    );

    let mut stream = TcpStream::connect(proxy).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response[9..12].parse().unwrap()
}

/// What the stranger gets from a proxy with the routes of `state`.
async fn status_in(state: &State, request: &str) -> u16 {
    let loopback = "127.0.0.1:0".parse().unwrap();
    let listeners = Listeners::bind(loopback, loopback, 1).unwrap();
    let address = listeners.http();

    let config = Config { trusted_proxies: vec!["127.0.0.1/32".parse().unwrap()], ..Config::default() };
    let (proxy, _events) = Proxy::start(listeners, config).unwrap();
    proxy.control().set_routes(state.table.clone());
    status_for_stranger(address, request).await
}

async fn check(cases: Vec<Case>) {
    let application = application().await;
    for Case { name, before, change, request, statuses } in cases {
        let state = change_of(&before, &application).plan(State::default()).after;
        let plan = change_of(&change, &application).plan(state);

        assert_eq!([status_in(&plan.before, request).await, status_in(&plan.after, request).await], statuses, "{name}");
        let is_opened = statuses[0] != 200 && statuses[1] == 200;
        assert_eq!(!plan.losses.is_empty(), is_opened, "{name}");
    }
}

#[tokio::test]
async fn a_change_of_fields_or_policies_needs_a_confirmation_if_it_lets_a_stranger_in() {
    check(changes_of_fields_and_policies()).await;
}

#[tokio::test]
async fn a_change_of_order_or_inheritance_needs_a_confirmation_if_it_lets_a_stranger_in() {
    check(changes_of_order_and_inheritance()).await;
}
