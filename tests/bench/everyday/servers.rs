//! The files, the service and the proxies. Each proxy forwards `/pages/`, compresses `/compressed/`, and serves `/site/` from
//! a cache and `/disk/` from disk. It compresses `/disk/compressed/` too. HAProxy serves no files.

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
pub const SCRIPT_BYTES: usize = 300_000;
pub const SMALL_FILE_BYTES: usize = 10_000;
pub const VIDEO_BYTES: usize = 20_000_000;

/// Starts the service, Roo, and then the selected peers.
pub async fn start(options: &Options, context: &Context) -> Result<(Service, Vec<Front>)> {
    let root = context.path("www");
    write_files(&root)?;
    let root = root.to_str().context("the temporary directory is not UTF-8")?;
    // The page stands for a body that is new each time, so no proxy may keep a compressed copy of it.
    let locations = format!(
        "root {root};
         location /pages/ {{ }}
         location /compressed/ {{ }}
         location = /compressed/page.html {{ add_header Cache-Control no-store; }}
         location /videos/ {{ sendfile on; }}"
    );
    let service = Service::with_locations(context, &locations)?;
    let (certificate, upstream) = (Certificate::make(context, HOST)?, service.address);
    let mut fronts = Vec::new();
    for build in options.builds() {
        fronts.push(start_roo(&build, context, upstream, root).await?);
    }
    // After the publish, which would upload them.
    let video = vec![b'v'; VIDEO_BYTES];
    write_file(&Path::new(root).join("videos/video.mp4"), &video)?;
    write_file(&Path::new(root).join("disk/video.mp4"), &video)?;

    for build in options.peers.nginx_builds() {
        let locations = format!(
            "root {root};
             location /pages/ {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location /compressed/ {{ {PROXY_PASS} {LARGE_BUFFERS} gzip on; gzip_vary on; }}
             location {LARGE_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location /site/ {{ open_file_cache max=100; }}
             location /videos/ {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location /disk/ {{ sendfile on; output_buffers 2 256k; }}
             location /disk/compressed/ {{ gzip on; gzip_vary on; }}"
        );
        fronts.push(nginx::start_with(build, context, upstream, &certificate, &locations)?);
    }
    if options.peers.has(Peer::Haproxy) {
        let lines = format!(
            "  option splice-response
  use_backend compressed if {{ path_beg /compressed/ }}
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
            json!({ "match": [{ "path": ["/compressed/*", "/disk/compressed/*"] }], "handle": [encode] }),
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
        ("/disk/compressed/", json!({ "to": format!("file:{root}"), "compress": true }).to_string()),
    ] {
        node.route(&format!("{HOST}:https{path}"), &route).await?;
    }
    node.route(&format!("{HOST}:http"), &format!("http://{service}")).await?;
    node.route(&format!("{HOST}:http/disk/"), &format!("file:{root}")).await?;
    build.front(node).await
}

fn write_files(root: &Path) -> Result<()> {
    let page = program_text("bench", PAGE_BYTES)?;
    let script = program_text("e2e", SCRIPT_BYTES)?;
    let mut random = vec![0; LARGE_BYTES];
    fastrand::Rng::with_seed(1).fill(&mut random);
    for (directory, name, content) in [
        ("pages", "page.html", &page[..]),
        ("compressed", "page.html", &page),
        // With this ending, nginx needs no list of types to compress it.
        ("compressed", "script.html", &script),
        ("disk/compressed", "script.html", &script),
        ("site", "small.jpg", &random[..SMALL_FILE_BYTES]),
        ("disk", "small.jpg", &random[..SMALL_FILE_BYTES]),
        ("disk", "large.jpg", &random),
    ] {
        write_file(&root.join(directory).join(name), content)?;
    }
    Ok(())
}

fn write_file(path: &Path, content: &[u8]) -> Result<()> {
    std::fs::create_dir_all(path.parent().context("the file is in a directory")?)?;
    Ok(std::fs::write(path, content)?)
}

/// The start of the source in a folder of `tests`.
fn program_text(folder: &str, bytes: usize) -> Result<Vec<u8>> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder))?;
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    files.sort();
    let text = files.iter().map(std::fs::read).collect::<Result<Vec<_>, _>>()?.concat();
    Ok(text.get(..bytes).context("the source is too short")?.to_vec())
}
