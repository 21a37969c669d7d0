//! Runs nginx as a peer.

use std::path::Path;

use anyhow::Result;
use tokio::process::Command;

use crate::context::Context;
use crate::process::Process;
use crate::server::Server;

/// Starts `nginx` with one worker and `servers` in its configuration, everything it writes under `name`.
/// `user` applies only if root starts it; another user might not be able to read the files under `context`.
pub fn spawn(context: &Context, nginx: &Path, name: &str, connections: usize, servers: &str) -> Result<Server> {
    let dir = context.path(name);
    std::fs::create_dir(&dir)?;
    let config = format!(
        "daemon off;
         user root root;
         worker_processes 1;
         pid pid;
         error_log stderr warn;
         events {{ worker_connections {connections}; }}
         http {{
           access_log off;
           keepalive_requests 1000000000;
           client_body_temp_path body;
           proxy_temp_path proxy;
           fastcgi_temp_path fastcgi;
           scgi_temp_path scgi;
           uwsgi_temp_path uwsgi;
           {servers}
         }}"
    );
    std::fs::write(dir.join("nginx.conf"), config)?;
    let mut command = Command::new(nginx);
    command.arg("-e").arg("stderr").arg("-p").arg(&dir).arg("-c").arg("nginx.conf");
    Ok(Process::spawn(command, &context.path(&format!("{name}.log")))?.into())
}
