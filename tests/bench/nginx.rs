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
        Ok(Self { address, server: spawn(context, "service", &config)? })
    }
}

/// nginx as a proxy in front of `service`.
pub fn start(context: &Context, service: SocketAddr, certificate: &Certificate, logs: Logs) -> Result<Front> {
    let log = match logs {
        Logs::Off => String::new(),
        Logs::On => format!("access_log {} combined buffer=64k flush=1s;", log_file(context, "nginx").display()),
    };
    start_with(context, service, certificate, &log)
}

/// As [`start`], with more `directives` in its `server` block.
pub fn start_with(
    context: &Context,
    service: SocketAddr,
    certificate: &Certificate,
    directives: &str,
) -> Result<Front> {
    start_with_upstreams(context, &upstream(service), certificate, directives)
}

/// As [`start_with`]. `upstreams` must include the block of [`upstream`].
pub fn start_with_upstreams(
    context: &Context,
    upstreams: &str,
    certificate: &Certificate,
    directives: &str,
) -> Result<Front> {
    let [http, https] = ports::free()?;
    let version = version();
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
    let server = spawn(context, "nginx", &config)?;
    Ok(Front { name: "nginx", version, server, http, https, roots: certificate.pem.clone() })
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

pub fn upstream(service: SocketAddr) -> String {
    format!("upstream service {{ server {service}; keepalive 64; keepalive_requests 1000000000; }}")
}

pub fn version() -> String {
    program::version(&Peer::Nginx.path(), "-v")
}

/// As [`support::nginx::spawn`], with the selected copy and 4,096 connections.
pub fn spawn(context: &Context, name: &str, servers: &str) -> Result<Server> {
    support::nginx::spawn(context, &Peer::Nginx.path(), name, 4096, servers)
}
