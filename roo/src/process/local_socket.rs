//! The socket on which a node tells the CLI on its machine how to call it.
//!
//! It is an abstract Unix socket, which needs no writable disk and leaves no file. Its name is derived from the data directory,
//! so each of several nodes on a machine has its own. Any user can connect to such a socket or bind its name, so both sides check
//! the other's user.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net;
use std::path::Path;
use std::time::Duration;

use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};

/// What a running node tells root and its own user.
#[derive(Serialize, Deserialize)]
pub(crate) struct LocalNode {
    /// The address that the API listens on.
    pub(crate) api: SocketAddr,
    pub(crate) has_tls: bool,
    /// The root token.
    pub(crate) token: String,
    /// The secret in use, which after a rotation is not the configured one.
    pub(crate) secret: String,
}

/// Tells nothing, because it holds secrets.
impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalNode").finish_non_exhaustive()
    }
}

impl LocalNode {
    /// Asks the node that runs on `data_dir`. `None` if there is none, if it refuses this user, or after `timeout`. Blocks, but
    /// needs a runtime's context.
    pub(crate) fn ask(data_dir: &Path, timeout: Duration) -> Option<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None).ok()?;
        // This one limits `connect`, which waits while the queue of a frozen node is full.
        socket.set_write_timeout(Some(timeout)).ok()?;
        socket.set_read_timeout(Some(timeout)).ok()?;
        socket.connect(&SockAddr::unix(format!("\0{}", name(data_dir).ok()?)).ok()?).ok()?;

        // Only Tokio's call accepts a peer in another PID namespace, and it takes only sockets that do not block.
        socket.set_nonblocking(true).ok()?;
        let stream = UnixStream::from_std(OwnedFd::from(socket).into()).ok()?;
        let user = stream.peer_cred().ok()?.uid();
        if !is_privileged(user) && user != data_dir.metadata().ok()?.uid() {
            return None;
        }

        let stream = stream.into_std().ok()?;
        stream.set_nonblocking(false).ok()?;
        serde_json::from_str(&io::read_to_string(stream).ok()?).ok()
    }

    /// The address at which a program on this machine reaches the API.
    pub(crate) fn address(&self) -> SocketAddr {
        if self.api.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, self.api.port()).into() } else { self.api }
    }

    /// Whether `address`, as `host:port`, certainly names this node's API.
    pub(crate) fn is_at(&self, address: &str) -> bool {
        let address = address.strip_prefix("localhost:").map_or(address.to_owned(), |port| format!("127.0.0.1:{port}"));
        address.parse().is_ok_and(|address: SocketAddr| address == self.address() || address == self.api)
    }
}

/// Whether `user` is root or this process's own user. Both can read its memory anyway.
pub(super) fn is_privileged(user: u32) -> bool {
    user == 0 || user == geteuid().as_raw()
}

/// Binds the abstract socket `name`.
pub(super) fn bind_name(name: &str) -> io::Result<OwnedFd> {
    let listener = net::UnixListener::bind_addr(&net::SocketAddr::from_abstract_name(name)?)?;
    listener.set_nonblocking(true)?;
    Ok(listener.into())
}

/// Binds the socket of the node that runs on `data_dir`.
pub(crate) fn bind(data_dir: &Path) -> io::Result<OwnedFd> {
    bind_name(&name(data_dir)?)
}

/// Registers a copy of a listening socket with the runtime.
pub(crate) fn listener(socket: &OwnedFd) -> io::Result<UnixListener> {
    UnixListener::from_std(socket.try_clone()?.into())
}

/// The next client of `listener` that is root or this process's own user.
pub(super) async fn accept_privileged(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((client, _)) if client.peer_cred().is_ok_and(|peer| is_privileged(peer.uid())) => return client,
            Ok(_) => {}
            // The process has run out of descriptors.
            Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
        }
    }
}

/// Sends each client the result of `describe`, until the future is dropped.
pub(crate) async fn serve(listener: UnixListener, describe: impl Fn() -> LocalNode) {
    loop {
        let mut client = accept_privileged(&listener).await;
        let response = serde_json::to_vec(&describe()).unwrap_or_default();
        // The client may be gone.
        crate::task::spawn(async move { client.write_all(&response).await });
    }
}

/// Two paths can name one directory, and one path can name different directories in two containers.
fn name(data_dir: &Path) -> io::Result<String> {
    let directory = data_dir.metadata()?;
    Ok(format!("roo/node/{}/{}", directory.dev(), directory.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_address_names_the_node() {
        for (api, address, expected) in [
            ("0.0.0.0:6299", "127.0.0.1:6299", true),
            ("[::]:6299", "localhost:6299", true),
            ("10.9.0.1:6299", "10.9.0.1:6299", true),
            ("10.9.0.1:6299", "127.0.0.1:6299", false),
            ("0.0.0.0:6299", "127.0.0.1:7000", false),
            ("0.0.0.0:6299", "10.9.0.2:6299", false),
            ("0.0.0.0:6299", "roo.example:6299", false),
        ] {
            let api = api.parse().expect("an address");
            let node = LocalNode { api, has_tls: false, token: String::new(), secret: String::new() };
            assert_eq!(node.is_at(address), expected, "{api} at {address}");
        }
    }
}
