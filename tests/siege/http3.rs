//! Floods and slow clients over HTTP/3. Each must be ended with bounded memory, while other clients are served.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::join_all;
use quinn::ClientConfig;
use tokio::net::UdpSocket;
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;

use crate::cost::Meter;
use crate::front::Front;
use crate::good::Good;
use crate::http3_client::{
    self as h3, Client, DATA, EXCESSIVE_LOAD, HEADERS, RESERVED, Stream, frame, frame_header, request, varint,
};
use crate::support::wait::until;
use crate::{HOST, options};

/// The budget is 1,000 frames and 100 more per second, so this leaves room for a very slow machine.
const FLOOD_ROUNDS_MAX: usize = 50_000;
const FLOOD_MEMORY_MAX: u64 = 16 << 20;

/// For one connection of each kind with [`SLOW_STREAMS`] requests, including their upstream connections.
const SLOW_MEMORY_MAX: u64 = 24 << 20;
const SLOW_STREAMS: usize = 40;

async fn start(flags: &[&str]) -> Result<(Front, ClientConfig)> {
    let front = Front::with_flags(&[&["--http3"], flags].concat()).await?;
    let config = h3::config(&front.node.api.get("/roo/v1/ca").await?.text());
    Client::connect(&config, front.node.https, HOST).await?.get(HOST, "/").await.text();
    Ok((front, config))
}

#[derive(Clone, Copy, Debug)]
enum Flood {
    RapidReset,
    /// The server resets each stream, for a body that is shorter than announced.
    ProvokedReset,
    EmptyStreams,
    UnknownStreams,
    EmptyData,
    ReservedFrames,
    ControlFrames,
    EndlessFrame,
}

impl Flood {
    /// Sends once more. `None` if the connection has ended.
    async fn round(self, client: &mut Client, post: &mut Stream) -> Option<()> {
        match self {
            Flood::RapidReset => {
                let mut stream = client.try_open(&request("POST", HOST, "/never", &[])).await?;
                tokio::task::yield_now().await;
                stream.cancel();
            }
            Flood::ProvokedReset => {
                client.try_open(&request("POST", HOST, "/never", &[("content-length", "1")])).await?.finish();
            }
            Flood::EmptyStreams => client.try_open(&[]).await?.finish(),
            Flood::UnknownStreams => drop(client.quic.open_uni().await.ok()?.write_all(&varint(RESERVED)).await),
            Flood::EmptyData => post.write(&frame(DATA, []).repeat(100)).await.then_some(())?,
            Flood::ReservedFrames => post.write(&frame(RESERVED, [0; 8]).repeat(100)).await.then_some(())?,
            Flood::ControlFrames => client.control.write_all(&frame(h3::GOAWAY, [0]).repeat(100)).await.ok()?,
            Flood::EndlessFrame => client.control.write_all(&frame_header(RESERVED, 1 << 60).repeat(100)).await.ok()?,
        }
        Some(())
    }
}

#[tokio::test]
async fn floods_close_their_connection() -> Result<()> {
    use Flood::*;
    let (front, config) = start(&[]).await?;
    let good = Good::start(front.node.http);
    let floods = [
        RapidReset,
        ProvokedReset,
        EmptyStreams,
        UnknownStreams,
        EmptyData,
        ReservedFrames,
        ControlFrames,
        EndlessFrame,
    ];
    let repeats = if options::soak().is_some() { 20 } else { 1 };
    for flood in floods.repeat(repeats) {
        let meter = Meter::of(front.pid()?)?;
        let mut client = Client::connect(&config, front.node.https, HOST).await?;
        let mut post = client.open(&request("POST", HOST, "/never", &[])).await;
        let mut rounds = 0;
        while flood.round(&mut client, &mut post).await.is_some() {
            rounds += 1;
            ensure!(rounds < FLOOD_ROUNDS_MAX, "{flood:?} is not stopped");
        }
        let (code, cost) = (client.closed().await, meter.read()?);
        println!("{flood:?}: {rounds} rounds, {cost}");
        ensure!(code == EXCESSIVE_LOAD && cost.memory < FLOOD_MEMORY_MAX, "{flood:?}: code {code:#x}, {cost}");
    }
    ensure!(front.measured("roo_http3_floods_total").await? == (floods.len() * repeats) as f64);
    good.end().await.map(drop)
}

