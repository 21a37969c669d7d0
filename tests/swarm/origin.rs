//! The service behind Roo: this very program, in a container. It does at SIGTERM what a good service does: it takes no
//! new connections, finishes what it has, says `Connection: close` with each answer, and then hangs up.
//!
//! | request | answer |
//! |---|---|
//! | `GET /…` | path and query |
//! | `GET /host` | the name of its container's host |
//! | anything, sooner than [`READY_AFTER`] says | [`NOT_READY`] |
//! | `GET /slow` | the same, after [`SLOW`] |
//! | `POST /…`, `PUT /…` | the body |
//! | `GET /download` | [`DOWNLOAD_BYTES`] over [`DOWNLOAD`] |
//! | `GET /exit` | nothing: it exits with status 0 |
//! | a UDP datagram | the datagram |
//! | `GET /socket` | a WebSocket that says each message again, until the client closes it |

use std::convert::Infallible;
use std::io::{Read as _, Write as _};
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _, stream};
use http::{HeaderValue, Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

/// The argument that makes this program the service.
pub const MODE: &str = "origin";
/// What it says before its port closes; milliseconds since 1970 follow.
pub const PORT_CLOSES: &str = "the port closes at ";
/// For how many milliseconds it takes new connections after the signal, if it does, as behind balancers that are not told.
pub const LISTENS_ON: &str = "ORIGIN_LISTENS_ON";
/// For how many milliseconds after its start it binds no port.
pub const BINDS_AFTER: &str = "ORIGIN_BINDS_AFTER";
/// If set, it exits with status 3 instead of binding a port.
pub const CRASHES: &str = "ORIGIN_CRASHES";
/// Where it listens, if not at port 80.
pub const PORT: &str = "ORIGIN_PORT";
/// For how many milliseconds after its start it is not ready, if it takes a while.
pub const READY_AFTER: &str = "ORIGIN_READY_AFTER";
/// The status of answers until then, which Roo itself never gives.
pub const NOT_READY: u16 = 507;
/// The argument that makes this program the health check of the service: it fails until the service is ready.
pub const CHECK: &str = "check";
/// How long a slow answer takes.
pub const SLOW: Duration = Duration::from_millis(400);
/// How long a download takes.
pub const DOWNLOAD: Duration = Duration::from_secs(10);
pub const DOWNLOAD_BYTES: usize = PIECES * PIECE_BYTES;

const PIECES: usize = 50;
const PIECE_BYTES: usize = 4096;
/// For how long after the signal an idle connection is kept, so that nobody's request meets its end.
const LINGERING: Duration = Duration::from_secs(3);

type Answer = Response<UnsyncBoxBody<Bytes, Infallible>>;

/// Serves until SIGTERM, then finishes.
pub fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    match runtime.block_on(serve()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// What the environment says, which the service and its health check have in common.
fn port() -> u16 {
    std::env::var(PORT).ok().and_then(|text| text.parse().ok()).unwrap_or(80)
}

fn milliseconds(name: &str) -> Duration {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).map_or(Duration::ZERO, Duration::from_millis)
}

/// Asks the service whether it is ready.
pub fn check() -> ExitCode {
    let asked = || {
        let mut stream = std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port()))?;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: origin\r\nconnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        std::io::Result::Ok(answer.starts_with("HTTP/1.1 200"))
    };
    if asked().unwrap_or(false) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

async fn serve() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::time::sleep(milliseconds(BINDS_AFTER)).await;
    if std::env::var_os(CRASHES).is_some() {
        std::process::exit(3);
    }
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port())).await?;
    tokio::spawn(echo(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port())).await?));
    let ready = Instant::now() + milliseconds(READY_AFTER);
    let ending = Arc::new(AtomicBool::new(false));
    let mut connections = JoinSet::new();
    let listens_on = milliseconds(LISTENS_ON);
    let mut told_to_end = Box::pin(async {
        terminate.recv().await;
        tokio::time::sleep(listens_on).await;
    });
    loop {
        while connections.try_join_next().is_some() {}
        tokio::select! {
            () = &mut told_to_end => break,
            accepted = listener.accept() => {
                if let Ok((stream, _)) = accepted {
                    connections.spawn(connection(stream, ending.clone(), ready));
                }
            }
        }
    }
    println!("told to end, {} connections", connections.len());
    ending.store(true, Ordering::Relaxed);
    // Those that the kernel has let in are served too; closing the socket would reset them.
    while let Some(Ok((stream, _))) = listener.accept().now_or_never() {
        connections.spawn(connection(stream, ending.clone(), ready));
    }
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    println!("{PORT_CLOSES}{}", now.as_millis());
    drop(listener);
    while connections.join_next().await.is_some() {}
    Ok(())
}

