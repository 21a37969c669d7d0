//! Bans on HTTP connections, and the requests for automatic bans. `tcp_udp/bans.rs` has the other transports.

use futures_util::FutureExt;
use http::Response;
use roo_proxy::{BanCause, Config, RouteTable};
use roo_route::Route;
use roo_route::policy::NamedPolicy;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use crate::bench::{Bench, SOON};
use crate::client::{Raw, field, full, get, raw, request2, status};
use crate::http3;
use crate::upstream::{Upstream, read_head};

const ANN: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const WRONG_PASSWORD: &str = "Authorization: Basic YW5uOng=\r\n";

fn ban(bench: &Bench, cause: BanCause, networks: &[&str]) {
    bench.control.set_bans(cause, networks.iter().map(|network| network.parse().unwrap()));
}

fn behind_proxy() -> Bench {
    Bench::with(Config { trusted_proxies: vec!["127.0.0.1/32".parse().unwrap()], ..Config::default() })
}

fn set_route(bench: &Bench, upstream: &Upstream, mut route: Value) {
    route["to"] = upstream.url().into();
    let mut table = RouteTable::default();
    table.set_rule(&"shop.test:http".parse().unwrap(), route.to_string().parse().unwrap());
    bench.control.set_routes(table);
}

fn head(client: &str, path: &str, lines: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: shop.test\r\nX-Forwarded-For: {client}\r\n{lines}\r\n")
}

/// The status, followed by any `Roo-Error`.
async fn ask(bench: &Bench, client: &str, path: &str, lines: &str) -> String {
    let response = raw(bench.http, &head(client, path, &format!("{lines}Connection: close\r\n"))).await;
    format!("{} {}", status(&response), field(&response, "roo-error").unwrap_or_default()).trim().to_owned()
}

/// Networks with their triggers. A request is queued before its response is sent.
fn requested(bench: &Bench) -> Vec<String> {
    let requests =
        tokio::task::coop::unconstrained(bench.control.next_ban_requests()).now_or_never().unwrap_or_default();
    requests.iter().map(|request| format!("{} {}", request.network, request.trigger)).collect()
}

/// Upgrades, or begins a response, and then waits.
pub(crate) async fn endless() -> Upstream {
    Upstream::listen(|mut socket| async move {
        let response = match read_head(&mut socket).await.contains("/chat") {
            true => "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: chat\r\n\r\nbegun",
            false => "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nbegun",
        };
        socket.write_all(response.as_bytes()).await.unwrap();
        let _ = tokio::io::copy(&mut socket, &mut tokio::io::sink()).await;
    })
    .await
}

/// A download and a tunnel.
async fn open_streams(bench: &Bench, client: &str) -> Vec<Raw> {
    let mut streams = Vec::new();
    for (path, lines) in [("/download", ""), ("/chat", "Connection: upgrade\r\nUpgrade: chat\r\n")] {
        let mut stream = Raw::connect(bench.http).await;
        stream.send(&head(client, path, lines)).await;
        stream.read_until("begun").await;
        streams.push(stream);
    }
    streams
}

#[tokio::test]
async fn a_ban_closes_open_connections_of_every_version_and_refuses_new_ones() {
    let (bench, endless, echo) = (http3::start(Config::default()), endless().await, Upstream::echo("shop").await);
    bench.routes(&[("shop.test:http", endless.url()), ("shop.test:https", echo.url())]);
    // A forged header names neither the banned client nor another.
    ban(&bench, BanCause::Manual, &["192.0.2.7/32"]);
    let mut streams = open_streams(&bench, "192.0.2.7").await;
    let (mut http2, quic) = (bench.https2("shop.test").await, http3::connect(&bench, "shop.test").await.unwrap());
    assert_eq!(http2.send_request(request2("GET", "shop.test", "/")).await.unwrap().status(), 200);
    assert_eq!(quic.get("shop.test", "/").await.header("content-type"), Some("application/json"));

    ban(&bench, BanCause::Manual, &["127.0.0.0/24"]);
    for stream in &mut streams {
        assert_eq!(stream.rest().await, "");
    }
    tokio::time::timeout(SOON, quic.closed()).await.unwrap();
    assert!(http2.send_request(request2("GET", "shop.test", "/")).await.is_err());
    assert_eq!(Raw::connect(bench.http).await.rest().await, "");
    assert!(bench.tls("shop.test", &[]).await.is_err() && http3::connect(&bench, "shop.test").await.is_err());

    bench.control.set_ban_exemptions(&["127.0.0.1/32".parse().unwrap()], &[]);
    assert_eq!(status(&get(bench.http, "other.test").await), 404);
}

