//! A node that can be restarted or upgraded in place into another release.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use http::Method;

use crate::support::api::{request, send};
use crate::support::cli::roo;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::ports::free_port_at;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// A node whose program is a link, so that it can run either release. Its addresses stay the same.
pub(super) struct Host {
    pub(super) start: Start,
    link: PathBuf,
    pub(super) http: SocketAddr,
    pub(super) node: Node,
    /// The process group of the node and of every process that took over from it, while they run.
    pub(super) group: Option<u32>,
}

impl Host {
    pub(super) async fn new(
        context: &Context,
        name: &str,
        raft: SocketAddr,
        peers: &str,
        program: &Path,
    ) -> Result<Self> {
        let link = context.path(&format!("{name}-roo"));
        std::os::unix::fs::symlink(program, &link)?;
        // Runs the link in place of the binary under test, which is the first argument.
        let under = ["setsid", "bash", "-c", r#"exec "$0" "${@:2}""#, &link.to_string_lossy()].map(str::to_owned);
        let http = SocketAddr::new(raft.ip(), free_port_at(&[raft.ip()])?);
        let start = Start::new(context, name).raft(raft).http(http.port()).under(under).secret()?;
        let start = start.args(["--peers", peers, "--start-delay", "200ms"]);
        let node = start.spawn().await?;
        Ok(Self { start, link, http, group: node.process.id(), node })
    }

    fn install(&self, program: &Path) -> Result<()> {
        std::fs::remove_file(&self.link)?;
        Ok(std::os::unix::fs::symlink(program, &self.link)?)
    }

    fn signal_group(&mut self) {
        if let Some(group) = self.group.take() {
            let mut kill = std::process::Command::new("kill");
            let _ = kill.args(["-KILL", "--", &format!("-{group}")]).stderr(Stdio::null()).status();
        }
    }

    pub(super) async fn kill(&mut self) -> Result<()> {
        self.signal_group();
        self.node.process.wait().await?;
        until("its ports are free", async || Ok(std::net::TcpListener::bind(self.node.raft).map(drop)?)).await
    }

    /// Starts `program` on a host that was killed, without waiting for it to be ready.
    pub(super) async fn spawn(&mut self, program: &Path) -> Result<()> {
        self.install(program)?;
        self.node = self.start.spawn().await?;
        self.group = self.node.process.id();
        Ok(())
    }

    pub(super) async fn restart(&mut self, program: &Path) -> Result<()> {
        self.kill().await?;
        self.spawn(program).await?;
        self.node.ready().await
    }

    /// What `program` says when it refuses this host's data directory.
    pub(super) async fn refusal(&mut self, program: &Path) -> Result<String> {
        self.kill().await?;
        self.install(program)?;
        self.start.refused().await
    }

    /// Installs `program`, runs `roo upgrade`, and waits until another process is ready.
    pub(super) async fn upgrade_in_place(&self, program: &Path) -> Result<()> {
        let before = self.node.api.status().await?["process"].clone();
        self.install(program)?;
        roo(Some(&self.node), &["upgrade"]).await?;
        until("another process serves", async || {
            ensure!(self.node.api.status().await?["process"] != before);
            Ok(())
        })
        .await?;
        self.node.ready().await
    }

    pub(super) async fn answers(&self, path: &str, status: u16) -> Result<()> {
        until("the node answers", async || {
            let answer = send(self.http, request(Method::GET, "shop.test", path, "")).await?;
            ensure!(answer.status == status, "{path}: {}", answer.status);
            Ok(())
        })
        .await
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.signal_group();
    }
}
