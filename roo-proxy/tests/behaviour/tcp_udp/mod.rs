//! TCP and UDP routes.

mod bans;
mod document;
mod endings;
mod sni;
mod standby;
mod stop;
mod tcp;
mod udp;

use std::net::SocketAddr;

use roo_proxy::{Config, RouteTable};
use roo_route::Transport;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::bench::{Bench, SOON, until};
use crate::ports::{at, free};
use crate::upstream::Upstream;

fn opening(config: Config) -> Bench {
    Bench::with_workers(Config { opens_ports: true, ..config }, 2)
}

fn table(routes: &[(&str, Value)]) -> RouteTable {
    let mut table = RouteTable::default();
    for (key, route) in routes {
        table.set_rule(&key.parse().unwrap(), route.to_string().parse().unwrap());
    }
    table
}

fn is_open(bench: &Bench, transport: Transport, port: u16) -> bool {
    let mut ports = bench.control.stream_ports().into_iter();
    ports.any(|own| own.transport == transport && own.address.port() == port && own.error.is_none())
}

/// Makes `route` the only route, on a new port.
async fn serve(bench: &Bench, transport: Transport, route: Value) -> SocketAddr {
    let port = free();
    bench.control.set_routes(table(&[(&format!("*:{port}:{transport}"), route)]));
    until("the port is open", || is_open(bench, transport, port)).await;
    at(port)
}

/// Sends its name and a line break, echoes, and sends `bye` after the client's half-close.
async fn greeter(name: &'static str) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        let (mut from, mut to) = socket.split();
        let _ = to.write_all(format!("{name}\n").as_bytes()).await;
        let _ = tokio::io::copy(&mut from, &mut to).await;
        let _ = to.write_all(b"bye").await;
    })
    .await
}

fn url(upstream: &Upstream) -> String {
    format!("tcp://{}", upstream.address)
}

/// What arrives up to a line break or the end of the connection.
async fn line(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut line = String::new();
    while let Ok(byte) = tokio::time::timeout(SOON, stream.read_u8()).await.unwrap()
        && byte != b'\n'
    {
        line.push(byte.into());
    }
    line
}

async fn echo(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), text: &str) -> String {
    stream.write_all(format!("{text}\n").as_bytes()).await.unwrap();
    line(stream).await
}

/// A connection and its first line, which is empty if it was refused.
async fn greeted(address: SocketAddr) -> (TcpStream, String) {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let greeting = line(&mut socket).await;
    (socket, greeting)
}
