//! Watches several prefixes as one.
//!
//! Separate watches deliver at their own pace. A new policy beside an old route is a state that the store never had, and a
//! protection that moves between the two would be missing in it.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use roo_kv::{Batch, Revision, Store, Watch, WatchError};

use crate::store::loading::Source;

/// The wait while the store has handed a revision to only some watches. A watch without events gets no wake-up.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(super) struct Watches<const N: usize> {
    watches: [Watch; N],
    pending: [Vec<Batch>; N],
}

impl<const N: usize> Watches<N> {
    pub(super) fn new(store: &Store, prefixes: [&str; N]) -> Self {
        Self { watches: prefixes.map(|prefix| store.watch(prefix)), pending: prefixes.map(|_| Vec::new()) }
    }

    /// The next batches of each prefix, all up to one revision. Nothing is lost if the future is dropped.
    pub(super) async fn next(&mut self) -> Result<[Vec<Batch>; N], WatchError> {
        if self.pending.iter().all(Vec::is_empty) {
            let (batch, index, _) = select_all(self.watches.iter_mut().map(|watch| Box::pin(watch.next()))).await;
            self.pending[index].push(batch?);
        }
        loop {
            for (watch, pending) in self.watches.iter_mut().zip(&mut self.pending) {
                pending.extend(watch.next_all().now_or_never().transpose()?);
            }
            let delivered = self.pending.each_ref().map(|batches| batches.last().map(|batch| batch.revision));
            let newest = delivered.into_iter().flatten().max();
            if self.watches.iter().zip(delivered).all(|(watch, own)| watch.caught_up().max(own) >= newest) {
                return Ok(self.pending.each_mut().map(std::mem::take));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl<const N: usize> Source for Watches<N> {
    type Changes = [Vec<Batch>; N];

    async fn changes(&mut self) -> Result<(Self::Changes, Revision), WatchError> {
        let batches = self.next().await?;
        let revision = batches.iter().flatten().map(|batch| batch.revision).max().unwrap_or_default();
        Ok((batches, revision))
    }

    fn is_idle(&self) -> bool {
        self.pending.iter().all(Vec::is_empty) && self.watches.iter().all(Source::is_idle)
    }
}

#[cfg(test)]
mod tests {
    use roo_kv::{PutOptions, Secret};

    use super::*;
    use crate::store::testing;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_write_is_delivered_before_an_earlier_one_under_another_prefix() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = testing::start(dir.path(), Secret::from_text("a secret that tests share").expect("a secret")).await;
        let mut watches = Watches::new(&store, ["policy", "route", "idle"]);
        assert!(watches.next().await.expect("the store runs").iter().all(|batches| batches[0].reset));
        let write = async |rounds| {
            for key in ["route", "policy"].repeat(rounds) {
                store.put(key.parse().expect("a key"), "".into(), PutOptions::default()).await.expect("a write");
            }
        };
        let read = async {
            let (mut policies, mut routes) = (0, 0);
            while policies < 50 {
                let count = |batches: Vec<Batch>| batches.iter().map(|batch| batch.events.len()).sum::<usize>();
                let counts = watches.next().await.expect("the store runs").map(count);
                (policies, routes) = (policies + counts[0], routes + counts[1]);
                assert!(routes == policies || routes == policies + 1, "{routes} routes, {policies} policies");
            }
        };
        // The reader lags at first.
        write(5).await;
        tokio::join!(write(45), read);
        store.shutdown().await;
    }
}
