//! The settings of a watch.

use std::time::Duration;

use tokio::sync::watch;

use crate::engine::tls::Tls;
use crate::subnets::Subnets;
use crate::translate::LabelSources;

/// What to follow and how eagerly.
#[derive(Debug, Clone)]
pub struct Config {
    /// The engine: `unix:///path`, a plain path, `tcp://host:port`, `http://host:port` or `https://host:port`;
    /// `None` means `/var/run/docker.sock`.
    pub host: Option<String>,
    /// How TLS is spoken to it, if it is.
    pub tls: Option<Tls>,
    /// Which other proxies' labels are read.
    pub label_sources: LabelFeed,
    /// Services are read at once after an event, but not more often than this. Default 100 ms.
    pub debounce: Duration,
    /// How often tasks are read while some of them come or go: there are no events of tasks. Swarm tells that a task is
    /// to stop two seconds before it does so. Default 150 ms.
    pub tasks_moving: Duration,
    /// How often otherwise. Default 1 s.
    pub tasks_quiet: Duration,
    /// The networks in which tasks can be reached.
    pub subnets: Subnets,
    /// Services are read again after this long without events, in case one was missed. Default 30 s.
    pub resync: Duration,
    /// An engine that does not answer a ping this often is given up and dialled anew. Default 15 s.
    pub ping: Duration,
    /// The first pause after a failure; doubles up to 5 s. Default 250 ms.
    pub retry: Duration,
    /// The pause before an engine that manages no swarm is asked again. Default 10 s.
    pub not_manager_retry: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            host: None,
            tls: None,
            label_sources: LabelFeed::default(),
            debounce: Duration::from_millis(100),
            tasks_moving: Duration::from_millis(150),
            tasks_quiet: Duration::from_secs(1),
            subnets: Subnets::System,
            resync: Duration::from_secs(30),
            ping: Duration::from_secs(15),
            retry: Duration::from_millis(250),
            not_manager_retry: Duration::from_secs(10),
        }
    }
}

/// The label sources of a watch, which may change while it runs.
#[derive(Debug, Clone)]
pub struct LabelFeed(watch::Receiver<Option<LabelSources>>);

impl LabelFeed {
    /// While `sources` is `None`, a watch publishes no services: it would miss those of other proxies.
    #[must_use]
    pub fn new(sources: watch::Receiver<Option<LabelSources>>) -> Self {
        Self(sources)
    }

    pub(crate) fn current(&mut self) -> Option<LabelSources> {
        self.0.borrow_and_update().clone()
    }

    /// Resolves when the sources have changed since [`Self::current`]. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Default for LabelFeed {
    /// Only Roo's own labels, for good.
    fn default() -> Self {
        Self(watch::channel(Some(LabelSources::default())).1)
    }
}