#[tokio::test]
async fn behind_a_trusted_proxy_a_ban_refuses_requests_and_ends_streams() {
    let (bench, upstream, echo) = (behind_proxy(), endless().await, Upstream::echo("shop").await);
    set_route(&bench, &upstream, json!({}));
    let mut streams = open_streams(&bench, "192.0.2.7").await;
    ban(&bench, BanCause::CrowdSec, &["192.0.2.0/24", "2001:db8::/32"]);
    ban(&bench, BanCause::Manual, &["127.0.0.0/8", "192.0.2.7/32"]);
    for stream in &mut streams {
        assert_eq!(stream.rest().await, "");
    }
    set_route(&bench, &echo, json!({}));
    ban(&bench, BanCause::Manual, &["127.0.0.0/8"]);
    for (client, expected) in [
        ("192.0.2.7", "403 banned"),
        ("::ffff:192.0.2.7", "403 banned"),
        ("[2001:db8::1]:443", "403 banned"),
        ("198.51.100.1, 192.0.2.7, 127.0.0.1", "403 banned"),
        ("192.0.2.7, 198.51.100.1", "200"),
        ("127.0.0.1", "200"),
    ] {
        assert_eq!(ask(&bench, client, "/", "").await, expected, "{client}");
    }
}

#[tokio::test]
async fn wrong_passwords_ask_for_a_ban_of_the_address_or_its_subnet() {
    let (bench, upstream) = (behind_proxy(), Upstream::echo("shop").await);
    set_route(&bench, &upstream, json!({"auth": {"basic": ANN}, "ban": {"after": "3/h", "on": "auth, 401"}}));
    for _ in 0..4 {
        assert_eq!(ask(&bench, "192.0.2.7", "/", "").await, "401 auth-required");
    }
    for (clients, expected) in [
        (["192.0.2.7", "::ffff:192.0.2.7", "198.51.100.1, 192.0.2.7"], vec!["192.0.2.7/32 auth"]),
        (["2001:db8::1", "2001:db8::2", "2001:db8::3"], vec!["2001:db8::/64 auth"]),
        (["64:ff9b::c000:201", "64:ff9b::c000:202", "64:ff9b::c000:203"], vec![]),
        (["64:ff9b::c000:204"; 3], vec!["64:ff9b::c000:204/128 auth"]),
    ] {
        for client in clients {
            assert_eq!(requested(&bench), [""; 0], "{client}");
            assert_eq!(ask(&bench, client, "/", WRONG_PASSWORD).await, "401 auth-failed");
        }
        assert_eq!(requested(&bench), expected);
    }
    // As from a link with a password in it.
    let linked = format!("{WRONG_PASSWORD}Sec-Fetch-Site: cross-site\r\n");
    for expected in ["401 auth-failed", "401 auth-failed", "401 auth-failed", "429 rate-limited"] {
        assert_eq!(ask(&bench, "192.0.2.8", "/", &linked).await, expected);
    }
    assert_eq!(ask(&bench, "192.0.2.8", "/", WRONG_PASSWORD).await, "401 auth-failed");
    assert_eq!(requested(&bench), [""; 0]);
}

#[tokio::test]
async fn no_page_gets_its_viewers_banned_and_shared_addresses_are_exempt() {
    let not_found = async |_| Response::builder().status(404).body(full("")).unwrap();
    let (bench, upstream) = (behind_proxy(), Upstream::serve(not_found).await);
    set_route(&bench, &upstream, json!({"ban": {"after": "1/h", "on": 404, "paths": "/.env, /.git/"}}));
    for (lines, bans_for_trap, bans_for_status) in [
        ("", true, true),
        ("Sec-Fetch-Site: cross-site\r\n", false, false),
        ("Sec-Fetch-Site: none\r\n", false, false),
        ("Referer: http://forum.test/\r\n", false, false),
        ("Accept-Language: en\r\n", false, false),
        ("Sec-Fetch-Site: same-origin\r\nAccept: image/avif,*/*\r\n", false, false),
        ("Sec-Fetch-Site: same-origin\r\n", false, true),
        ("Referer: http://shop.test/login\r\n", false, true),
    ] {
        assert_eq!(ask(&bench, "192.0.2.7", "/.git/config?a", lines).await, "403 trap-path");
        assert_eq!(requested(&bench), Vec::from_iter(bans_for_trap.then_some("192.0.2.7/32 path")), "{lines}");
        assert_eq!(ask(&bench, "192.0.2.7", "/.environment", lines).await, "404");
        assert_eq!(requested(&bench), Vec::from_iter(bans_for_status.then_some("192.0.2.7/32 status")), "{lines}");
    }
    bench.control.set_ban_exemptions(&["198.51.100.1/32".parse().unwrap()], &["10.0.0.0/24".parse().unwrap()]);
    bench.control.set_cluster_listeners(vec!["198.51.100.2:6300".parse().unwrap()]);
    bench.control.set_listed_proxies(["198.51.100.3/32".parse().unwrap()]);
    for client in
        ["127.0.0.1", "127.0.0.2", "::1", "unknown", "10.0.0.2", "198.51.100.1", "198.51.100.2", "198.51.100.3"]
    {
        ask(&bench, client, "/.env", "").await;
        ask(&bench, client, "/", "").await;
        assert_eq!(requested(&bench), [""; 0], "{client}");
    }
}

