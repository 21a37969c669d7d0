//! The order of the responses on an HTTP/2 or HTTP/3 connection. The tests count bytes, not seconds.

mod fairness;
mod order;
mod visitor;

use std::sync::LazyLock;

use roo_proxy::Config;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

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

/// `/N`, `/cached/N`, `/compressed/N` and `/files/N` have N KB. `/events/N` then stays open and silent.
struct Site {
    bench: Bench,
    _upstream: Upstream,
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
        let bench = http3::start(config);
        bench.control.set_file_roots(vec![files.path().into()]);
        bench.routes(&[("shop.test:https", upstream.url())]);
        bench.only_routes(&[
            ("shop.test:https", upstream.url()),
            ("shop.test:https/cached", json!({"to": upstream.url(), "cache": true}).to_string()),
            ("shop.test:https/compressed", json!({"to": upstream.url(), "compress": true}).to_string()),
            ("shop.test:https/files", format!("file:{}", files.path().display())),
        ]);
        Site { bench, _upstream: upstream, _files: files }
    }
}

async fn respond(mut socket: TcpStream) {
    let request = read_head(&mut socket).await;
    let Some(path) = request.split(' ').nth(1) else { return };
    let bytes = path.rsplit('/').next().unwrap().parse::<usize>().unwrap() * KB;
    let is_event_stream = path.starts_with("/events/");

    let headers = match is_event_stream {
        true => "Content-Type: text/event-stream".to_owned(),
        false => format!("Content-Type: text/plain\r\nContent-Length: {bytes}\r\nCache-Control: public, max-age=600"),
    };
    let _ = socket.write_all(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n\r\n").as_bytes()).await;
    for sent in (0..bytes).step_by(NOISE.len()) {
        let _ = socket.write_all(&NOISE[..NOISE.len().min(bytes - sent)]).await;
    }

    if is_event_stream {
        std::future::pending::<()>().await;
    }
}
