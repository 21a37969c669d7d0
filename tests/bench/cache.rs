//! CPU time of a cache hit: over TLS beside nginx's `proxy_cache`, and over plain HTTP beside Varnish.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::certificate::Certificate;
use crate::contest::{self, Report};
use crate::load::{self, IN_FLIGHT};
use crate::nginx::{self, Service};
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{Case, Front, HOST, PROXY_CORE};
use crate::roo::Build;
use crate::support::api::{Answer, request, send};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::{cpu, ports, program};

pub const PAGE_BYTES: usize = 10_000;
/// A response header with a new value each time that the upstream responds.
pub const STAMP: &str = "x-stamp";

/// An upstream with a cacheable page at `/`.
pub struct Page {
    service: Service,
    _context: Context,
}

impl Page {
    pub fn start() -> Result<Self> {
        let context = Context::new();
        std::fs::write(context.path("page.html"), vec![b'x'; PAGE_BYTES])?;
        let location = format!(
            "location = / {{ root {}; try_files /page.html =404; expires 1d; add_header {STAMP} $request_id; }}",
            context.dir().display()
        );
        Ok(Self { service: Service::with_locations(&context, &location)?, _context: context })
    }

    /// Roo's route to it.
    pub fn route(&self) -> Value {
        json!({"to": format!("http://{}", self.service.address), "cache": true})
    }
}

/// Requests a page until it is a cache hit.
pub async fn fill(proxy: &str, get: impl AsyncFn() -> Result<Answer>) -> Result<()> {
    until(&format!("{proxy} serves the page from its cache"), async || {
        let (first, second) = (get().await?, get().await?);
        ensure!(second.body.len() == PAGE_BYTES, "{} {}", second.status, second.text());
        ensure!(!first.header(STAMP).is_empty() && first.header(STAMP) == second.header(STAMP), "a cache miss");
        Ok(())
    })
    .await
}

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let (context, mut page) = (Context::new(), Page::start()?);
    let upstream = page.service.address;
    let mut roo = Vec::new();
    for build in options.builds() {
        roo.push(start_roo(&build, &context, &page).await?);
    }
    let certificate = Certificate::make(&context, HOST)?;
    let mut nginx = Vec::new();
    for build in options.peers.nginx_builds() {
        nginx.push(start_nginx(build, &context, upstream, &certificate)?);
    }
    let varnish = if options.alone { None } else { Some(start_varnish(&context, upstream)?) };
    let over_tls: Vec<&Front> = roo.iter().chain(&nginx).collect();
    let over_plain_http: Vec<&Front> = roo.iter().chain(&varnish).collect();
    let all: Vec<&Front> = over_tls.iter().copied().chain(&varnish).collect();
    for front in &all {
        cpu::pin(&[front.server.id()?], PROXY_CORE)?;
    }
    // The loads name the port in `Host`, which may be part of a cache key.
    let get = |address: SocketAddr| request(Method::GET, &format!("{HOST}:{}", address.port()), "/", "");
    for front in &over_tls {
        let https = Https::trusting(&front.roots)?;
        let filled = fill(front.name, async || https.send(front.https, HOST, get(front.https)).await);
        filled.await.with_context(|| front.server.output())?;
    }
    for front in &over_plain_http {
        let filled = fill(front.name, async || send(front.http, get(front.http)).await);
        filled.await.with_context(|| front.server.output())?;
    }
    // From here on a miss fails the load.
    page.service.server.stop().await?;

    let mut report = Report::default();
    for (row, case, fronts) in
        [("10 KB over TLS", Case::Tls, over_tls), ("10 KB over plain HTTP", Case::Plain, over_plain_http)]
    {
        let load = async |front: &Front| load::run(case, front, options.round()).await;
        report.add(row, contest::measure(options, row, fronts, load).await?);
    }
    let proxies: Vec<_> = all.iter().map(|front| format!("{} {}", front.name, front.version)).collect();
    Ok(format!(
        "\n### Cache\n\n{}, each on one core. {IN_FLIGHT} connections request one cached page.\n\n{}",
        proxies.join(", "),
        report.cpu("hit"),
    ))
}

async fn start_roo(build: &Build, context: &Context, page: &Page) -> Result<Front> {
    let node = build.start(context).spawn().await?;
    node.ready().await?;
    let route = page.route().to_string();
    for scheme in ["http", "https"] {
        until("the route is accepted", async || node.route(&format!("{HOST}:{scheme}"), &route).await).await?;
    }
    build.front(node).await
}

fn start_nginx(build: Peer, context: &Context, service: SocketAddr, certificate: &Certificate) -> Result<Front> {
    let upstreams =
        format!("proxy_cache_path cache keys_zone=pages:1m use_temp_path=off; {}", nginx::upstream(service));
    let directives = "proxy_cache pages; open_file_cache max=100;";
    nginx::start_with_upstreams(build, context, &upstreams, certificate, directives)
}

fn start_varnish(context: &Context, service: SocketAddr) -> Result<Front> {
    let ([http], varnishd) = (ports::free()?, program::path("varnishd"));
    let mut command = Command::new(&varnishd);
    command.args(["-F", "-j", "none", "-T", "none", "-s", "malloc,64m", "-p", "thread_pools=1", "-n"]);
    command.arg(context.path("varnish")).arg("-a").arg(http.to_string()).arg("-b").arg(service.to_string());
    let server = Process::spawn(command, &context.path("varnish.log"))?.into();
    let version = program::version(&varnishd, "-V");
    Ok(Front { name: "Varnish", version, server, http, https: http, roots: Default::default() })
}
