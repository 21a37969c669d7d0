//! Watches on a node that loses its leader.

use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::events::Events;
use crate::support::upstream::Upstream;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, api, cli, ensure};

#[tokio::test]
async fn a_watch_survives_an_election_and_ends_without_a_quorum() -> Result<()> {
    let context = Context::new();
    let cluster = Cluster::start(&context, 3, &[]).await?;
    let position = cluster.leader().await?;
    let [leader, watched, other] = [0, 1, 2].map(|offset| &cluster.nodes[(position + offset) % 3]);
    let upstream = Upstream::saying("served").await?;
    watched.route("shop.localhost:http", &upstream.url()).await?;

    let mut events = Events::open(&watched.api, "/roo/v1/watch/w/?progress=100ms", &[]).await?;
    ensure!(events.next_change().await?.name == "synced");

    leader.process.signal("STOP").await?;
    until("a new leader writes", async || other.api.put("w/elected", "1").await).await?;
    ensure!(events.next_change().await?.key() == "w/elected");

    other.process.signal("STOP").await?;
    let stopped = Instant::now();
    let mut last_event_at = stopped;
    let stale = loop {
        let event = events.next().await?;
        if event.name == "stale" {
            break event;
        }
        last_event_at = Instant::now();
        ensure!(stopped.elapsed() < PATIENCE, "the watch still sends {event:?}");
    };
    ensure!(last_event_at.elapsed() > Duration::from_secs(1), "progress events went on until the end");
    ensure!(stale.data["code"] == "no-leader" && events.next().await.is_err(), "{stale:?}");

    let refused = cli::roo(Some(watched), &["kv", "watch", "w/"]).await?;
    ensure!(refused.status.code() == Some(1) && cli::text(&refused).contains("leader"), "{refused:?}");
    let request = api::request(http::Method::GET, "shop.localhost", "/", "");
    ensure!(api::send(watched.http, request).await?.status == 200);

    other.process.signal("CONT").await?;
    until("the quorum is back", async || other.api.put("w/missed", "2").await).await?;
    let path = format!("/roo/v1/watch/w/?from={}", stale.data["resume"]);
    let mut resumed = until("the watch resumes", async || Events::open(&other.api, &path, &[]).await).await?;
    loop {
        let event = resumed.next_change().await?;
        if event.name != "synced" {
            ensure!(event.key() == "w/missed", "{event:?}");
            return Ok(());
        }
    }
}

#[tokio::test]
async fn a_watch_turns_off_the_buffering_of_nginx() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;

    let mut stream = BufReader::new(TcpStream::connect(node.api.address).await?);
    stream.write_all(b"GET /roo/v1/watch/w/ HTTP/1.1\r\nhost: api\r\n\r\n").await?;
    let mut headers = String::new();
    while stream.read_line(&mut headers).await? > "\r\n".len() {}

    ensure!(headers.contains("x-accel-buffering: no"), "{headers}");
    Ok(())
}

#[tokio::test]
async fn changes_that_a_token_may_not_read_do_not_suppress_progress() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.spawn().await?;
    node.ready().await?;
    let token = cli::ok(&node, &["token", "add", "reader", "--read", "w/own/"]).await?;
    let reader = api::Api { token: Some(token.trim().to_owned()), ..node.api.clone() };
    let mut events = Events::open(&reader, "/roo/v1/watch/w/?progress=2s", &[]).await?;
    ensure!(events.next().await?.name == "synced");

    until("a progress event arrives", async || {
        node.api.put("w/hidden", "1").await?;
        let event = tokio::time::timeout(Duration::from_millis(100), events.next()).await??;
        ensure!(event.name == "progress", "{event:?}");
        Ok(())
    })
    .await
}
