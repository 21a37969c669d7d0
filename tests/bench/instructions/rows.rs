//! The requests that are counted, their routes and their limits.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::json;

use super::callgrind::Cost;
use crate::application::service::{self, CHUNKED_PATH, CLOSING_PATH, GRPC_PREFIX};
use crate::application::workloads::{Body, JSON};
use crate::certificate::Certificate;
use crate::load::Target;
use crate::php::{self, Site};
use crate::policies::rules;
use crate::proxy::HOST;
use crate::support::cluster::Node;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::{cache, nginx};

const APPLICATION_HOST: &str = "application.localhost";
const CACHE_HOST: &str = "cache.localhost";

const HTTP1: &[&str] = &["--h1", "-c8"];
const HTTP2: &[&str] = &["-c8", "-m4"];

/// Each has a node of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    Proxy,
    AccessLog,
    /// With slow timers. Writes cause periodic work that a node at rest does not have, and its amount depends on how long they take.
    Store,
}

pub struct Row {
    pub name: &'static str,
    /// For h2load.
    pub arguments: Vec<String>,
    /// The difference between the two loads that are counted.
    pub requests: usize,
    /// A higher count is an error. A busy machine exceeds it.
    pub limit: Cost,
}

pub struct Upstreams {
    small: nginx::Service,
    cacheable: cache::Page,
    application: service::Service,
    pub php: Site,
}

impl Upstreams {
    pub fn start(context: &Context) -> Result<Self> {
        Ok(Self {
            small: nginx::Service::start(context)?,
            cacheable: cache::Page::start()?,
            application: service::Service::start(&Certificate::make(context, HOST)?)?,
            php: Site::start(context)?,
        })
    }
}

/// Writes the routes, fills the caches, and returns the rows of a setup.
pub async fn prepare(context: &Context, node: &Node, upstreams: &Upstreams, setup: Setup) -> Result<Vec<Row>> {
    let row = |name, arguments, requests, instructions, system_calls| Row {
        name,
        arguments,
        requests,
        limit: Cost { instructions, system_calls },
    };
    if setup == Setup::Store {
        return Ok(vec![row("store write", store_write(context, node)?, 300, 147_000.0, 21.0)]);
    }
    let plain = |target: &Target| arguments(HTTP1, "http", node.http, target);
    let targets = rules::write(node, upstreams.small.address).await?;
    if setup == Setup::AccessLog {
        return Ok(vec![row("plain HTTP/1.1 with an access log", plain(&targets.bare), 2_000, 14_260.0, 4.5)]);
    }
    write_routes(node, upstreams).await?;
    let tls = |clients, host, path| arguments(clients, "https", node.https, &Target::new(host, path));
    let post = |path, body: Body| anyhow::Ok([tls(HTTP2, APPLICATION_HOST, path), body.arguments(context)?].concat());
    let php = |host| plain(&Target::new(host, php::PERMALINK));
    Ok(vec![
        row("plain HTTP/1.1", plain(&targets.bare), 2_000, 10_240.0, 4.5),
        row("HTTP/1.1 over TLS", tls(HTTP1, HOST, "/"), 2_000, 16_080.0, 4.5),
        row("HTTP/2 over TLS", tls(HTTP2, HOST, "/"), 2_000, 31_400.0, 2.9),
        row("50 path rules with policies", plain(&targets.rules), 2_000, 13_920.0, 4.5),
        row("basic auth, cached", plain(&targets.basic), 2_000, 17_740.0, 4.5),
        row("JWT, cached", plain(&targets.jwt), 2_000, 12_620.0, 4.5),
        row("PHP by TCP", php(php::TCP_HOST), 1_000, 36_600.0, 15.2),
        row("PHP by a Unix socket", php(php::UNIX_HOST), 1_000, 37_400.0, 14.2),
        row("cache hit of 10 KB on a PHP route", php(php::CACHED_HOST), 1_000, 35_300.0, 6.5),
        row("cache hit of 10 KB over TLS", tls(HTTP1, CACHE_HOST, "/"), 1_000, 71_000.0, 2.3),
        row("gRPC call", post(GRPC_PREFIX, Body::Grpc)?, 1_000, 96_000.0, 0.9),
        row("POST of 1 KB by HTTP/2", post("/", JSON)?, 1_000, 50_000.0, 3.2),
        row("chunked page", tls(HTTP1, APPLICATION_HOST, CHUNKED_PATH), 400, 247_000.0, 9.5),
        row("upstream without keep-alive", tls(HTTP1, APPLICATION_HOST, CLOSING_PATH), 1_000, 25_800.0, 11.0),
    ])
}

async fn write_routes(node: &Node, upstreams: &Upstreams) -> Result<()> {
    let service::Service { plain, tls, .. } = upstreams.application;
    let grpc = json!({"to": format!("https://{tls}"), "tls": {"insecure": true}, "protocol": "h2"});
    for (key, route) in [
        (format!("{HOST}:https"), json!({"to": format!("http://{}", upstreams.small.address)})),
        (format!("{APPLICATION_HOST}:https"), json!({"to": format!("http://{plain}")})),
        (format!("{APPLICATION_HOST}:https{GRPC_PREFIX}"), grpc),
        (format!("{CACHE_HOST}:https"), upstreams.cacheable.route()),
    ] {
        until("the route is accepted", async || node.route(&key, &route.to_string()).await).await?;
    }
    upstreams.php.write_routes(node).await?;
    let (https, page) = (node.https_client().await?, Target::new(php::CACHED_HOST, php::PERMALINK));
    cache::fill("Roo", async || https.get(node.https, CACHE_HOST, "/").await).await?;
    cache::fill("Roo", async || page.send(node.http).await).await
}

/// A durable write of 100 bytes through the API. With one client, each is a log entry of its own.
fn store_write(context: &Context, node: &Node) -> Result<Vec<String>> {
    let value = context.path("value");
    std::fs::write(&value, [b'v'; 100])?;
    let authorization = node.api.token.as_ref().map(|token| format!("Bearer {token}"));
    let target = Target { authorization, ..Target::new("localhost", "/roo/v1/kv/bench") };
    let options = ["--h1", "-c1", "-H:method: PUT", &format!("--data={}", value.display())];
    Ok(arguments(&options, "http", node.api.address, &target))
}

fn arguments(options: &[&str], scheme: &str, address: SocketAddr, target: &Target) -> Vec<String> {
    let url = format!("{scheme}://{}:{}{}", target.host, address.port(), target.path);
    let options = options.iter().map(ToString::to_string).chain(target.header_arguments());
    options.chain([format!("--connect-to={address}"), url]).collect()
}
