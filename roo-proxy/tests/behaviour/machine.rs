//! Limits that are derived from the machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures_util::future::join_all;
use roo_proxy::{Config, Listeners, Machine};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Barrier;

use crate::bench::{Bench, eventually, loopback, until};
use crate::client::{Raw, field, get};
use crate::upstream::{Upstream, read_head};

fn start(machine: Machine, workers: usize) -> Bench {
    Bench::on(Listeners::bind(loopback(), loopback(), workers).unwrap(), Config { machine, ..Config::default() })
}

/// Opens a response, keeps it in `clients`, and returns its coding.
async fn open_response(bench: &Bench, clients: &mut Vec<Raw>) -> String {
    let mut client = Raw::connect(bench.http).await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\nAccept-Encoding: gzip, br\r\n\r\n").await;
    let head = read_head(&mut client.0).await;

    clients.push(client);
    field(&head, "content-encoding").unwrap_or("identity").to_owned()
}

#[tokio::test]
async fn compression_falls_back_to_gzip_and_then_to_none_on_any_number_of_workers() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        let unfinished = b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 900000\r\n\r\n<html>";
        socket.write_all(unfinished).await.unwrap();
        let _ = socket.read_u8().await;
    })
    .await;
    let machine = Machine { memory: 128 << 20, ..Machine::default() };

    for workers in [1, 4] {
        let bench = start(machine, workers);
        bench.routes(&[("shop.test:http", json!({"to": upstream.url(), "compress": true}).to_string())]);

        let mut clients = Vec::new();
        for (coding, count) in [("br", 2), ("gzip", 10), ("identity", 2)] {
            for _ in 0..count {
                assert_eq!(open_response(&bench, &mut clients).await, coding, "{workers} workers");
            }
        }

        drop(clients);
        until("the responses have ended", || bench.control.stats().connections == 0).await;
        eventually("the memory is free", async || open_response(&bench, &mut Vec::new()).await == "br").await;
    }
}

#[tokio::test]
async fn idle_upstream_connections_take_a_quarter_of_the_descriptors() {
    const BURST: usize = 20;

    let closed = Arc::new(AtomicUsize::new(0));
    let counter = closed.clone();
    let all_arrived = Arc::new(Barrier::new(BURST));
    let upstream = Upstream::listen(move |mut socket| {
        let counter = counter.clone();
        let all_arrived = all_arrived.clone();
        async move {
            read_head(&mut socket).await;
            all_arrived.wait().await;
            socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            let _ = socket.read_u8().await;
            counter.fetch_add(1, Relaxed);
        }
    })
    .await;

    let machine = Machine { descriptors: 20, ..Machine::default() };
    let bench = start(machine, 1);
    bench.routes(&[("shop.test:http", upstream.url())]);

    join_all((0..BURST).map(|_| get(bench.http, "shop.test"))).await;
    until("five are left", || closed.load(Relaxed) == BURST - 5).await;
}
