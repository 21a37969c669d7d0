//! A worker's copy of the TCP addresses on which Roo listens, on this node and the others.
//!
//! The address filter needs them for each new upstream connection, and they rarely change.

use std::cell::{Cell, Ref, RefCell};
use std::net::SocketAddr;

use roo_route::Transport;

use super::shared::Shared;

#[derive(Default)]
pub(crate) struct OwnListeners {
    addresses: RefCell<Vec<SocketAddr>>,
    /// The versions of the snapshots that `addresses` was copied from.
    versions: Cell<Option<[u64; 3]>>,
}

impl OwnListeners {
    /// The addresses as they are now.
    pub(crate) fn current(&self, shared: &Shared) -> Ref<'_, Vec<SocketAddr>> {
        let versions =
            [shared.ports.version(), shared.stream_ports.addresses.version(), shared.cluster_listeners.version()];
        if self.versions.replace(Some(versions)) != Some(versions) {
            self.addresses.replace(collect(shared));
        }
        self.addresses.borrow()
    }
}

#[cold]
fn collect(shared: &Shared) -> Vec<SocketAddr> {
    let streams = shared.stream_ports.addresses.load();
    let tcp_streams = streams.iter().filter(|(transport, _)| *transport == Transport::Tcp);

    let mut addresses = shared.listeners.clone();
    addresses.extend(&shared.ports.load().open);
    addresses.extend(tcp_streams.map(|(_, address)| address));
    addresses.extend(shared.cluster_listeners.load().iter());
    addresses
}
