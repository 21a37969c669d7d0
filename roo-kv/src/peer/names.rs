//! The IP addresses at which peers with a DNS name were last reached, so that a cluster can restart during a DNS outage.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpStream, lookup_host};

use crate::disk::{RealDisk, atomic_file};
use crate::runtime::blocking;

const VERSION: u8 = 1;
const FILE: &str = "peer-names";
const NAMES_MAX: usize = 4096;

/// The last address is also tried if the name has led nowhere by this time.
const FALLBACK_AFTER: Duration = Duration::from_millis(500);

/// By `name:port`.
pub(crate) struct Names {
    /// Locked while the file is written.
    path: Mutex<PathBuf>,
    known: Mutex<BTreeMap<String, SocketAddr>>,
}

impl Names {
    /// A damaged file counts as empty.
    pub(crate) fn load(dir: &Path) -> Arc<Self> {
        let path = dir.join(FILE);
        let known = atomic_file::read(&RealDisk, &path, VERSION).ok().flatten().unwrap_or_default();
        Arc::new(Self { path: Mutex::new(path), known: Mutex::new(known) })
    }

    /// Connects to `host:port`. TLS shows afterwards whether a remembered address still belongs to the node.
    pub(super) async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let Some(last) = self.known.lock().get(address).copied() else { return TcpStream::connect(address).await };
        let by_name = async {
            let found = lookup_host(address).await.map_or_else(|_| vec![last], Iterator::collect);
            TcpStream::connect(found.as_slice()).await
        };
        let fallback = async {
            tokio::time::sleep(FALLBACK_AFTER).await;
            TcpStream::connect(last).await
        };
        tokio::select! {
            stream = by_name => stream,
            Ok(stream) = fallback => Ok(stream),
        }
    }

    /// Records that `address` has led to an authenticated peer at `reached`.
    pub(super) fn remember(self: &Arc<Self>, address: &str, reached: SocketAddr) {
        let mut known = self.known.lock();
        let has_room = known.len() < NAMES_MAX || known.contains_key(address);
        if address.parse::<SocketAddr>().is_err() && has_room && known.insert(address.into(), reached) != Some(reached)
        {
            let names = Arc::clone(self);
            drop(blocking(move || {
                names.save().inspect_err(|error| tracing::warn!(%error, "cannot save the addresses of peer names"))
            }));
        }
    }

    fn save(&self) -> io::Result<()> {
        let path = self.path.lock();
        let known = self.known.lock().clone();
        atomic_file::write(&RealDisk, &path, VERSION, &known)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn a_name_that_no_longer_resolves_leads_to_its_last_address_after_a_restart() {
        let (dir, peer) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let (names, reached) = (Names::load(dir.path()), peer.local_addr().unwrap());
        let moved = format!("localhost:{}", reached.port());
        // The C library rejects an empty label without a query.
        names.remember("gone..invalid:1", reached);
        names.remember(&moved, "127.0.0.1:1".parse().unwrap());
        names.save().unwrap();
        for address in ["gone..invalid:1", &moved] {
            assert_eq!(Names::load(dir.path()).connect(address).await.unwrap().peer_addr().unwrap(), reached);
        }
    }
}
