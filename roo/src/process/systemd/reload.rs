//! `roo systemd reload`: gives a node the environment for its next process.
//!
//! The node cannot read `/etc/default/roo`, but systemd reads that file again for each command of the unit. The command sends
//! its environment to an abstract Unix socket that is named after the node's first process, and waits for the outcome. Each
//! successor inherits that socket.
//!
//! The API would not do. An environment can run any program, which no token may. And the new settings may have another secret
//! or API address than the running node.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use parking_lot::Mutex;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, getpid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::{MAIN_PID, main_process};
use crate::error::Failure;
use crate::process::{local_socket, supervisor};

const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";
/// How long a command may take to send its environment.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(15);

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
    println!("process {next} serves with the new settings");
    Ok(())
}

fn request(node: Pid) -> io::Result<Outcome> {
    let mut stream = net::UnixStream::connect_addr(&SocketAddr::from_abstract_name(name(node))?)?;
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

/// The node's side.
pub(crate) struct Listener {
    /// The socket that is named after the first process.
    pub(crate) first: Option<OwnedFd>,
    /// The lock only makes this type `Sync`.
    requests: Mutex<BoxStream<'static, Reload>>,
}

impl Listener {
    /// Call it before systemd learns of this process. A node also runs without the sockets.
    pub(crate) fn open(inherited: Option<OwnedFd>) -> Self {
        let first = inherited.or_else(|| if supervisor::is_supervised() { None } else { bind() });
        // A script may name the process that `roo status` shows.
        let own = supervisor::is_supervised().then(bind).flatten();

        let listeners = first.iter().chain(&own).filter_map(|socket| local_socket::listener(socket).ok());
        let requests = stream::select_all(listeners.map(requests_of)).boxed();
        Self { first, requests: Mutex::new(requests) }
    }

    /// Accepts a command only while it is polled, so one that arrives during a handover waits for the next process. Nothing is
    /// lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> Option<Reload> {
        self.requests.get_mut().next().await
    }
}

fn bind() -> Option<OwnedFd> {
    // systemd runs no command in a container, and containers on the host's network would compete for the names.
    if supervisor::first_process() == 1 {
        return None;
    }
    let bound = local_socket::bind_name(&name(getpid()));
    bound.inspect_err(|error| tracing::warn!(%error, "cannot listen for `systemctl reload`")).ok()
}

fn requests_of(listener: UnixListener) -> BoxStream<'static, Reload> {
    let requests = stream::unfold(listener, |listener| async move {
        // The node's own user and root can run any program as that user anyway.
        let command = local_socket::accept_privileged(&listener).await;
        let reload = tokio::time::timeout(RECEIVE_TIMEOUT, receive(command)).await.ok().flatten();
        Some((reload, listener))
    });
    requests.filter_map(std::future::ready).boxed()
}

async fn receive(mut command: UnixStream) -> Option<Reload> {
    let mut message = Vec::new();
    command.read_to_end(&mut message).await.ok()?;
    let mut environment: Environment = postcard::from_bytes(&message).ok()?;

    // These two differ between systemd's commands and its main process.
    environment.retain(|name, _| name != MAIN_PID);
    environment.extend(std::env::var_os(NOTIFY_SOCKET).map(|socket| (OsString::from(NOTIFY_SOCKET), socket)));

    Some(Reload { environment, command })
}

fn name(node: Pid) -> String {
    format!("roo/reload/{}", node.as_raw_nonzero())
}
