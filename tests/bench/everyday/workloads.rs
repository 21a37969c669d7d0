//! The workloads, and one round of each.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use http::Method;

use super::bursts;
use super::servers::{PAGE_BYTES, SCRIPT_BYTES, SMALL_FILE_BYTES, VIDEO_BYTES};
use crate::load::{self, Answers, Target};
use crate::proxy::{BODY, Front, HOST, LARGE_BYTES};
use crate::support::api::{request, send};
use crate::support::https::Https;

pub struct Workload {
    pub name: &'static str,
    path: &'static str,
    /// Before compression.
    body_bytes: usize,
    clients: Clients,
    accept_encoding: Option<&'static str>,
}

enum Clients {
    /// So many connections.
    Http1(u32),
    /// HTTP/1.1 without TLS.
    Plain,
    Http2,
    /// HTTP/2 with [`BROWSER_HEADERS`] and a cookie.
    Browsers,
    Bursts,
    BurstsByHey,
}

const SMALL: Workload = Workload {
    name: "one client, 100 B",
    path: "/",
    body_bytes: BODY.len(),
    clients: Clients::Http1(1),
    accept_encoding: None,
};
const GZIP: Workload = Workload {
    name: "the page by gzip",
    path: "/compressed/page.html",
    body_bytes: PAGE_BYTES,
    clients: Clients::Http1(32),
    accept_encoding: Some("gzip"),
};
const SITE: Workload = Workload {
    name: "`site:` 10 KB",
    path: "/site/small.jpg",
    body_bytes: SMALL_FILE_BYTES,
    clients: Clients::Http1(32),
    accept_encoding: None,
};
const SCRIPT: Workload = Workload {
    name: "a repeated script of 300 KB, with a browser's codings",
    path: "/compressed/script.html",
    body_bytes: SCRIPT_BYTES,
    clients: Clients::Http1(32),
    accept_encoding: Some(BROWSER_CODINGS),
};
const VIDEO: Workload = Workload {
    name: "20 MB without TLS",
    path: "/videos/video.mp4",
    body_bytes: VIDEO_BYTES,
    clients: Clients::Plain,
    accept_encoding: None,
};

const BROWSER_CODINGS: &str = "gzip, deflate, br, zstd";

pub const ALL: [Workload; 14] = [
    SMALL,
    Workload { name: "2,000 requests/s in bursts of 20", clients: Clients::Bursts, ..SMALL },
    Workload { name: "the same by `hey`", clients: Clients::BurstsByHey, ..SMALL },
    Workload {
        name: "the page by HTTP/2, with a browser's headers",
        path: "/pages/page.html",
        clients: Clients::Browsers,
        accept_encoding: None,
        ..GZIP
    },
    GZIP,
    Workload { name: "the page with a browser's codings", accept_encoding: Some(BROWSER_CODINGS), ..GZIP },
    SCRIPT,
    Workload { name: "the same script by `file:`", path: "/disk/compressed/script.html", ..SCRIPT },
    SITE,
    Workload { name: "`site:` 10 KB by HTTP/2", clients: Clients::Http2, ..SITE },
    Workload { name: "`file:` 10 KB", path: "/disk/small.jpg", ..SITE },
    Workload {
        name: "`file:` 1 MiB, 8 connections",
        path: "/disk/large.jpg",
        body_bytes: LARGE_BYTES,
        clients: Clients::Http1(8),
        ..SITE
    },
    VIDEO,
    Workload { name: "`file:` 20 MB without TLS", path: "/disk/video.mp4", ..VIDEO },
];

const BROWSER_HEADERS: [&str; 8] = [
    "user-agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
    "accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
    "accept-language: en-US,en;q=0.5",
    "referer: https://localhost/",
    "upgrade-insecure-requests: 1",
    "sec-fetch-dest: document",
    "sec-fetch-mode: navigate",
    "sec-fetch-site: same-origin",
];
const COOKIE_BYTES: usize = 800;

impl Workload {
    pub fn is_served_by(&self, front: &Front) -> bool {
        front.name != "HAProxy" || !["/site/", "/disk/"].iter().any(|files| self.path.starts_with(files))
    }

    pub fn is_compressed(&self) -> bool {
        self.accept_encoding.is_some()
    }

    /// Checks one response, and returns the size of its body as sent.
    pub async fn probe(&self, front: &Front) -> Result<usize> {
        let mut request = request(Method::GET, HOST, self.path, "");
        if let Some(codings) = self.accept_encoding {
            request.headers_mut().insert("accept-encoding", codings.parse()?);
        }
        let response = match self.clients {
            Clients::Plain => send(front.http, request).await?,
            _ => Https::trusting(&front.roots)?.send(front.https, HOST, request).await?,
        };
        let (status, bytes, coding) = (response.status, response.body.len(), response.header("content-encoding"));
        let is_expected = if self.is_compressed() { !coding.is_empty() } else { bytes == self.body_bytes };
        ensure!(status == 200 && is_expected, "status {status}, {bytes} bytes, coding `{coding}`");
        Ok(bytes)
    }

    /// One round. h2load writes the latencies to `log`.
    pub async fn run(&self, front: &Front, duration: Duration, log: &Path) -> Result<Answers> {
        let mut arguments = match self.clients {
            Clients::Http1(connections) => vec!["--h1".to_owned(), format!("-c{connections}")],
            Clients::Plain => return load::plain(front.http, &Target::new(HOST, self.path), duration).await,
            Clients::Http2 | Clients::Browsers => vec!["-c8".to_owned(), "-m8".to_owned()],
            Clients::Bursts => {
                let bursts = bursts::run(Https::trusting_by_x25519(&front.roots)?, front.https, duration);
                return Answers::timed(load::on_load_core(bursts).await?, duration);
            }
            Clients::BurstsByHey => return Answers::timed(bursts::by_hey(front.https, duration).await?, duration),
        };
        if matches!(self.clients, Clients::Browsers) {
            arguments.extend(BROWSER_HEADERS.map(|header| format!("-H{header}")));
            arguments.push(format!("-Hcookie: session={}", "c".repeat(COOKIE_BYTES)));
        }
        arguments.extend(self.accept_encoding.map(|codings| format!("-Haccept-encoding: {codings}")));
        arguments.push(format!("-D{}", duration.as_secs()));
        load::logged(front, self.path, &arguments, duration, log).await
    }
}
