//! Bans and address lists on TCP and UDP routes.

use std::time::Duration;

use roo_proxy::{BanCause, Config};
use roo_route::Transport::{Tcp, Udp};
use serde_json::json;

use super::udp::{ask, client, responder};
use super::{echo, greeted, greeter, line, opening, serve, url};
use crate::bench::SOON;

#[tokio::test]
async fn a_ban_closes_a_tcp_connection_and_refuses_the_next() {
    let (bench, upstream) = (opening(Config::default()), greeter("db").await);
    let address = serve(&bench, Tcp, json!({"to": url(&upstream)})).await;
    let (mut open, _) = greeted(address).await;
    bench.control.set_bans(BanCause::Manual, ["127.0.0.2/32".parse().unwrap()]);
    assert_eq!(echo(&mut open, "still here").await, "still here");
    bench.control.set_bans(BanCause::Manual, ["127.0.0.1/32".parse().unwrap()]);
    assert_eq!(line(&mut open).await, "");
    assert_eq!((greeted(address).await.1.as_str(), upstream.connections()), ("", 1));
    bench.control.set_bans(BanCause::Manual, []);
    assert_eq!(greeted(address).await.1, "db");
}

#[tokio::test]
async fn a_ban_ends_a_udp_session() {
    let bench = opening(Config::default());
    let address = serve(&bench, Udp, json!({"to": responder("a").await})).await;
    let (banned, other) = (client(2, address).await, client(3, address).await);
    assert_eq!(ask(&banned, "1", SOON).await.as_deref(), Some("a1"));
    bench.control.set_bans(BanCause::Manual, ["127.0.0.2/32".parse().unwrap()]);
    for _ in 0..2 {
        assert_eq!(ask(&banned, "2", Duration::from_millis(200)).await, None);
        assert_eq!(ask(&other, "3", SOON).await.as_deref(), Some("a3"));
    }
    bench.control.set_bans(BanCause::Manual, []);
    assert!(ask(&banned, "4", SOON).await.is_some());
}

#[tokio::test]
async fn a_tcp_route_is_closed_until_its_address_list_admits_the_client() {
    let (bench, upstream) = (opening(Config::default()), greeter("db").await);
    let route = json!({"to": url(&upstream), "allow_lists": "office"}).to_string();
    let (port, mut table) = (crate::ports::free(), roo_proxy::RouteTable::default());
    table.set_rule(&format!("*:{port}:tcp").parse().unwrap(), route.parse().unwrap());
    bench.control.set_routes(table);
    crate::bench::until("the port is open", || super::is_open(&bench, Tcp, port)).await;
    for (list, network, greeting) in
        [("other", "127.0.0.0/8", ""), ("office", "192.0.2.0/24", ""), ("office", "127.0.0.0/8", "db")]
    {
        bench.control.set_address_lists([(list.to_owned(), vec![network.parse().unwrap()])]);
        assert_eq!(greeted(crate::ports::at(port)).await.1, greeting, "{list} {network}");
    }
}
