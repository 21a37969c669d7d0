//! Tells the proxy's address filter where the other members have their API and Raft ports. A route to another node's API
//! would give the public the rights of a private address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use roo_kv::{NodeId, Status, Store};
use roo_proxy::Control;
use serde::{Deserialize, Serialize};

use crate::context::Context;

/// The request and the response are the sender's [`Listeners`] in postcard.
const TOPIC: &str = "listeners/1";
const TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Interfaces and DNS names can change.
const REFRESH_PAUSE: Duration = Duration::from_secs(300);

/// The listeners of one node that no route may reach.
#[derive(Serialize, Deserialize)]
struct Listeners {
    bound: Vec<SocketAddr>,
    /// The addresses of its machine, for listeners on all of them.
    interfaces: Vec<IpAddr>,
}

#[derive(Default)]
struct Member {
    /// Its advertised address, resolved.
    raft: Vec<SocketAddr>,
    /// `None` until it has answered.
    listeners: Option<Listeners>,
}

impl Member {
    /// Where this node reaches the member's listeners. Until they are known, its API is assumed on `api_port`.
    fn addresses(&self, own_interfaces: &[IpAddr], api_port: u16) -> Vec<SocketAddr> {
        let advertised = || self.raft.iter().map(SocketAddr::ip);
        let mut addresses = self.raft.clone();
        let Some(Listeners { bound, interfaces }) = &self.listeners else {
            addresses.extend(advertised().map(|ip| SocketAddr::new(ip, api_port)));
            return addresses;
        };
        let is_on_this_machine = advertised().any(|ip| ip.is_loopback() || own_interfaces.contains(&ip));
        for listener in bound {
            if listener.ip().is_unspecified() && !is_on_this_machine {
                let ips = advertised().chain(interfaces.iter().copied().filter(|ip| !ip.is_loopback()));
                addresses.extend(ips.map(|ip| SocketAddr::new(ip, listener.port())));
            } else if is_on_this_machine || !listener.ip().is_loopback() {
                addresses.push(*listener);
            }
        }
        addresses
    }
}

struct Filter {
    control: Control,
    own: Vec<SocketAddr>,
    api_port: u16,
    members: Mutex<BTreeMap<NodeId, Member>>,
}

/// `own` are this node's listeners, its API among them.
pub(super) fn start(context: &mut Context<'_>, own: Vec<SocketAddr>, api_port: u16) {
    let filter = Arc::new(Filter { control: context.control.clone(), own, api_port, members: Mutex::default() });
    let served = Arc::clone(&filter);
    context.store.serve_calls(TOPIC, move |from, message| {
        std::future::ready(served.receive(from, &message).map(|()| served.message()))
    });
    let store = context.store.clone();
    context.spawn(async move { filter.follow(&store).await });
}

impl Filter {
    async fn follow(&self, store: &Store) {
        let (mut status, mut answered) = (store.status_changes(), BTreeSet::new());
        loop {
            let members = others(&status.borrow());
            self.update(|known| known.retain(|id, _| members.iter().any(|(member, _)| member == id)));
            let mut asked = Vec::new();
            for member in members.difference(&answered) {
                asked.push(self.exchange(store, member.clone()));
            }
            answered.extend(join_all(asked).await.into_iter().flatten());
            let is_complete = members.is_subset(&answered);
            let pause = if is_complete { REFRESH_PAUSE } else { RETRY_PAUSE };
            let changed = async { status.wait_for(|status| others(status) != members).await.is_ok() };
            match tokio::time::timeout(pause, changed).await {
                Ok(false) => return,
                Err(_) if is_complete => answered.clear(),
                _ => answered.retain(|member| members.contains(member)),
            }
        }
    }

    /// Returns the member if it has answered.
    async fn exchange(&self, store: &Store, (id, address): (NodeId, String)) -> Option<(NodeId, String)> {
        let raft = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host(&address)).await.ok()?.ok()?.collect();
        self.update(|members| members.entry(id).or_default().raft = raft);
        let response = store.call(id, TOPIC, self.message(), TIMEOUT).await.ok()?;
        self.receive(id, &response).ok().map(|()| (id, address))
    }

    fn message(&self) -> Bytes {
        let listeners = Listeners { bound: self.own.clone(), interfaces: interfaces() };
        // Addresses cannot fail to serialize.
        postcard::to_vec(&listeners).unwrap_or_default().into()
    }

    fn receive(&self, from: NodeId, message: &[u8]) -> Result<(), String> {
        let listeners = postcard::from_bytes(message).map_err(|error| format!("invalid listeners: {error}"))?;
        self.update(|members| members.entry(from).or_default().listeners = Some(listeners));
        Ok(())
    }

    fn update(&self, change: impl FnOnce(&mut BTreeMap<NodeId, Member>)) {
        let own_interfaces = interfaces();
        let mut members = self.members.lock();
        change(&mut members);
        let addresses = members.values().flat_map(|member| member.addresses(&own_interfaces, self.api_port));
        self.control.set_cluster_listeners(addresses.collect());
    }
}

fn others(status: &Status) -> BTreeSet<(NodeId, String)> {
    let members = status.members.iter().filter(|member| member.id != status.node_id);
    members.map(|member| (member.id, member.address.clone())).collect()
}

fn interfaces() -> Vec<IpAddr> {
    if_addrs::get_if_addrs().unwrap_or_default().iter().map(if_addrs::Interface::ip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(raft: &str, bound: Option<&str>) -> BTreeSet<String> {
        let interfaces = vec![IpAddr::from([127, 0, 0, 1]), IpAddr::from([10, 0, 9, 2])];
        let listeners = bound.map(|bound| Listeners { bound: vec![bound.parse().expect("an address")], interfaces });
        let member = Member { raft: vec![raft.parse().expect("an address")], listeners };
        let addresses = member.addresses(&[IpAddr::from([10, 0, 0, 1])], 6299);
        addresses.iter().map(ToString::to_string).filter(|address| address != raft).collect()
    }

    #[test]
    fn a_member_is_filtered_wherever_this_node_can_reach_it() {
        for (raft, bound, expected) in [
            ("10.0.0.2:6300", None, vec!["10.0.0.2:6299"]),
            ("10.0.0.2:6300", Some("0.0.0.0:7000"), vec!["10.0.0.2:7000", "10.0.9.2:7000"]),
            ("10.0.0.2:6300", Some("10.0.9.2:7000"), vec!["10.0.9.2:7000"]),
            // The same port on this machine is somebody else's.
            ("10.0.0.2:6300", Some("127.0.0.1:7000"), vec![]),
            ("10.0.0.1:6301", Some("127.0.0.1:7000"), vec!["127.0.0.1:7000"]),
            ("127.0.0.2:6300", Some("0.0.0.0:7000"), vec!["0.0.0.0:7000"]),
        ] {
            assert_eq!(Vec::from_iter(filtered(raft, bound)), expected, "{raft} {bound:?}");
        }
    }

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<Listeners, Listeners>(TOPIC);
    }
}
