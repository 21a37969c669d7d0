//! The order of the responses on an HTTP/2 or HTTP/3 connection. The tests count bytes, not seconds.

mod fairness;
mod memory;
mod order;
mod visitor;

use std::sync::LazyLock;

use roo_proxy::Config;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::bench::Bench;
use crate::http3;
use crate::upstream::{Upstream, read_head};
use visitor::Version;

const VERSIONS: [Version; 2] = [Version::Http2, Version::Http3];

const KB: usize = 1000;

/// Longer than gzip's window, so that its repetitions do not compress.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut noise = vec![0; 50 * KB];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    noise
});

/// `/N`, `/cached/N`, `/compressed/N` and `/files/N` have N KB. `/events/N` then stays open and silent, also as a WebSocket.
/// `/poll/N` is never answered.
struct Site {
    bench: Bench,
    upstream: Upstream,
    _files: TempDir,
}

impl Site {
    async fn start(config: Config) -> Site {
        let files = tempfile::tempdir().unwrap();
        std::fs::create_dir(files.path().join("files")).unwrap();
        for size in [16, 200] {
            std::fs::write(files.path().join(format!("files/{size}")), vec![0; size * KB]).unwrap();
        }

        let upstream = Upstream::listen(respond).await;
        let bench = http3::start(Config { file_roots: [files.path().to_owned()].into(), ..config });
        bench.routes(&[("shop.test:https", upstream.url())]);
        bench.only_routes(&[
            ("shop.test:https", upstream.url()),
            ("shop.test:https/cached", json!({"to": upstream.url(), "cache": true}).to_string()),
            ("shop.test:https/compressed", json!({"to": upstream.url(), "compress": true}).to_string()),
            ("shop.test:https/files", format!("file:{}", files.path().display())),
        ]);
        Site { bench, upstream, _files: files }
    }
}

async fn respond(mut socket: TcpStream) {
    let request = read_head(&mut socket).await;
    let Some(path) = request.split(' ').nth(1) else { return };
    let bytes = path.rsplit('/').next().unwrap().parse::<usize>().unwrap() * KB;
    if path.starts_with("/poll/") {
        std::future::pending::<()>().await;
    }

    let _ = socket.write_all(response_head(&request, path, bytes).as_bytes()).await;
    for sent in (0..bytes).step_by(NOISE.len()) {
        let _ = socket.write_all(&NOISE[..NOISE.len().min(bytes - sent)]).await;
    }

    if path.starts_with("/events/") {
        std::future::pending::<()>().await;
    }
}

fn response_head(request: &str, path: &str, bytes: usize) -> String {
    let mut headers = request.lines().filter_map(|line| line.split_once(": "));
    if let Some((_, key)) = headers.find(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-key")) {
        let accept = format!("Sec-WebSocket-Accept: {}", derive_accept_key(key.as_bytes()));
        return format!("HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: websocket\r\n{accept}\r\n\r\n");
    }

    let headers = match path.starts_with("/events/") {
        true => "Content-Type: text/event-stream".to_owned(),
        false => format!("Content-Type: text/plain\r\nContent-Length: {bytes}\r\nCache-Control: public, max-age=600"),
    };
    format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n\r\n")
}
