//! The loads that h2load cannot make.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use futures_util::{SinkExt, StreamExt};
use rustls::HandshakeKind;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use super::service::{WEBSOCKET_PATH, websocket_config};
use crate::load::{self, Answers, IN_FLIGHT};
use crate::proxy::{BODY, Front, HOST};
use crate::support::https::Https;

/// Beyond the length of a round.
pub const TIMEOUT: Duration = Duration::from_secs(30);

type WebSocket = WebSocketStream<TlsStream<TcpStream>>;

/// A client of one proxy, for one round.
#[derive(Clone)]
pub struct Client {
    pub https: Https,
    pub address: SocketAddr,
    pub end: Instant,
}

impl Client {
    pub fn new(front: &Front, duration: Duration) -> Result<Client> {
        Ok(Client {
            https: Https::trusting_by_x25519(&front.roots)?,
            address: front.https,
            end: Instant::now() + duration,
        })
    }

    pub async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        self.https.over(socket, HOST, &["http/1.1"]).await
    }

    async fn websocket(&self) -> Result<WebSocket> {
        let url = format!("wss://{HOST}{WEBSOCKET_PATH}");
        Ok(client_async_with_config(url, self.connect().await?, websocket_config()).await?.0)
    }
}

pub fn micros(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e6
}

/// Runs [`IN_FLIGHT`] clients side by side. Each returns the latencies of its operations in microseconds.
async fn run<F>(front: &Front, duration: Duration, each: fn(Client) -> F) -> Result<Answers>
where
    F: Future<Output = Result<Vec<f64>>> + Send + 'static,
{
    let client = Client::new(front, duration)?;
    load::on_load_core(async move {
        let began = Instant::now();
        let tasks = try_join_all((0..IN_FLIGHT).map(|_| tokio::spawn(each(client.clone()))));
        let results = tokio::time::timeout(duration + TIMEOUT, tasks).await.context("the clients do not end")??;
        Answers::timed(results.into_iter().collect::<Result<Vec<_>>>()?.concat(), began.elapsed())
    })
    .await
}

async fn echo(socket: &mut WebSocket) -> Result<()> {
    socket.send(Message::text(BODY)).await?;
    ensure!(socket.next().await.context("the WebSocket has closed")?? == Message::text(BODY), "the echo differs");
    Ok(())
}

/// Opens WebSockets, each of which has echoed one message.
pub async fn websockets(front: &Front, count: usize) -> Result<Vec<WebSocket>> {
    let (client, mut sockets) = (Client::new(front, Duration::ZERO)?, Vec::new());
    for _ in 0..count {
        let mut socket = client.websocket().await?;
        echo(&mut socket).await?;
        sockets.push(socket);
    }
    Ok(sockets)
}

pub async fn echoes(front: &Front, duration: Duration) -> Result<Answers> {
    run(front, duration, |client| async move {
        let (mut socket, mut latencies) = (client.websocket().await?, Vec::new());
        while latencies.is_empty() || Instant::now() < client.end {
            let began = Instant::now();
            echo(&mut socket).await?;
            latencies.push(micros(began));
        }
        Ok(latencies)
    })
    .await
}

pub async fn resumed_handshakes(front: &Front, duration: Duration) -> Result<Answers> {
    run(front, duration, |client| async move {
        let (https, mut latencies) = (client.https.returning(), Vec::new());
        https.handshake(client.address, HOST).await?;
        while latencies.is_empty() || Instant::now() < client.end {
            let began = Instant::now();
            let kind = https.handshake(client.address, HOST).await?;
            ensure!(kind == HandshakeKind::Resumed, "a handshake was {kind:?}");
            latencies.push(micros(began));
        }
        Ok(latencies)
    })
    .await
}
