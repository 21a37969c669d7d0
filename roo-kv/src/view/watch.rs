//! Following what happens to the keys under a prefix, from the state applied on this node.

use std::sync::Arc;

use futures_util::FutureExt;

use crate::types::event::{Batch, SharedBatch, WatchError};
use crate::types::id::Revision;
use crate::view::View;
use crate::view::follow::Follow;

/// Batches that [`Watch::next_all`] makes one of.
const BATCHES_MAX: usize = 4_096;

impl Batch {
    /// Adds what comes after it.
    fn append(&mut self, later: Batch) {
        self.revision = later.revision;
        if later.reset {
            *self = later;
        } else {
            self.events.extend(later.events);
        }
    }
}

/// What is there and then what happens, made by [`Store::watch`](crate::Store::watch): for whoever wants to know the state
/// rather than its history. Dropping it ends it.
#[derive(Debug)]
pub struct Watch(Follow);

impl Watch {
    pub(crate) fn begin(view: Arc<View>, prefix: &str) -> Self {
        Self(Follow::everything(view, prefix))
    }

    /// The next batch: first one with `reset` and what is there, then what happens, without gap or repeat.
    ///
    /// A watcher that falls too far behind gets a fresh reset batch in place of what it missed. Nothing is lost if
    /// the future is dropped.
    ///
    /// # Errors
    /// [`WatchError::Closed`] once the store has stopped.
    pub async fn next(&mut self) -> Result<Batch, WatchError> {
        loop {
            match self.0.next().await {
                Err(WatchError::Compacted { .. } | WatchError::Behind { .. }) => {}
                other => return other.map(SharedBatch::unshared),
            }
        }
    }

    /// As [`Watch::next`], in one piece with what has come since, up to a bound: for whoever has as much to do for one
    /// change as for many.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn next_all(&mut self) -> Result<Batch, WatchError> {
        let mut all = self.next().await?;
        for _ in 1..BATCHES_MAX {
            // An error comes again with the next call.
            let Some(Ok(batch)) = self.next().now_or_never() else { break };
            all.append(batch);
        }
        Ok(all)
    }

    /// A revision up to which it has delivered every change. `None` while it has more to deliver.
    #[must_use]
    pub fn caught_up(&self) -> Option<Revision> {
        self.0.caught_up()
    }
}
