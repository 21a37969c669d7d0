//! The kinds of slow clients, and what each sends.

use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::frame::{SETTINGS, frame, preface, request};
use crate::front::LARGE_BYTES;
use crate::support::https::Https;
use crate::{HOST, options};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A head that never ends, a byte at a time.
    HeaderDrip,
    /// A body that stops on its way.
    BodyDrip,
    /// A response that is not read.
    SlowRead,
    /// A ClientHello that never ends.
    HalfHandshake,
    /// A response of HTTP/2 without room for any of it.
    ZeroWindow,
    /// A connection that is kept for nothing.
    Idle,
}

pub const KINDS: [Kind; 6] =
    [Kind::HeaderDrip, Kind::BodyDrip, Kind::SlowRead, Kind::HalfHandshake, Kind::ZeroWindow, Kind::Idle];

impl Kind {
    /// The timeout that bounds it: the default in a soak, and otherwise at most [`SHORT_TIMEOUT`].
    pub fn deadline(self) -> Duration {
        let default = Duration::from_secs(match self {
            Kind::HeaderDrip | Kind::HalfHandshake => 10,
            Kind::BodyDrip | Kind::SlowRead | Kind::ZeroWindow => 60,
            Kind::Idle => 75,
        });
        if options::soak().is_some() { default } else { default.min(SHORT_TIMEOUT) }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Kind::HeaderDrip => "header drip",
            Kind::BodyDrip => "body drip",
            Kind::SlowRead => "slow read",
            Kind::HalfHandshake => "half handshake",
            Kind::ZeroWindow => "zero window",
            Kind::Idle => "idle",
        })
    }
}

/// Replaces the longer defaults outside a soak. The handshake timeout is 10 s and has no flag.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn connect(kind: Kind, address: SocketAddr, at: usize) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    // A host of its own for some thousands each: ports are few.
    let host = [127, 0, 1 + u8::try_from(at / 5_000)?, 1];
    socket.bind(SocketAddr::from((host, 0)))?;
    if kind == Kind::SlowRead {
        socket.set_recv_buffer_size(4_096)?;
    }
    socket.connect(address).await.context("connect")
}

/// Plays a slow client, and tells how long after its last sign of life the node closed it.
pub async fn slow(kind: Kind, mut stream: TcpStream, (tls, over): (Https, CancellationToken)) -> Result<Duration> {
    match kind {
        Kind::HeaderDrip => header_drip(&mut stream).await,
        Kind::BodyDrip => {
            send(&mut stream, "POST /never HTTP/1.1\r\nHost: {}\r\nContent-Length: 1000\r\n\r\n").await?;
            for _ in 0..3 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                stream.write_all(b"x").await?;
            }
            closed(&mut stream).await
        }
        Kind::SlowRead => {
            send(&mut stream, "GET /large HTTP/1.1\r\nHost: {}\r\n\r\n").await?;
            stream.readable().await?;
            over.cancelled().await;
            unread(&mut stream, kind.deadline()).await
        }
        Kind::HalfHandshake => {
            // A record of 512 bytes with a hello of 508, of which no more comes.
            stream.write_all(&[22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3, 7, 7, 7]).await?;
            closed(&mut stream).await
        }
        Kind::ZeroWindow => {
            let mut stream = tls.over(stream, HOST, &["h2"]).await?;
            let none = frame(SETTINGS, 0, 0, [0, 4, 0, 0, 0, 0]);
            let ask = [preface(), none, request(1, true, "GET", "/large", &[])].concat();
            stream.write_all(&ask).await?;
            stream.flush().await?;
            let began = Instant::now();
            let mut answer = Vec::new();
            // An end of any kind.
            let _ = stream.read_to_end(&mut answer).await;
            ensure!(answer.len() < 10_000, "a client without room was sent {} bytes", answer.len());
            Ok(began.elapsed())
        }
        Kind::Idle => {
            send(&mut stream, "GET / HTTP/1.1\r\nHost: {}\r\n\r\n").await?;
            let mut answer = Vec::new();
            while !answer.ends_with(b"fine") {
                ensure!(stream.read_buf(&mut answer).await? > 0, "no answer to an idle client's one request");
            }
            closed(&mut stream).await
        }
    }
}

async fn send(stream: &mut TcpStream, text: &str) -> Result<()> {
    Ok(stream.write_all(text.replace("{}", HOST).as_bytes()).await?)
}

/// What is heard until the end, and when that was, from now.
async fn closed(stream: &mut TcpStream) -> Result<Duration> {
    let began = Instant::now();
    let mut answer = Vec::new();
    // An end of any kind.
    let _ = stream.read_to_end(&mut answer).await;
    let text = String::from_utf8_lossy(&answer);
    ensure!(answer.is_empty() || text.starts_with("HTTP/1.1 408 "), "a slow client was told {text}");
    Ok(began.elapsed())
}

/// Bytes of a head do not make its time longer.
async fn header_drip(stream: &mut TcpStream) -> Result<Duration> {
    send(stream, "GET / HTTP/1.1\r\nHost: {}\r\nX-Slow: ").await?;
    let (mut from, mut to) = stream.split();
    let dripping = async {
        while to.write_all(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        std::future::pending::<()>().await;
    };
    let began = Instant::now();
    let mut answer = Vec::new();
    tokio::select! {
        _ = from.read_to_end(&mut answer) => {}
        () = dripping => {}
    }
    ensure!(answer.is_empty() || answer.starts_with(b"HTTP/1.1 408 "), "{}", String::from_utf8_lossy(&answer));
    Ok(began.elapsed())
}

/// A client that begins to read when its time is over: what it gets then is what was on its way, not the whole.
async fn unread(stream: &mut TcpStream, deadline: Duration) -> Result<Duration> {
    // A reset is sent once, and may be lost where there was no room: who says something is sent another one.
    let _ = stream.write_all(b"\r\n").await;
    let (mut bytes, mut part) = (0, vec![0; 64 << 10]);
    while let Ok(count @ 1..) = stream.read(&mut part).await {
        bytes += count;
    }
    ensure!(bytes < LARGE_BYTES, "a client that did not read for {deadline:?} was still served");
    Ok(deadline)
}
