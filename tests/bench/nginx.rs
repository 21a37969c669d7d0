//! nginx: one of the peers, and the service behind all of them.

use std::net::SocketAddr;

use anyhow::Result;

use crate::certificate::Certificate;
use crate::peers::Peer;
use crate::proxy::{BODY, Front, LARGE_BYTES, LARGE_PATH, Logs, log_file};
use crate::server::Server;
use crate::support::context::Context;
use crate::{peers, ports, program, support};

/// The service: answers every request with [`BODY`].
pub struct Service {
    pub address: SocketAddr,
    pub server: Server,
}

impl Service {
    pub fn start(context: &Context) -> Result<Self> {
        Self::with_locations(context, "")
    }

    pub fn with_locations(context: &Context, locations: &str) -> Result<Self> {
        let [address] = ports::free()?;
        let large = context.path("large");
        std::fs::create_dir(&large)?;
        std::fs::write(large.join(LARGE_PATH.trim_start_matches('/')), vec![b'x'; LARGE_BYTES])?;
        let config = format!(
            "server {{
               listen {address};
               location / {{ return 200 '{BODY}'; }}
               location {LARGE_PATH} {{ root {}; }}
               {locations}
             }}",
            large.display()
        );
        Ok(Self { address, server: spawn_as(Peer::Nginx, context, "service", &config)? })
    }
}

/// A `build` of nginx as a proxy in front of `service`.
pub fn start(
    build: Peer,
    context: &Context,
    service: SocketAddr,
    certificate: &Certificate,
    logs: Logs,
) -> Result<Front> {
    let log = match logs {
        Logs::Off => String::new(),
        Logs::On => format!("access_log {} combined buffer=64k flush=1s;", log_file(context, build.name()).display()),
    };
    let directives = format!("{log} location {LARGE_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}");
    start_with(build, context, service, certificate, &directives)
}

/// As [`start`], with more `directives` in its `server` block.
pub fn start_with(
    build: Peer,
    context: &Context,
    service: SocketAddr,
    certificate: &Certificate,
    directives: &str,
) -> Result<Front> {
    start_with_upstreams(build, context, &upstream(service), certificate, directives)
}

/// As [`start_with`]. `upstreams` must include the block of [`upstream`].
pub fn start_with_upstreams(
    build: Peer,
    context: &Context,
    upstreams: &str,
    certificate: &Certificate,
    directives: &str,
) -> Result<Front> {
    let [http, https] = ports::free()?;
    let version = program::version(&build.path(), "-v");
    // Since 1.25.1 it is a directive.
    let http2 = if peers::numbers(&version) < vec![1, 25, 1] { " http2" } else { "; http2 on" };
    let config = format!(
        "{upstreams}
         server {{
           listen {http};
           listen {https} ssl{http2};
           ssl_certificate {certificate};
           ssl_certificate_key {key};
           ssl_protocols TLSv1.2 TLSv1.3;
           {directives}
           location / {{ {PROXY_PASS} }}
         }}",
        certificate = certificate.certificate.display(),
        key = certificate.key.display(),
    );
    let server = spawn(build, context, &config)?;
    Ok(Front { name: build.name(), version, server, http, https, roots: certificate.pem.clone() })
}

/// The body of a `location` that forwards to [`upstream`].
pub const PROXY_PASS: &str = "
    proxy_pass http://service;
    proxy_http_version 1.1;
    proxy_set_header Connection '';
    proxy_set_header Host $host;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
    proxy_set_header X-Forwarded-Proto $scheme;";

/// For a `location` with bodies of 60 KB or more. With buffers of 256 KB for responses, nginx takes no less CPU time.
pub const LARGE_BUFFERS: &str = "
    proxy_buffer_size 64k;
    proxy_buffers 8 64k;
    proxy_max_temp_file_size 0;
    client_body_buffer_size 256k;
    proxy_request_buffering off;";

pub fn upstream(service: SocketAddr) -> String {
    format!("upstream service {{ server {service}; keepalive 64; keepalive_requests 1000000000; }}")
}

/// Starts a `build` of nginx with these `servers` in its configuration.
pub fn spawn(build: Peer, context: &Context, servers: &str) -> Result<Server> {
    spawn_as(build, context, build.name(), servers)
}

/// As [`support::nginx::spawn`], with 4,096 connections.
fn spawn_as(build: Peer, context: &Context, name: &str, servers: &str) -> Result<Server> {
    support::nginx::spawn(context, &build.path(), name, 4096, servers)
}
