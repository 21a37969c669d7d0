//! HAProxy, one of the peers.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::process::Command;

use crate::certificate::Certificate;
use crate::peers::Peer;
use crate::proxy::{Front, Logs, log_file};
use crate::support::context::Context;
use crate::support::process::Process;
use crate::{ports, program};

/// The size of HAProxy's buffers, which is a setting of the whole process. Larger buffers make large bodies cheaper and small
/// ones more expensive, so a part with both kinds of body starts HAProxy twice.
#[derive(Clone, Copy)]
pub enum Buffers {
    Default,
    Large,
}

impl Buffers {
    pub const ALL: [Self; 2] = [Self::Default, Self::Large];

    /// The heading of the column.
    fn name(self) -> &'static str {
        match self {
            Self::Default => Peer::Haproxy.name(),
            Self::Large => "HAProxy-64k",
        }
    }

    fn settings(self) -> &'static str {
        match self {
            Self::Default => "",
            Self::Large => "  tune.bufsize 65536\n  tune.h2.initial-window-size 1048576",
        }
    }
}

/// HAProxy in front of `service`, with more `lines` at the end of its frontend.
pub fn start(
    buffers: Buffers,
    context: &Context,
    service: SocketAddr,
    certificate: &Certificate,
    logs: Logs,
    lines: &str,
) -> Result<Front> {
    let name = buffers.name();
    let settings = buffers.settings();
    let [http, https] = ports::free()?;
    let (target, log, output) = match logs {
        Logs::Off => ("", "", context.path(&format!("{name}.log"))),
        // It writes to no file by itself.
        Logs::On => ("  log stdout format raw local0", "  log global\n  option httplog", log_file(context, name)),
    };
    let config = format!(
        "global
  maxconn 4096
  nbthread 1
  tune.pipesize 1048576
{settings}
  ssl-default-bind-options ssl-min-ver TLSv1.2
{target}
defaults
  mode http
{log}
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  http-reuse always
frontend clients
  bind {http}
  bind {https} ssl crt {certificate} alpn h2,http/1.1
  option forwardfor
  http-request set-header X-Real-IP %[src]
  http-request set-header X-Forwarded-Proto https if {{ ssl_fc }}
  http-request set-header X-Forwarded-Proto http if !{{ ssl_fc }}
  default_backend service
{lines}
backend service
  server one {service}
",
        certificate = certificate.both.display(),
    );
    let file = context.path(&format!("{name}.cfg"));
    std::fs::write(&file, config)?;
    let mut command = Command::new(Peer::Haproxy.path());
    command.arg("-db").arg("-f").arg(&file);
    let server = Process::spawn(command, &output)?.into();
    let version = program::version(&Peer::Haproxy.path(), "-v");
    Ok(Front { name, version, server, http, https, roots: certificate.pem.clone() })
}
