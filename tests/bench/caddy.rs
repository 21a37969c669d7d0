//! Caddy, one of the peers.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::certificate::Certificate;
use crate::peers::Peer;
use crate::proxy::{Front, HOST};
use crate::support::context::Context;
use crate::support::process::Process;
use crate::{ports, program};

/// Caddy on one thread in front of `service`.
pub fn start(context: &Context, service: SocketAddr, certificate: &Certificate, http3: bool) -> Result<Front> {
    start_with(context, service, certificate, http3, Vec::new())
}

/// As [`start`], with `routes` before the one to the service.
pub fn start_with(
    context: &Context,
    service: SocketAddr,
    certificate: &Certificate,
    http3: bool,
    mut routes: Vec<Value>,
) -> Result<Front> {
    let [http, https] = ports::free()?;
    routes.push(json!({
        "match": [{ "host": [HOST] }],
        "handle": [{
            "handler": "reverse_proxy",
            "upstreams": [{ "dial": service.to_string() }],
            "headers": { "request": { "set": { "X-Real-IP": ["{http.request.remote.host}"] } } },
            "transport": { "protocol": "http", "keep_alive": { "max_idle_conns_per_host": 64 } },
        }],
    }));
    let manual = json!({ "disable": true });
    let protocols: &[&str] = if http3 { &["h1", "h2", "h3"] } else { &["h1", "h2"] };
    let config = json!({
        "admin": { "disabled": true },
        "logging": { "logs": { "default": { "level": "ERROR" } } },
        "apps": {
            "http": { "servers": {
                "plain": { "listen": [http.to_string()], "routes": routes, "automatic_https": manual },
                "secure": {
                    "listen": [https.to_string()],
                    "routes": routes,
                    "automatic_https": manual,
                    "tls_connection_policies": [{}],
                    "protocols": protocols,
                },
            } },
            "tls": { "certificates": { "load_files": [{ "certificate": certificate.certificate, "key": certificate.key }] } },
        },
    });
    let file = context.path("caddy.json");
    std::fs::write(&file, config.to_string())?;
    let mut command = command(context, &file);
    command.env("GOMAXPROCS", "1");
    let server = Process::spawn(command, &context.path("caddy.log"))?.into();
    Ok(Front { name: "Caddy", version: version(), server, http, https, roots: certificate.pem.clone() })
}

/// Runs the configuration in `file`, with all data under `context`.
pub fn command(context: &Context, file: &Path) -> Command {
    let mut command = Command::new(Peer::Caddy.path());
    command.arg("run").arg("--config").arg(file).env("HOME", context.dir()).env("XDG_DATA_HOME", context.dir());
    command
}

pub fn version() -> String {
    program::version(&Peer::Caddy.path(), "version")
}
