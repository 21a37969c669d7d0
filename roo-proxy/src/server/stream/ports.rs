//! Opens and closes the ports of TCP and UDP routes, and closes unused service ports.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roo_route::Transport;
use socket2::{SockRef, Socket};
use tokio::time::{Instant, interval_at};

use super::record;
use crate::worker::shared::{Shared, Stop};
use crate::worker::stream_ports::{OpenPort, Port, StreamPortView, StreamSocket};

/// The most ports that TCP and UDP routes open.
const ROUTE_PORTS_MAX: usize = 1024;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// A service port closes after this many minutes without a connection.
const IDLE_MINUTES_MAX: u32 = 10;

/// Closes all ports when it is dropped.
struct PortManager(Arc<Shared>);

/// Runs until the drain. In a stop, the TCP ports close before the UDP ports.
pub(crate) async fn run(shared: Arc<Shared>, stop: Stop) {
    let opener = PortManager(shared);
    let following = async {
        stop.opened.cancelled().await;
        let (ports, mut routes) = (&opener.0.stream_ports, opener.0.routes_changed.subscribe());
        let mut minutes = interval_at(Instant::now() + MINUTE, MINUTE);
        loop {
            opener.follow();
            ports.inherited.lock().clear();
            let has_failed = !ports.failed.load().is_empty();
            tokio::select! {
                _ = routes.changed() => {}
                () = tokio::time::sleep(RETRY_INTERVAL), if has_failed => {}
                _ = minutes.tick() => ports.change(|open| open.retain(|own| !has_expired(&own.port))),
            }
        }
    };
    stop.tcp_closed.run_until_cancelled(following).await;

    opener.0.stream_ports.change(|open| open.retain(|own| own.port.transport == Transport::Udp));
    stop.drain.cancelled().await;
}

/// Counts one more minute for a service port.
fn has_expired(port: &Port) -> bool {
    let Some(entry) = &port.service else { return false };
    if record::open_connections(entry) > 0 {
        port.idle_minutes.store(0, Ordering::Relaxed);
    }
    port.idle_minutes.fetch_add(1, Ordering::Relaxed) >= IDLE_MINUTES_MAX
}

impl PortManager {
    fn follow(&self) {
        let ports = &self.0.stream_ports;
        let wanted: BTreeSet<_> = self.0.routes.load().stream_ports(&ports.https).collect();

        let failed = ports.change(|open| {
            let key =
                |own: &OpenPort| own.port.service.is_none().then(|| (own.port.transport, own.port.address.port()));
            for own in open.extract_if(.., |own| key(own).is_some_and(|key| !wanted.contains(&key))) {
                let Port { transport, address, .. } = &*own.port;
                tracing::info!(%transport, %address, "closed a port that no route uses any more");
            }

            let mut present: BTreeSet<_> = open.iter().filter_map(key).collect();
            let mut failed = Vec::new();
            for &(transport, port) in &wanted {
                if present.contains(&(transport, port)) {
                    continue;
                }

                let addresses: Vec<_> = ports.ips.iter().map(|ip| SocketAddr::new(*ip, port)).collect();
                match self.bind(transport, &addresses, present.len()) {
                    Ok(bound) => {
                        tracing::info!(%transport, ?addresses, "listening on a port that a route uses");
                        open.extend(bound.into_iter().filter_map(|sockets| OpenPort::new(transport, sockets, None)));
                        present.insert((transport, port));
                    }
                    Err(error) => {
                        let view = |address| StreamPortView { transport, address, error: Some(error.to_string()) };
                        failed.extend(addresses.first().copied().map(view));
                    }
                }
            }
            failed
        });

        let before = ports.failed.swap(Arc::new(failed.clone()));
        for StreamPortView { transport, address, error } in failed.iter().filter(|fault| !before.contains(fault)) {
            let reason = error.as_deref();
            tracing::warn!(%transport, %address, reason, "cannot listen on a port that a route uses; retrying");
        }
    }

    /// The sockets of each address: inherited ones, or new ones.
    fn bind(&self, transport: Transport, addresses: &[SocketAddr], open: usize) -> io::Result<Vec<Vec<Socket>>> {
        if !self.0.config.opens_ports {
            return Err(io::Error::other("routes may not open ports on this node; see --route-ports"));
        }
        if transport == Transport::Udp && addresses.iter().any(|address| self.0.http3.ports.contains(&address.port())) {
            return Err(io::Error::other("HTTP/3 uses this UDP port; give the route another port or remove --http3"));
        }
        if open >= ROUTE_PORTS_MAX {
            return Err(io::Error::other(format!("TCP and UDP routes have opened {ROUTE_PORTS_MAX} ports already")));
        }
        let ports = &self.0.stream_ports;
        let take = |address: &SocketAddr| {
            let is_meant = |own: &mut StreamSocket| {
                let local = SockRef::from(&own.socket).local_addr().ok().and_then(|local| local.as_socket());
                own.transport == transport && local == Some(*address)
            };
            ports.inherited.lock().extract_if(.., is_meant).map(|own| Socket::from(own.socket)).collect::<Vec<_>>()
        };
        let inherited: Vec<_> = addresses.iter().map(take).filter(|sockets| !sockets.is_empty()).collect();
        if inherited.is_empty() { OpenPort::bind(transport, addresses, ports.workers) } else { Ok(inherited) }
    }
}

impl Drop for PortManager {
    fn drop(&mut self) {
        self.0.stream_ports.change(Vec::clear);
    }
}
