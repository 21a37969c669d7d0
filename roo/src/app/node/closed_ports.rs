//! The proxy's ports while the node must not serve, because its routes are outdated.
//!
//! A browser that is refused tries the next address of the host, which it does not after a 503. The sockets stay bound, since the
//! node may lack the right to bind them again, as with socket activation. It serves again by restarting with them.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use roo_proxy::Proxy;
use rustix::net::{Shutdown, bind, listen, shutdown};
use tokio::task::JoinHandle;

use crate::process::upgrade::{Name, Named};
use crate::task;

/// The kernel lowers it to its own limit.
const BACKLOG: i32 = 4_096;

pub(super) struct ClosedPorts {
    listeners: Vec<(Name, TcpListener, SocketAddr)>,
    http3: Vec<Named>,
    draining: JoinHandle<()>,
}

impl ClosedPorts {
    /// Refuses new connections at once, and gives open ones up to `drain` to finish. `sockets` are copies of all sockets of the node.
    pub(super) fn close(proxy: Proxy, sockets: Vec<Named>, drain: Duration) -> Self {
        let mut closed = Self { listeners: Vec::new(), http3: Vec::new(), draining: task::spawn(proxy.close(drain)) };
        for socket in sockets {
            match socket.name {
                Name::Proxy { is_routes: false, .. } | Name::Dispatch => {
                    if let Err(error) = closed.stop_listening(socket) {
                        tracing::warn!(%error, "cannot close a port of the proxy; its connections wait instead of being refused");
                    }
                }
                Name::Http3 => closed.http3.push(socket),
                // The ports of routes close with the proxy, and the node's other listeners stay open.
                _ => {}
            }
        }
        closed
    }

    fn stop_listening(&mut self, socket: Named) -> io::Result<()> {
        let listener = TcpListener::from(socket.listener);
        let address = listener.local_addr()?;
        // Workers may share a socket, which is then shut down already.
        let stopped = shutdown(&listener, Shutdown::Read).or_else(|error| match error {
            rustix::io::Errno::NOTCONN => Ok(()),
            error => Err(error),
        });
        self.listeners.push((socket.name, listener, address));
        Ok(stopped?)
    }

    /// Listens again, and returns the sockets for the next process.
    pub(super) fn reopen(&self) -> io::Result<Vec<Named>> {
        let mut sockets = Vec::new();
        for (name, listener, address) in &self.listeners {
            // The kernel has released a port that it had picked for port 0. Any other socket is still bound, and refuses this.
            let _ = bind(listener, address);
            listen(listener, BACKLOG)?;
            // The node has its own copy of that one.
            if *name != Name::Dispatch {
                sockets.push(Named { name: *name, listener: listener.try_clone()?.into() });
            }
        }
        for Named { name, listener } in &self.http3 {
            sockets.push(Named { name: *name, listener: listener.try_clone()? });
        }
        Ok(sockets)
    }

    /// Waits up to `limit` for the connections that were open when the ports closed.
    pub(super) async fn drained(self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.draining).await;
    }
}