#[test]
fn bad_values_are_refused_with_their_fix_and_countries_intersect() {
    let parse = |mut route: Value| {
        route["to"] = "http://a".into();
        route.to_string().parse::<Route>()
    };
    for (route, fix) in [
        (json!({"ban": {"for": "1h"}}), "has no trigger"),
        (json!({"ban": {"on": "login"}}), "write auth"),
        (json!({"ban": {"paths": "/"}}), "other than /"),
        (json!({"ban": {"paths": "/*.php"}}), "without ?, # or *"),
        (json!({"deny_countries": "UK"}), "GB"),
        (json!({"deny_lists": "https://lists.test/"}), "--address-lists"),
    ] {
        let message = parse(route).unwrap_err().to_string();
        assert!(message.contains(fix), "{message}");
    }
    let policy = NamedPolicy::parse(br#"{"allow_countries": "de, fr"}"#).unwrap();
    let merged = parse(json!({"allow_countries": "AT, DE", "policies": "p"})).unwrap().with_policies(|_| Some(&policy));
    assert_eq!(merged.unwrap(), parse(json!({"allow_countries": "DE"})).unwrap());
}

#[tokio::test]
async fn a_trap_path_matches_with_any_percent_encoding() {
    let (bench, upstream) = (behind_proxy(), Upstream::echo("shop").await);
    set_route(&bench, &upstream, json!({"ban": {"paths": ["/.env", "/caf%c3%a9"]}}));
    for path in ["/%2eenv", "/.%65nv/x", "/caf%C3%A9", "/caf%c3%a9"] {
        assert_eq!(ask(&bench, "203.0.113.7", path, "").await, "403 trap-path", "{path}");
    }
    assert_eq!(ask(&bench, "203.0.113.7", "/%2eenvy", "").await, "200");
}

#[tokio::test]
async fn a_missing_session_or_an_expired_token_is_no_failure() {
    let (bench, upstream, secret) = (behind_proxy(), Upstream::echo("shop").await, "k".repeat(32));
    let expired = |secret: &str| {
        let (header, key) =
            (jsonwebtoken::Header::default(), jsonwebtoken::EncodingKey::from_secret(secret.as_bytes()).unwrap());
        format!("Authorization: Bearer {}\r\n", jsonwebtoken::encode(&header, &json!({"exp": 1000}), &key).unwrap())
    };
    let oidc = json!({"issuer": upstream.url(), "client_id": "a", "client_secret": "b", "allow": "any"});
    for auth in [json!({"oidc": oidc}), json!({"jwt": {"key": secret, "algorithms": "HS256"}})] {
        set_route(&bench, &upstream, json!({"auth": auth, "ban": {"after": "1/h", "on": "auth, 401"}}));
        for lines in [String::new(), expired(&secret)] {
            assert!(ask(&bench, "192.0.2.7", "/", &lines).await.starts_with("401"));
            assert_eq!(requested(&bench), [""; 0], "{auth} {lines}");
        }
    }
    ask(&bench, "192.0.2.7", "/", &expired(&"x".repeat(32))).await;
    assert_eq!(requested(&bench), ["192.0.2.7/32 auth"]);
}

#[tokio::test]
async fn a_token_that_a_service_refuses_counts_once() {
    let refuse = async |_| Response::builder().status(401).body(full("")).unwrap();
    let upstream = Upstream::serve(refuse).await;
    for mut route in [json!({}), json!({"auth": {"forward": upstream.url()}})] {
        let bench = behind_proxy();
        route["ban"] = json!({"after": "3/h"});
        set_route(&bench, &upstream, route);
        for token in ["a", "a", "a", "b", "a", "b", "c"] {
            assert_eq!(requested(&bench), [""; 0], "{token}");
            ask(&bench, "192.0.2.7", "/", &format!("Authorization: Bearer {token}\r\n")).await;
        }
        assert_eq!(requested(&bench), ["192.0.2.7/32 auth"]);
    }
}