async fn echo(socket: UdpSocket) {
    let mut datagram = [0; 1500];
    while let Ok((length, peer)) = socket.recv_from(&mut datagram).await {
        drop(socket.send_to(&datagram[..length], peer).await);
    }
}

/// Serves a connection until it ends.
async fn connection(stream: TcpStream, ending: Arc<AtomicBool>, ready: Instant) {
    drop(stream.set_nodelay(true));
    let told = ending.clone();
    let mut sockets = JoinSet::new();
    let (opened, mut open) = tokio::sync::mpsc::unbounded_channel();
    let service = service_fn(move |request| {
        let (told, opened) = (told.clone(), opened.clone());
        async move {
            let mut answer = if Instant::now() < ready { status(NOT_READY) } else { answer(request, &opened).await };
            if told.load(Ordering::Relaxed) && answer.status() != 101 {
                answer.headers_mut().insert("connection", HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(answer)
        }
    });
    let http = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(TokioIo::new(stream), service);
    let mut http = std::pin::pin!(http.with_upgrades());
    let lingered = async {
        while !ending.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        tokio::time::sleep(LINGERING).await;
    };
    tokio::select! {
        _ = &mut http => {}
        () = lingered => {
            http.as_mut().graceful_shutdown();
            drop(http.await);
        }
    }
    while let Ok(upgrade) = open.try_recv() {
        sockets.spawn(socket(upgrade));
    }
    while sockets.join_next().await.is_some() {}
}

type Upgrades = tokio::sync::mpsc::UnboundedSender<hyper::upgrade::OnUpgrade>;

async fn answer(mut request: Request<Incoming>, opened: &Upgrades) -> Answer {
    let asked = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
    match (request.method(), request.uri().path()) {
        (&Method::POST | &Method::PUT, _) => match request.into_body().collect().await {
            Ok(body) => whole(body.to_bytes()),
            Err(_) => status(400),
        },
        (_, "/host") => whole(std::env::var("HOSTNAME").unwrap_or_default().into()),
        (_, "/exit") => std::process::exit(0),
        (_, "/download") => download(),
        (_, "/socket") => {
            let Some(key) = request.headers().get("sec-websocket-key") else { return status(400) };
            let accept = derive_accept_key(key.as_bytes());
            drop(opened.send(hyper::upgrade::on(&mut request)));
            let mut answer = status(101);
            let fields = [("connection", "upgrade"), ("upgrade", "websocket"), ("sec-websocket-accept", &accept)];
            for (name, value) in fields {
                answer.headers_mut().insert(name, HeaderValue::from_str(value).expect("a valid value"));
            }
            answer
        }
        (_, "/slow") => {
            tokio::time::sleep(SLOW).await;
            whole(Bytes::from(asked))
        }
        _ => whole(Bytes::from(asked)),
    }
}

fn whole(body: Bytes) -> Answer {
    Response::new(Full::new(body).boxed_unsync())
}

fn status(code: u16) -> Answer {
    Response::builder().status(code).body(Full::default().boxed_unsync()).expect("a valid answer")
}

fn download() -> Answer {
    let pieces = stream::unfold(0, |sent| async move {
        if sent == PIECES {
            return None;
        }
        tokio::time::sleep(DOWNLOAD / u32::try_from(PIECES).expect("few")).await;
        Some((Ok(Frame::data(Bytes::from(vec![b'.'; PIECE_BYTES]))), sent + 1))
    });
    let mut answer = Response::new(StreamBody::new(pieces).boxed_unsync());
    answer.headers_mut().insert("content-length", HeaderValue::from(DOWNLOAD_BYTES));
    answer
}

/// Says each message again.
async fn socket(upgrade: hyper::upgrade::OnUpgrade) {
    let Ok(stream) = upgrade.await else { return };
    let mut socket = WebSocketStream::from_raw_socket(TokioIo::new(stream), Role::Server, None).await;
    while let Some(Ok(message)) = socket.next().await {
        // The answer to a close is given by itself.
        if (message.is_text() || message.is_binary()) && socket.send(message).await.is_err() {
            return;
        }
    }
}