#[tokio::test]
async fn slow_clients_time_out_and_hold_bounded_memory() -> Result<()> {
    let timeouts =
        ["--header-timeout", "1s", "--body-timeout", "1s", "--response-timeout", "1s", "--idle-timeout", "1s"];
    let (front, config) = start(&timeouts).await?;
    let kinds = [
        ("slow headers", [frame_header(HEADERS, 120_000), vec![0; 100_000]].concat(), false),
        ("endless headers", [frame_header(HEADERS, 1 << 60), vec![0; 100_000]].concat(), false),
        ("slow body", [request("POST", HOST, "/never", &[]), frame_header(DATA, 1 << 60), vec![0]].concat(), false),
        ("slow read", request("GET", HOST, "/large", &[]), true),
    ];
    let (config, good) = (h3::with_window(config, 1_000), Good::start(front.node.http));
    let connections = if options::soak().is_some() { 50 } else { 1 };
    let meter = Meter::of(front.pid()?)?;
    let address = front.node.https;
    let slow_clients = async move || {
        let slow_client = async |(name, bytes, ends): &(&str, Vec<u8>, bool)| {
            let client = Client::connect(&config, address, HOST).await?;
            let mut streams = Vec::new();
            for _ in 0..SLOW_STREAMS {
                let Some(mut stream) = client.try_open(bytes).await else { break };
                if *ends {
                    stream.finish();
                }
                streams.push(stream);
            }
            let code = client.closed().await;
            ensure!(code == h3::NO_ERROR, "{name}: code {code:#x}");
            Ok(())
        };
        let ended = join_all(kinds.iter().cycle().take(kinds.len() * connections).map(slow_client)).await;
        ended.into_iter().collect::<Result<()>>()
    };
    // On this thread they would delay the upstream and the good clients beyond the timeouts.
    spawn_blocking(move || Builder::new_current_thread().enable_all().build()?.block_on(slow_clients())).await??;
    let cost = meter.read()?;
    println!("{connections} connections of each kind: {cost}");
    ensure!(cost.memory < SLOW_MEMORY_MAX * connections as u64, "{cost}");
    good.end().await.map(drop)
}

#[tokio::test]
async fn abandoned_handshakes_make_new_clients_prove_their_address() -> Result<()> {
    let (front, config) = start(&[]).await?;
    ensure!(front.measured("roo_http3_retries_total").await? == 0.0);
    let meter = Meter::of(front.pid()?)?;
    // Passes the client's datagrams on and drops the replies, as if their source address were forged.
    let (relay, node) = (Arc::new(UdpSocket::bind("127.0.0.1:0").await?), front.node.https);
    let (address, endpoint) = (relay.local_addr()?, h3::endpoint());
    let relaying = tokio::spawn(async move {
        let mut datagram = [0; 2_000];
        while let Ok((length, from)) = relay.recv_from(&mut datagram).await {
            if from != node {
                let _ = relay.send_to(&datagram[..length], node).await;
            }
        }
    });
    let mut attempts = Vec::new();
    for _ in 0..if options::soak().is_some() { 10_000 } else { 400 } {
        attempts.push(endpoint.connect_with(config.clone(), address, HOST)?);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    until("Retry is sent", async || {
        ensure!(front.measured("roo_http3_retries_total").await? > 0.0);
        Ok(())
    })
    .await?;
    let open = front.measured("roo_open_connections{listener=\"https\"}").await?;
    ensure!(open <= 130.0, "{open} connections are open");
    Client::connect(&config, node, HOST).await?.get(HOST, "/").await.text();
    let cost = meter.read()?;
    println!("{} handshakes: {cost}", attempts.len());
    ensure!(cost.memory < 32 << 20, "{cost}");
    relaying.abort();
    Ok(())
}
