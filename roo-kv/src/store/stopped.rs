//! Keeps a store that has failed in touch with its peers.
//!
//! The store refuses each request with its error, so that every node can name the disk. A refusal does not make it count as
//! reachable, so the others replace its vote as for any node that is down. The store can still make application calls.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::Store;
use crate::node::Stopped;
use crate::peer::{
    Answer, AppendForm, Credentials, Envelope, Handler, Hello, Levels, Messages, Names, Refusal, Spawner, Strangers,
    StreamAnswer, TlsDialer, Transfers, serve,
};
use crate::runtime::TaskTracker;
use crate::types::call::STORE_STOPPED;
use crate::types::id::{ClusterId, NodeId};

/// Followers elect a new leader at once if the old one's connections end and its port stays silent.
const ELECTION_PAUSE: Duration = Duration::from_secs(1);

impl Store {
    /// As [`shutdown`](Self::shutdown), for a store that has [`failed`](Self::failed). Until `shutdown`, it then refuses its peers
    /// on `listener`, which is a copy of its Raft socket, with `reason`; see [`CallError::stopped_store`]. [`call`](Self::call)
    /// keeps working.
    ///
    /// # Errors
    /// If the socket or the node's certificate cannot be used. The store is shut down even then.
    ///
    /// [`CallError::stopped_store`]: crate::CallError::stopped_store
    pub async fn shutdown_storage(&self, listener: std::net::TcpListener, reason: &str) -> io::Result<()> {
        let node = &self.node;
        self.stop_node().await;
        tokio::time::sleep(ELECTION_PAUSE).await;

        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let credentials = Credentials::new(Arc::clone(&self.keyring), node.id()).map_err(io::Error::other)?;
        let strangers = Arc::new(Strangers::default());
        let tracker = TaskTracker::new();
        let stop = CancellationToken::new();

        let dialer = TlsDialer {
            runtime: tokio::runtime::Handle::current(),
            credentials: credentials.clone(),
            names: Names::load(&node.data_dir),
            strangers: Arc::clone(&strangers),
            tracker: tracker.clone(),
            stop: stop.clone(),
        };
        let links = node.links.with_dialer(Box::new(dialer));
        let refuser = Refuser {
            refusal: Refusal::Unable { reason: format!("{STORE_STOPPED}{reason}") },
            levels: Arc::clone(&node.levels),
            transfers: Transfers::default(),
        };

        if node.stopped.set(Stopped { links, stop: stop.clone() }).is_ok() {
            let spawner = Spawner { tracker: tracker.clone(), stop: stop.clone() };
            tracker.spawn(serve(listener, credentials.clone(), None, strangers, Arc::new(refuser), spawner));
            tracker.spawn(credentials.keep(stop));
        }
        Ok(())
    }
}

struct Refuser {
    refusal: Refusal,
    levels: Arc<Levels>,
    transfers: Transfers,
}

impl Handler for Refuser {
    fn levels(&self) -> &Levels {
        &self.levels
    }

    fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    async fn call(&self, _: NodeId, _: IpAddr, _: Envelope) -> Answer {
        Answer::Refused(self.refusal.clone())
    }

    fn greeted(&self, _: NodeId, _: u64, _: IpAddr, _: &Hello) {}

    async fn append(
        &self,
        _: NodeId,
        _: Option<ClusterId>,
        _: Messages<AppendForm>,
    ) -> Result<Messages<StreamAnswer>, Refusal> {
        Err(self.refusal.clone())
    }

    async fn snapshot(&self, _: NodeId, _: Option<ClusterId>, _: Messages<Bytes>) -> Answer {
        Answer::Refused(self.refusal.clone())
    }

    fn came(&self, _: NodeId) {}

    fn left(&self, _: NodeId) {}
}
