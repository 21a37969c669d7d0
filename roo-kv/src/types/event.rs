//! Watch events, their batches, and the errors that end a watch.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::id::Revision;
use crate::types::key::Key;
use crate::types::txn::Entry;

/// In how many forms a batch can be shared: see [`SharedBatch::written`].
pub(crate) const FORMS: usize = 4;

/// One thing that happened to one key. New kinds and fields go to the end: the position is the stored form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// The key was written, or (in a reset batch) is there.
    Put {
        /// The key.
        key: Key,
        /// What it is now.
        entry: Entry,
        /// What it was before; see [`Event::previous`].
        previous: Option<Entry>,
    },
    /// The key was removed.
    Delete {
        /// The key.
        key: Key,
        /// When.
        revision: Revision,
        /// Because its lease ran out, not because somebody removed it.
        expired: bool,
        /// What it was before; see [`Event::previous`].
        previous: Option<Entry>,
    },
}

impl Event {
    /// The key it happened to.
    #[must_use]
    pub fn key(&self) -> &Key {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } => key,
        }
    }

    /// When it happened; in a reset batch, when the key was last written.
    #[must_use]
    pub fn revision(&self) -> Revision {
        match self {
            Self::Put { entry, .. } => entry.mod_revision,
            Self::Delete { revision, .. } => *revision,
        }
    }

    /// What the key was before. `None` if it was not there, in a reset batch, and where so much changed at once that what
    /// was before would take too much room.
    #[must_use]
    pub fn previous(&self) -> Option<&Entry> {
        match self {
            Self::Put { previous, .. } | Self::Delete { previous, .. } => previous.as_ref(),
        }
    }

    /// Roughly the bytes it takes.
    pub(crate) fn weight(&self) -> usize {
        let entry = if let Self::Put { entry, .. } = self { entry.weight() } else { 0 };
        self.key().as_str().len() + entry + self.previous().map_or(0, Entry::weight)
    }
}

/// Events in the order in which they happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The events are everything that is there now: forget what was known before. A [`Follow`](crate::Follow) may take several for that.
    pub reset: bool,
    /// What happened, or (after a reset) what is there, by key.
    pub events: Vec<Event>,
    /// The store's revision after these events.
    pub revision: Revision,
}

/// A [`Batch`] that all who follow a prefix have in common.
#[derive(Debug)]
pub struct SharedBatch {
    batch: Batch,
    written: [OnceLock<Bytes>; FORMS],
}

impl SharedBatch {
    pub(crate) fn new(reset: bool, events: Vec<Event>, revision: Revision) -> Self {
        Self { batch: Batch { reset, events, revision }, written: Default::default() }
    }

    /// A reset batch of what is there.
    pub(crate) fn there(entries: Vec<(Key, Entry)>, revision: Revision) -> Self {
        let put = |(key, entry)| Event::Put { key, entry, previous: None };
        Self::new(true, entries.into_iter().map(put).collect(), revision)
    }

    /// The batch in one of `FORMS` written forms, which mean whatever the callers agree on. It is made once for all
    /// that have the batch.
    pub fn written(&self, form: usize, make: impl FnOnce(&Batch) -> Bytes) -> Bytes {
        match self.written.get(form) {
            Some(place) => place.get_or_init(|| make(&self.batch)).clone(),
            None => make(&self.batch),
        }
    }

    pub(crate) fn weight(&self) -> usize {
        self.batch.events.iter().map(Event::weight).sum()
    }

    /// The batch itself, copied only if somebody else has it too.
    pub(crate) fn unshared(self: Arc<Self>) -> Batch {
        Arc::try_unwrap(self).map_or_else(|shared| shared.batch.clone(), |own| own.batch)
    }
}

impl Deref for SharedBatch {
    type Target = Batch;

    fn deref(&self) -> &Batch {
        &self.batch
    }
}

/// Why no more events come.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The store was shut down or has failed.
    #[error("the store has stopped; no more events will come")]
    Closed,
    /// What happened at the revision asked for is no longer kept.
    #[error("the requested revision was compacted; the history begins at revision {oldest}")]
    Compacted {
        /// From here on everything is kept, on this node.
        oldest: Revision,
    },
    /// The follower was too slow.
    #[error("the watcher fell behind; resume from revision {resume}")]
    Behind {
        /// The first revision that it has not seen whole.
        resume: Revision,
    },
}
