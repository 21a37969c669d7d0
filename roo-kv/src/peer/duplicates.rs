//! Detects two processes that run with one node ID, as after a machine was cloned.
//!
//! Addresses alone prove nothing: a node may have several, and may restart at a new one. So each process sends a random
//! number with its requests. Two numbers that are in use at the same time belong to two processes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::types::id::NodeId;

/// The request header with the number.
pub(super) const HEADER: &str = "roo-process";
pub(super) static OWN_PROCESS: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(()));

/// Members send a peer handshake every 1.5 s.
const FORGET_AFTER: Duration = Duration::from_secs(15);
/// After a restart, the last request of the old process may be handled just after the first one of the new process.
const OVERLAP_MIN: Duration = Duration::from_secs(1);

/// The processes that have recently sent a peer handshake.
#[derive(Default)]
pub(crate) struct Processes(Mutex<BTreeMap<(NodeId, u64), Process>>);

struct Process {
    first_seen: Instant,
    last_seen: Instant,
    address: String,
    remote: IpAddr,
}

impl Processes {
    /// Records a handshake from `remote`, whose sender can be reached at `address`.
    pub(crate) fn record(&self, node: NodeId, process: u64, address: String, remote: IpAddr) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        let known = all.get(&(node, process)).map(|known| known.first_seen);
        if known.is_none() {
            all.retain(|_, other| now - other.last_seen < FORGET_AFTER);
        }
        all.insert((node, process), Process { first_seen: known.unwrap_or(now), last_seen: now, address, remote });
    }

    /// See [`Store::duplicate_nodes`](crate::Store::duplicate_nodes).
    pub(crate) fn duplicates(&self) -> Vec<(NodeId, [String; 2])> {
        let all = self.0.lock();
        let mut recent: Vec<_> = all.iter().filter(|(_, it)| it.last_seen.elapsed() < FORGET_AFTER).collect();
        recent.sort_by_key(|((node, _), it)| (*node, std::cmp::Reverse(it.last_seen)));
        let duplicate = |of_node: &[(&(NodeId, u64), &Process)]| {
            let [((node, _), one), (_, other), ..] = of_node else { return None };
            // A copy has the same `--advertise`.
            let address = |it: &Process| match one.address == other.address {
                true => it.remote.to_string(),
                false => it.address.clone(),
            };
            let mut addresses = [address(one), address(other)];
            addresses.sort();
            (other.last_seen > one.first_seen.max(other.first_seen) + OVERLAP_MIN).then_some((*node, addresses))
        };
        recent.chunk_by(|(one, _), (other, _)| one.0 == other.0).filter_map(duplicate).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The duplicates after one handshake per second, each from a process that advertises an address.
    async fn after(handshakes: &[(u8, &str)]) -> Vec<[String; 2]> {
        let processes = Processes::default();
        for (process, address) in handshakes {
            processes.record(NodeId(1), (*process).into(), (*address).to_owned(), [10, 0, 0, *process].into());
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        processes.duplicates().into_iter().map(|(_, addresses)| addresses).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn only_processes_that_run_at_the_same_time_are_duplicates() {
        assert!(after(&[(1, "a"), (1, "b")].repeat(5)).await.is_empty(), "two addresses");
        assert!(after(&[(1, "a"), (1, "a"), (2, "b"), (2, "b"), (3, "a"), (3, "a")]).await.is_empty(), "restarts");
        assert_eq!(after(&[(1, "a"), (2, "b")].repeat(3)).await, [["a", "b"]]);
        assert_eq!(after(&[(1, "a"), (2, "a")].repeat(3)).await, [["10.0.0.1", "10.0.0.2"]]);
        assert!(after(&[[(1, "a"), (2, "b")].repeat(3), [(1, "a")].repeat(15)].concat()).await.is_empty(), "stopped");
    }
}
