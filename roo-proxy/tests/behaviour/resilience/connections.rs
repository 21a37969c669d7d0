//! Full backlogs and idle connections.

use std::time::Duration;

use roo_proxy::Config;
use serde_json::json;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;

use super::{eventually, outcome, set_route, start};
use crate::bench::Bench;
use crate::upstream::Upstream;

#[tokio::test]
async fn a_full_backlog_of_a_unix_socket_is_waited_for() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.sock");
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None).unwrap();
    socket.bind(&SockAddr::unix(&path).unwrap()).and_then(|()| socket.listen(1)).unwrap();
    let bench = Bench::with(Config { unix_upstreams: vec![directory.path().into()], ..Config::default() });
    set_route(&bench, &json!({"to": format!("unix:{}", path.display()), "connect_timeout": "1m"}));
    let requests = [(); 8].map(|()| start(&bench, "POST /"));
    let all_wait = async || bench.control.upstreams(1).await.iter().any(|view| (view.active, view.state) == (8, "in"));
    eventually("all requests wait", all_wait).await;
    let _app = Upstream::echo_on_socket(UnixListener::from_std(socket.into()).unwrap(), "app");
    for request in requests {
        assert_eq!(outcome(request).await, "200");
    }
}

#[tokio::test]
async fn a_post_avoids_a_connection_that_the_upstream_may_be_closing() {
    let connections = async |line: &str, idle_timeout: Option<&str>| {
        let (bench, app) = (Bench::start(), Upstream::echo("app").await);
        set_route(&bench, &json!({"to": app.url(), "idle_timeout": idle_timeout}));
        assert_eq!(outcome(start(&bench, line)).await, "200");
        tokio::time::sleep(Duration::from_millis(3500)).await;
        assert_eq!(outcome(start(&bench, line)).await, "200");
        app.connections()
    };
    let counts =
        tokio::join!(connections("POST /", None), connections("GET /", None), connections("POST /", Some("1m")));
    assert_eq!(counts, (2, 1, 1));
}
