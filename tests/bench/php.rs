//! CPU time of a request to PHP-FPM, beside nginx.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::cache::{self, PAGE_BYTES, STAMP};
use crate::contest::{self, Proxy, Report};
use crate::load::{IN_FLIGHT, Target};
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::LOAD_CORE;
use crate::roo::Build;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::fpm::Fpm;
use crate::support::wait::until;
use crate::{cpu, nginx, ports};

pub const TCP_HOST: &str = "tcp.test";
pub const UNIX_HOST: &str = "unix.test";
pub const CACHED_HOST: &str = "cached.test";
/// No file has this path, so `index.php` responds.
pub const PERMALINK: &str = "/posts/7";

/// The variables of nginx's `fastcgi.conf`.
const NGINX_PARAMS: &str = "SCRIPT_FILENAME $document_root$fastcgi_script_name, QUERY_STRING $query_string, \
    REQUEST_METHOD $request_method, CONTENT_TYPE $content_type, CONTENT_LENGTH $content_length, SCRIPT_NAME $fastcgi_script_name, \
    REQUEST_URI $request_uri, DOCUMENT_URI $document_uri, DOCUMENT_ROOT $document_root, SERVER_PROTOCOL $server_protocol, \
    REQUEST_SCHEME $scheme, HTTPS $https if_not_empty, GATEWAY_INTERFACE CGI/1.1, SERVER_SOFTWARE nginx, REMOTE_ADDR $remote_addr, \
    REMOTE_PORT $remote_port, SERVER_ADDR $server_addr, SERVER_PORT $server_port, SERVER_NAME $server_name, REDIRECT_STATUS 200";

/// PHP-FPM with two scripts: one for a page of 1 KiB, and one for a cacheable page.
pub struct Site {
    fpm: Fpm,
    root: PathBuf,
    cached_root: PathBuf,
}

impl Site {
    pub fn start(context: &Context) -> Result<Self> {
        let ([address], root, cached_root) = (ports::free()?, context.path("www"), context.path("www/cached"));
        std::fs::create_dir_all(&cached_root)?;
        std::fs::write(root.join("index.php"), "<?php echo str_repeat('x', 1024);")?;
        let cacheable = format!(
            "<?php header('Cache-Control: max-age=86400'); header('{STAMP}: ' . hrtime(true)); echo str_repeat('x', {PAGE_BYTES});"
        );
        std::fs::write(cached_root.join("index.php"), cacheable)?;
        Ok(Self { fpm: Fpm::start(address)?, root, cached_root })
    }

    /// Lets a node use the files and the socket.
    pub fn allow(&self, start: Start) -> Result<Start> {
        let sockets = self.fpm.socket.parent().context("the socket has no directory")?;
        Ok(start.environment("ROO_FILE_ROOTS", &self.root).environment("ROO_UNIX_UPSTREAMS", sockets))
    }

    pub async fn write_routes(&self, node: &Node) -> Result<()> {
        let (tcp, unix) = (self.fpm.url(), format!("fastcgi+unix:{}", self.fpm.socket.display()));
        for (host, route) in [
            (TCP_HOST, json!({"to": tcp, "files": {"root": self.root}})),
            (UNIX_HOST, json!({"to": unix, "files": {"root": self.root}})),
            (CACHED_HOST, json!({"to": tcp, "files": {"root": self.cached_root}, "cache": true})),
        ] {
            until("the route is accepted", async || node.route(&format!("{host}:http"), &route.to_string()).await)
                .await?;
        }
        Ok(())
    }
}

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let context = Context::new();
    let site = Site::start(&context)?;
    let mut proxies = Vec::new();
    for build in options.builds() {
        proxies.push(start_roo(&build, &context, &site).await?);
    }
    for build in options.peers.nginx_builds() {
        proxies.push(start_nginx(build, &context, &site)?);
    }
    cpu::pin(&[site.fpm.process.id()], LOAD_CORE)?;
    let cached = Target::new(CACHED_HOST, PERMALINK);
    for proxy in &proxies {
        let filled = cache::fill(proxy.name, async || cached.send(proxy.address).await);
        filled.await.with_context(|| proxy.server.output())?;
    }
    let mut report = Report::default();
    for (row, target) in [
        ("script, TCP", Target::new(TCP_HOST, "/index.php")),
        ("permalink, TCP", Target::new(TCP_HOST, PERMALINK)),
        ("permalink, Unix socket", Target::new(UNIX_HOST, PERMALINK)),
        ("a cache hit of 10 KB on a PHP route", cached),
    ] {
        let loads: Vec<_> = proxies.iter().map(|proxy| (proxy, &target)).collect();
        contest::wait_until_served(&loads).await?;
        report.add(row, contest::measure_plain(options, row, &loads).await?);
    }
    Ok(format!(
        "\n### PHP\n\nEach proxy has one worker, in front of the same PHP-FPM. {IN_FLIGHT} connections request a page of \
         1 KiB. All look the script up on disk, and connect for each request. The cache hit is for a permalink; nginx has \
         `fastcgi_cache` and `open_file_cache`.\n\n{}",
        report.cpu("request"),
    ))
}

async fn start_roo(build: &Build, context: &Context, site: &Site) -> Result<Proxy> {
    let node = site.allow(build.start(context))?.spawn().await?;
    node.ready().await?;
    site.write_routes(&node).await?;
    Ok(build.proxy(node))
}

fn start_nginx(build: Peer, context: &Context, site: &Site) -> Result<Proxy> {
    let [address] = ports::free()?;
    let params = NGINX_PARAMS.replace(',', "; fastcgi_param");
    let (tcp, unix) = (site.fpm.address.to_string(), format!("unix:{}", site.fpm.socket.display()));
    let cache = "fastcgi_cache pages; fastcgi_cache_key $scheme$host$request_uri; open_file_cache max=100;";
    let servers = [
        (TCP_HOST, &site.root, &tcp, ""),
        (UNIX_HOST, &site.root, &unix, ""),
        (CACHED_HOST, &site.cached_root, &tcp, cache),
    ];
    let servers = servers.map(|(host, root, to, cache)| {
        format!(
            r"server {{
                listen {address};
                server_name {host};
                root {};
                {cache}
                location / {{ try_files $uri $uri/ /index.php?$query_string; }}
                location ~ \.php$ {{ try_files $uri =404; fastcgi_param {params}; fastcgi_pass {to}; }}
              }}",
            root.display()
        )
    });
    let config = format!("fastcgi_cache_path cache keys_zone=pages:1m use_temp_path=off; {}", servers.concat());
    Ok(Proxy { name: build.name(), address, server: nginx::spawn(build, context, &config)? })
}
