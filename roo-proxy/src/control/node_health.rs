//! What `/.roo/health` answers, and the probe that tells an isolated node from failing applications.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::net::TcpStream;

use super::Control;
use super::explain::renewed;
use crate::upstream::address::Address;
use crate::upstream::address_filter;

const PROBES_AT_ONCE: usize = 128;

impl Control {
    /// Sets whether [`HEALTH_PATH`](crate::HEALTH_PATH) answers 200 or 503. Other requests are served either way.
    pub fn set_healthy(&self, is_healthy: bool) {
        self.0.is_unhealthy.store(!is_healthy, Ordering::Relaxed);
    }

    /// Whether routes need upstreams, and none can be reached within `timeout`. It opens connections of its own, so the
    /// result does not depend on traffic. An upstream that refuses the connection has been reached.
    pub async fn reaches_no_upstream(&self, timeout: Duration) -> bool {
        let Some(addresses) = self.upstream_addresses() else { return false };
        let has_remote = addresses.iter().any(|address| !address.ip().is_loopback());
        let probes = stream::iter(addresses).map(|address| is_reachable(address, timeout, has_remote));
        !probes.buffer_unordered(PROBES_AT_ONCE).any(std::future::ready).await
    }

    /// `None` if no route needs an upstream, or the Unix socket of one exists.
    fn upstream_addresses(&self) -> Option<HashSet<SocketAddr>> {
        let (routes, mut addresses) = (self.0.routes.load(), None::<HashSet<_>>);
        for entry in routes.entries_and_standbys().filter(|entry| !entry.upstreams.list.is_empty()) {
            let group = renewed(&self.0, entry);
            if group.members.is_empty() && !self.is_scaled(entry) {
                addresses.get_or_insert_default();
            }
            for instance in group.members.iter().map(|member| &member.instance) {
                let address = match &instance.address {
                    Address::Ip(address) => *address,
                    Address::Unix(path) if Path::new(&**path).exists() => return None,
                    Address::Unix(_) => continue,
                };
                // The dashboard's route leads to this process.
                if !self.0.listeners.contains(&address)
                    && address_filter::ip(address, &instance.upstream.allowed_addresses, self.0.listeners.iter())
                        .is_ok()
                {
                    addresses.get_or_insert_default().insert(address);
                }
            }
        }
        addresses
    }
}

async fn is_reachable(address: SocketAddr, timeout: Duration, has_remote: bool) -> bool {
    // A refusal on loopback says nothing about the network to the other upstreams.
    let refusal_counts = !(has_remote && address.ip().is_loopback());
    let connected = tokio::time::timeout(timeout, TcpStream::connect(address)).await;
    connected.is_ok_and(|result| {
        result.err().is_none_or(|error| refusal_counts && error.kind() == ErrorKind::ConnectionRefused)
    })
}
