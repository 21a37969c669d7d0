//! `roo systemd reload`: gives a node the environment for its next process.
//!
//! The node cannot read `/etc/default/roo`, but systemd reads that file again for each command of the unit. The command sends
//! its environment to an abstract Unix socket that is named after the node's process, and waits for the outcome.
//!
//! The API would not do. An environment can run any program, which no token may. And the new settings may have another secret
//! or API address than the running node.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, SocketAddr};

use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, geteuid, getpid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

use super::{MAIN_PID, main_process};
use crate::error::Failure;
use crate::task;

const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

pub(crate) type Environment = BTreeMap<OsString, OsString>;

/// The ID of the process that has taken over, or why the settings were not applied.
type Outcome = Result<u32, String>;

/// A command that waits for the outcome of its reload.
pub(crate) struct Reload {
    pub(crate) environment: Environment,
    command: UnixStream,
}

impl Reload {
    pub(crate) async fn finish(mut self, outcome: Outcome) {
        let message = postcard::to_vec(&outcome).unwrap_or_default();
        // systemd may have ended the command.
        let _ = self.command.write_all(&message).await;
    }
}

/// The command's side.
pub(crate) fn run() -> Result<(), Failure> {
    let Some(node) = main_process() else {
        return Err(Failure::Usage(format!("{MAIN_PID} is not set; run `systemctl reload roo` instead")));
    };

    let outcome = request(node).map_err(|error| {
        Failure::Failed(format!("cannot ask process {} to reload: {error}; restart Roo", node.as_raw_nonzero()))
    })?;
    let next = outcome.map_err(|reason| Failure::Failed(format!("the settings were not applied: {reason}")))?;
    println!("process {next} serves with the new settings, process {} is draining", node.as_raw_nonzero());
    Ok(())
}

fn request(node: Pid) -> io::Result<Outcome> {
    let mut stream = net::UnixStream::connect_addr(&address(node)?)?;
    // Any user can bind an abstract name, and the environment may have secrets.
    if socket_peercred(&stream)?.pid != node {
        return Err(io::Error::other("another process has its socket"));
    }

    let environment: Environment = std::env::vars_os().collect();
    stream.write_all(&postcard::to_vec(&environment).map_err(io::Error::other)?)?;
    stream.shutdown(Shutdown::Write)?;

    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    postcard::from_bytes(&response).map_err(|_| io::Error::other("it has closed the connection"))
}

/// The node's side. Call it before systemd learns of this process. A node also runs without the socket.
pub(crate) fn listen() -> mpsc::Receiver<Reload> {
    let (sender, reloads) = mpsc::channel(1);
    // PID 1 cannot hand over, and containers on the host's network would compete for its name.
    if std::process::id() == 1 {
        return reloads;
    }

    match bind() {
        Ok(listener) => drop(task::spawn(accept(listener, sender))),
        Err(error) => tracing::warn!(%error, "cannot listen for `systemctl reload`"),
    }
    reloads
}

fn bind() -> io::Result<UnixListener> {
    let listener = net::UnixListener::bind_addr(&address(getpid())?)?;
    listener.set_nonblocking(true)?;
    UnixListener::from_std(listener)
}

async fn accept(listener: UnixListener, reloads: mpsc::Sender<Reload>) {
    while !reloads.is_closed() {
        let Ok((command, _)) = listener.accept().await else {
            // The process has run out of descriptors.
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            continue;
        };

        // The node's own user and root can run any program as that user anyway.
        if command.peer_cred().is_ok_and(|peer| peer.uid() == 0 || peer.uid() == geteuid().as_raw()) {
            task::spawn(receive(command, reloads.clone()));
        }
    }
}

async fn receive(mut command: UnixStream, reloads: mpsc::Sender<Reload>) -> Option<()> {
    let mut message = Vec::new();
    command.read_to_end(&mut message).await.ok()?;
    let mut environment: Environment = postcard::from_bytes(&message).ok()?;

    // These two differ between systemd's commands and its main process.
    environment.retain(|name, _| name != MAIN_PID);
    environment.extend(std::env::var_os(NOTIFY_SOCKET).map(|socket| (OsString::from(NOTIFY_SOCKET), socket)));

    reloads.send(Reload { environment, command }).await.ok()
}

fn address(node: Pid) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("roo/reload/{}", node.as_raw_nonzero()))
}
