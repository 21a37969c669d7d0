//! The standby of a TCP route.

use roo_proxy::{Config, RouteTable};
use roo_route::{Route, Transport};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{echo, greeted, greeter, is_open, opening};
use crate::bench::{eventually, until};
use crate::ports::{at, free};
use crate::upstream::{Upstream, nobody};

#[tokio::test]
async fn new_connections_use_the_standby_only_while_all_instances_refuse() {
    let (bench, standby, port, first) = (opening(Config::default()), greeter("standby").await, free(), at(free()));
    let mut to = vec![format!("tcp://{first}")];
    for _ in 0..4 {
        to.push(format!("tcp://{}", nobody().await));
    }
    let route = json!({ "to": to, "standby": standby.address.to_string(), "ejection": { "backoff": "1h" } });
    let route = Route::parse(route.to_string().as_bytes()).unwrap();
    let mut table = RouteTable::default();
    table.set_rule(&format!("*:{port}:tcp").parse().unwrap(), route);
    bench.control.set_routes(table);
    until("the port is open", || is_open(&bench, Transport::Tcp, port)).await;

    let (mut open, greeting) = greeted(at(port)).await;
    assert_eq!(greeting, "standby");

    let _first = Upstream::listen_at(first, async |mut socket| drop(socket.write_all(b"first\n").await)).await;
    eventually("connections return", async || greeted(at(port)).await.1 == "first").await;
    for _ in 0..6 {
        assert_eq!(greeted(at(port)).await.1, "first");
    }
    assert_eq!(echo(&mut open, "still open").await, "still open");
}
