//! Stalled transfers of every kind stay within the memory budget.

use roo_proxy::Config;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{Call, VERSIONS, content, start};
use crate::bench::{Bench, until};
use crate::client::Raw;
use crate::ports::{at, free};
use crate::upstream::{Upstream, read_head};

const BUDGET: usize = 1 << 20;

/// More stalled transfers than fit into it.
const CLIENTS: usize = 16;

/// Sends `head`, then bytes until the connection ends.
async fn endless(head: &'static str) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        read_head(&mut socket).await;
        let _ = socket.write_all(head.as_bytes()).await;
        while socket.write_all(&[0; 1 << 16]).await.is_ok() {}
    })
    .await
}

async fn until_evicted(bench: &Bench, open: impl Fn() -> usize) {
    until("the budget holds", || open() <= CLIENTS * 3 / 4 && bench.control.stalled_bytes() <= BUDGET).await;
}

#[tokio::test]
async fn stalled_downloads_are_evicted_and_others_are_served() {
    for version in VERSIONS {
        let (upstream, other) = (endless("HTTP/1.1 200 OK\r\n\r\n").await, Upstream::echo("other").await);
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
        bench.control.set_memory_budget(BUDGET);
        let mut calls = Vec::new();
        for _ in 0..CLIENTS {
            calls.push(Call::get(&bench, version).await);
        }
        until("all have begun", || upstream.connections() == CLIENTS).await;
        until_evicted(&bench, || bench.control.stats().requests).await;
        bench.only_routes(&[("shop.test:https", other.url())]);
        assert_eq!(Call::get(&bench, version).await.seen().await["name"], "other");
    }
}

#[tokio::test]
async fn stalled_files_tunnels_and_tcp_connections_are_evicted() {
    let upstream = endless("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: raw\r\n\r\n").await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("large"), content(8 << 20)).unwrap();
    let (bench, port) = (Bench::with(Config { opens_ports: true, ..Config::default() }), free());
    bench.control.set_memory_budget(BUDGET);
    bench.control.set_file_roots(vec![directory.path().into()]);
    bench.only_routes(&[
        ("files.test:http", format!("file:{}", directory.path().display())),
        ("tunnel.test:http", upstream.url()),
        (&format!("*:{port}:tcp"), format!("tcp://{}", upstream.address)),
    ]);
    until("the port is open", || !bench.control.stream_ports().is_empty()).await;
    for (address, headers) in [
        (bench.http, "Host: files.test"),
        (bench.http, "Host: tunnel.test\r\nConnection: upgrade\r\nUpgrade: raw"),
        (at(port), ""),
    ] {
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let mut client = Raw::connect(address).await;
            client.send(&format!("GET /large HTTP/1.1\r\n{headers}\r\n\r\n")).await;
            client.0.readable().await.unwrap();
            clients.push(client);
        }
        until_evicted(&bench, || bench.control.stats().connections).await;
        drop(clients);
        until("all is freed", || bench.control.stalled_bytes() == 0).await;
    }
}

#[tokio::test]
async fn an_upload_that_the_upstream_does_not_read_is_evicted() {
    let upstream = Upstream::listen(async |_socket| std::future::pending().await).await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    bench.control.set_memory_budget(150_000);
    for version in VERSIONS {
        let call = Call::open(&bench, version, "POST", &[]).await.send(&content(2 << 20)).await;
        assert_eq!(call.end().response().await.0, 503, "{version}");
    }
}
