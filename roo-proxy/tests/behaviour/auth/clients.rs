//! Allow and deny lists.

use roo_proxy::Config;
use serde_json::json;

use super::{ask, check_all_protocols, outcome, protect};
use crate::bench::Bench;
use crate::upstream::Upstream;

const DENIED: (u16, &str) = (403, "client-denied");

#[tokio::test]
async fn deny_wins_and_an_untrusted_client_cannot_name_another_address() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    for (route, expected) in [
        (json!({"allow_clients": ["127.0.0.1"]}), (200, "")),
        (json!({"allow_clients": ["192.0.2.0/24", "::/0"]}), DENIED),
        (json!({"allow_clients": []}), DENIED),
        (json!({"deny_clients": ["192.0.2.0/24"]}), (200, "")),
        (json!({"allow_clients": ["127.0.0.0/8"], "deny_clients": ["127.0.0.1"]}), DENIED),
        (json!({"deny_clients": ["127.0.0.1"], "auth": {"basic": [super::basic::ANN]}}), DENIED),
    ] {
        protect(&bench, &upstream, route.clone());
        let response = ask(&bench, &["X-Forwarded-For: 192.0.2.1", "X-Real-IP: 192.0.2.1"]).await;
        assert_eq!(outcome(&response), expected, "{route}");
    }
}

#[tokio::test]
async fn behind_a_trusted_proxy_the_client_counts_on_every_protocol() {
    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    let route = json!({"allow_clients": ["192.0.2.0/24", "127.0.0.1"]});
    let header = ["x-forwarded-for", "198.51.100.1, 192.0.2.1", "192.0.2.1, 198.51.100.1"];
    check_all_protocols(&bench, route, header, (403, "7")).await;
}
