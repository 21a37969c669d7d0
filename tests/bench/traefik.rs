//! Traefik, one of the peers.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::certificate::Certificate;
use crate::peers::Peer;
use crate::proxy::{Front, HOST};
use crate::server::Server;
use crate::support::context::Context;
use crate::support::process::Process;
use crate::{ports, program};

/// Traefik in front of `service`.
pub fn start(context: &Context, service: SocketAddr, certificate: &Certificate, http3: bool) -> Result<Front> {
    let [http, https] = ports::free()?;
    let rule = format!("Host(`{HOST}`)");
    let config = json!({
        "http": {
            "routers": {
                "plain": { "rule": rule, "service": "service", "entryPoints": ["web"] },
                "secure": { "rule": rule, "service": "service", "entryPoints": ["websecure"], "tls": {} },
            },
            "services": services(service),
        },
        "tls": { "certificates": [{ "certFile": certificate.certificate, "keyFile": certificate.key }] },
    });
    let mut flags =
        vec![format!("--entryPoints.web.address={http}"), format!("--entryPoints.websecure.address={https}")];
    flags.extend(http3.then(|| "--entryPoints.websecure.http3=true".to_owned()));
    let server = spawn(context, &config, &flags)?;
    Ok(Front { name: "Traefik", version: version(), server, http, https, roots: certificate.pem.clone() })
}

/// The definition of the service called `service`.
pub fn services(service: SocketAddr) -> Value {
    json!({ "service": { "loadBalancer": { "servers": [{ "url": format!("http://{service}") }] } } })
}

pub fn version() -> String {
    program::version(&Peer::Traefik.path(), "version")
}

/// Starts it on one thread, with a dynamic configuration and the `flags` of its entry points.
pub fn spawn(context: &Context, config: &Value, flags: &[String]) -> Result<Server> {
    // JSON is valid YAML.
    let file = context.path("routes.yml");
    std::fs::write(&file, config.to_string())?;
    let mut command = Command::new(Peer::Traefik.path());
    command.current_dir(context.dir()).env("GOMAXPROCS", "1");
    command.args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"]).args(flags);
    command.arg(format!("--providers.file.filename={}", file.display())).arg("--providers.file.watch=false");
    Ok(Process::spawn(command, &context.path("traefik.log"))?.into())
}
