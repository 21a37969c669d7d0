//! The files, the service and the proxies. Each proxy forwards `/pages/`, compresses `/compressed/`, and serves `/site/` from
//! a cache and `/disk/` from disk. HAProxy serves no files.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::certificate::Certificate;
use crate::haproxy::Buffers;
use crate::nginx::{self, LARGE_BUFFERS, PROXY_PASS, Service};
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{Front, HOST, LARGE_BYTES, LARGE_PATH, Logs};
use crate::roo::Build;
use crate::support::cli;
use crate::support::context::Context;
use crate::{caddy, haproxy};

pub const PAGE_BYTES: usize = 60_000;
pub const SMALL_FILE_BYTES: usize = 10_000;

/// Starts the service, Roo, and then the selected peers.
pub async fn start(options: &Options, context: &Context) -> Result<(Service, Vec<Front>)> {
    let root = context.path("www");
    write_files(&root)?;
    let root = root.to_str().context("the temporary directory is not UTF-8")?;
    let service = Service::with_locations(context, &format!("location ~ /page.html$ {{ root {root}; }}"))?;
    let (certificate, upstream) = (Certificate::make(context, HOST)?, service.address);
    let mut fronts = Vec::new();
    for build in options.builds() {
        fronts.push(start_roo(&build, context, upstream, root).await?);
    }
    for build in options.peers.nginx_builds() {
        let locations = format!(
            "root {root};
             location /pages/ {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location /compressed/ {{ {PROXY_PASS} {LARGE_BUFFERS} gzip on; gzip_vary on; }}
             location {LARGE_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location /site/ {{ open_file_cache max=100; }}
             location /disk/ {{ output_buffers 2 256k; }}"
        );
        fronts.push(nginx::start_with(build, context, upstream, &certificate, &locations)?);
    }
    if options.peers.has(Peer::Haproxy) {
        let lines = format!(
            "  use_backend compressed if {{ path_beg /compressed/ }}
backend compressed
  compression algo gzip
  server one {upstream}"
        );
        fronts.push(haproxy::start(Buffers::Default, context, upstream, &certificate, Logs::Off, &lines)?);
    }
    if options.peers.has(Peer::Caddy) {
        let encode =
            json!({ "handler": "encode", "encodings": { "zstd": {}, "gzip": {} }, "prefer": ["zstd", "gzip"] });
        let routes = vec![
            json!({ "match": [{ "path": ["/compressed/*"] }], "handle": [encode] }),
            json!({ "match": [{ "path": ["/site/*", "/disk/*"] }], "handle": [{ "handler": "file_server", "root": root }] }),
        ];
        fronts.push(caddy::start_with(context, upstream, &certificate, false, routes)?);
    }
    Ok((service, fronts))
}

async fn start_roo(build: &Build, context: &Context, service: SocketAddr, root: &str) -> Result<Front> {
    let node = build.start(context).args(["--file-roots", root]).spawn().await?;
    node.ready().await?;
    let published = cli::roo(Some(&node), &["site", "publish", "bench", root]).await?;
    ensure!(published.status.success(), "roo site publish: {}", cli::text(&published));
    for (path, route) in [
        ("", format!("http://{service}")),
        ("/compressed/", json!({ "to": format!("http://{service}"), "compress": true }).to_string()),
        ("/site/", "site:bench".to_owned()),
        ("/disk/", format!("file:{root}")),
    ] {
        node.route(&format!("{HOST}:https{path}"), &route).await?;
    }
    node.route(&format!("{HOST}:http"), &format!("http://{service}")).await?;
    build.front(node).await
}

fn write_files(root: &Path) -> Result<()> {
    let (page, mut random) = (page()?, vec![0; LARGE_BYTES]);
    fastrand::Rng::with_seed(1).fill(&mut random);
    for (directory, name, content) in [
        ("pages", "page.html", &page[..]),
        ("compressed", "page.html", &page),
        ("site", "small.jpg", &random[..SMALL_FILE_BYTES]),
        ("disk", "small.jpg", &random[..SMALL_FILE_BYTES]),
        ("disk", "large.jpg", &random),
    ] {
        std::fs::create_dir_all(root.join(directory))?;
        std::fs::write(root.join(directory).join(name), content)?;
    }
    Ok(())
}

/// Program text: the start of the benchmark's own source.
fn page() -> Result<Vec<u8>> {
    let entries = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/bench"))?;
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    files.sort();
    let text = files.iter().map(std::fs::read).collect::<Result<Vec<_>, _>>()?.concat();
    Ok(text.get(..PAGE_BYTES).context("the source is shorter than the page")?.to_vec())
}
