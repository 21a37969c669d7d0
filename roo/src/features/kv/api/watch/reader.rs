//! What one watcher is sent, in order.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::Bytes;
use roo_kv::{Entry, Event, Follow, Revision, SharedBatch, WatchError};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::budget::{Budget, Hold};
use super::form::Form;
use crate::api::Rights;
use crate::features::routes::api::RoutesApi;
use crate::opaque::Opaque;

/// Events that are written at once: a large batch goes out in parts, so that a slow watcher holds no more than one.
const PART_EVENTS: usize = 500;
/// Bytes of values in such a part, if it has more than one event.
const PART_BYTES: usize = 1 << 20;

/// A watch ends when its node was last current this long ago. An election takes about three seconds.
const STALENESS_MAX: Duration = Duration::from_secs(10);
/// How often a watch checks whether its node is current again.
pub(super) const STALE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What all watches of the process may hold that their clients have not read yet.
static BUDGET: LazyLock<Arc<Budget>> = LazyLock::new(|| Budget::new(64 << 20));

/// One thing to be sent.
#[derive(Debug)]
pub(super) enum Message {
    /// Some events of a batch.
    Events(Arc<SharedBatch>, Range<usize>),
    /// What was before the watch began has been sent; this is where the store was then.
    Synced(Revision),
    /// Nothing happened: everything up to here has been sent.
    Progress(Revision),
    /// What should come next is no longer kept. The last message.
    Compacted { oldest: Revision },
    /// The watcher was too slow and may come back from this revision. The last message.
    Behind { resume: Revision },
    /// The node may be missing writes; another one can go on from this revision. The last message.
    Stale { resume: Revision },
    /// The caller has lost its rights; `code` is that of the error that a new request gets. The last message.
    Denied { code: &'static str },
}

/// A watcher.
pub(super) struct Reader {
    api: Opaque<RoutesApi>,
    follow: Follow,
    form: Form,
    rights: Arc<Rights>,
    /// Between progress marks while nothing happens.
    progress: Duration,
    last_sent: Instant,
    /// Counts the batch of which parts are due.
    batch: Option<Hold>,
    due: VecDeque<Message>,
    /// Closes the connection.
    close: CancellationToken,
    synced: bool,
    ended: bool,
    /// Given back when the client leaves and the reader is dropped.
    _place: OwnedSemaphorePermit,
}

impl Reader {
    pub(super) fn new(
        api: Opaque<RoutesApi>,
        follow: Follow,
        form: Form,
        rights: Rights,
        progress: Duration,
        place: OwnedSemaphorePermit,
        close: CancellationToken,
    ) -> Self {
        let (rights, batch, due) = (Arc::new(rights), None, VecDeque::new());
        Self {
            api,
            follow,
            form,
            rights,
            progress,
            last_sent: Instant::now(),
            batch,
            due,
            close,
            synced: false,
            ended: false,
            _place: place,
        }
    }

    /// Cancelled when the watcher is disconnected for being among the slowest.
    pub(super) fn close_token(&self) -> CancellationToken {
        self.close.clone()
    }

    /// What is to be sent next; `None`: no more. Nothing is lost if the future is dropped.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        if self.due.is_empty() && !self.ended {
            let (api, rights) = (self.api.clone(), Arc::clone(&self.rights));
            tokio::select! {
                () = api.stopping.cancelled() => self.ended = true,
                refusal = api.revoked(&rights) => self.due.push_back(Message::Denied { code: refusal.code }),
                () = self.gather() => {}
            }
        }
        let mut message = self.due.pop_front()?;
        if let Err(refusal) = self.api.recheck(&self.rights) {
            self.batch = None;
            self.due.clear();
            message = Message::Denied { code: refusal.code };
        }
        self.ended |= matches!(message, Message::Denied { .. });
        if !matches!(self.due.front(), Some(Message::Events(..))) {
            self.batch = None;
        }

        // Events that the caller may not read are empty. They must not delay progress marks, or the node would seem silent.
        let bytes = self.form.write(&self.api, &message);
        if !bytes.is_empty() {
            self.last_sent = Instant::now();
        }
        Some(BUDGET.track(bytes, &self.close))
    }

    /// A progress mark, for a client that asks for one.
    pub(super) fn mark(&self) -> Option<Bytes> {
        if !self.api.store.is_current() {
            return None;
        }
        let revision = self.follow.caught_up().filter(|_| self.due.is_empty() && self.is_let_in())?;
        Some(self.form.write(&self.api, &Message::Progress(revision)))
    }

    fn is_let_in(&self) -> bool {
        self.api.recheck(&self.rights).is_ok()
    }

    async fn gather(&mut self) {
        while self.due.is_empty() && !self.ended {
            match self.follow.ready().await {
                Ok(Some(batch)) => self.add(&batch),
                Ok(None) => self.idle().await,
                Err(error) => {
                    self.ended = true;
                    self.due.extend(last_message(&error));
                }
            }
        }
    }

    /// With all of this node's changes sent: queues the message that is due, or waits.
    async fn idle(&mut self) {
        let staleness = self.api.store.staleness().unwrap_or(Duration::MAX);
        let is_current = self.api.store.is_current();
        let Some(revision) = self.follow.caught_up() else { return };
        let until_progress = self.progress.saturating_sub(self.last_sent.elapsed());

        if staleness >= STALENESS_MAX {
            self.ended = true;
            self.due.push_back(Message::Stale { resume: Revision(revision.0.saturating_add(1)) });
        } else if !is_current {
            let _ = timeout(STALE_POLL_INTERVAL, self.follow.changed()).await;
        } else if !self.synced {
            self.synced = true;
            self.due.push_back(Message::Synced(revision));
        } else if until_progress.is_zero() {
            self.due.push_back(Message::Progress(revision));
        } else {
            let _ = timeout(until_progress.min(STALENESS_MAX - staleness), self.follow.changed()).await;
        }
    }

    fn add(&mut self, batch: &Arc<SharedBatch>) {
        let parts = parts(&batch.events);
        if parts.len() > 1 {
            let bytes = batch.events.iter().map(|event| size_of::<Event>() + event.key().as_str().len() + size(event));
            self.batch = Some(BUDGET.hold(Arc::as_ptr(batch).addr(), bytes.sum(), &self.close));
        }
        self.due.extend(parts.into_iter().map(|part| Message::Events(Arc::clone(batch), part)));
        if batch.reset && !self.follow.is_listing() && self.api.store.is_current() {
            self.synced = true;
            self.due.push_back(Message::Synced(batch.revision));
        }
    }
}

/// What tells a watcher why it gets no more, and how it can go on.
fn last_message(error: &WatchError) -> Option<Message> {
    match *error {
        WatchError::Compacted { oldest } => Some(Message::Compacted { oldest }),
        WatchError::Behind { resume } => Some(Message::Behind { resume }),
        _ => None,
    }
}

fn parts(events: &[Event]) -> Vec<Range<usize>> {
    let (mut parts, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (at, event) in events.iter().enumerate() {
        let size = size(event);
        if at > start && (at - start >= PART_EVENTS || bytes + size > PART_BYTES) {
            parts.push(start..at);
            (start, bytes) = (at, 0);
        }
        bytes += size;
    }
    if start < events.len() {
        parts.push(start..events.len());
    }
    parts
}

fn size(event: &Event) -> usize {
    let size = |entry: Option<&Entry>| entry.map_or(0, |entry| entry.value.len());
    match event {
        Event::Put { entry, previous, .. } => size(Some(entry)) + size(previous.as_ref()),
        Event::Delete { previous, .. } => size(previous.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use roo_kv::Key;

    use super::*;

    #[test]
    fn a_watch_that_is_overtaken_does_not_end_in_silence() {
        let compacted = last_message(&WatchError::Compacted { oldest: Revision(7) });
        assert!(matches!(compacted, Some(Message::Compacted { oldest: Revision(7) })));
        let behind = last_message(&WatchError::Behind { resume: Revision(3) });
        assert!(matches!(behind, Some(Message::Behind { resume: Revision(3) })));
    }

    #[test]
    fn a_large_batch_goes_out_in_parts_that_fit_in_memory() {
        let event = |bytes: usize| Event::Put {
            key: "k".parse::<Key>().expect("a key"),
            entry: Entry {
                value: vec![0; bytes].into(),
                create_revision: Revision(1),
                mod_revision: Revision(1),
                version: 1,
                lease: None,
            },
            previous: None,
        };
        let of = |events: &[usize]| parts(&events.iter().map(|bytes| event(*bytes)).collect::<Vec<_>>());
        assert!(of(&[]).is_empty());
        assert_eq!(of(&[1; 501]), [0..500, 500..501]);
        assert_eq!(of(&[PART_BYTES, 1, PART_BYTES * 2, 1, 1]), [0..1, 1..2, 2..3, 3..5]);
    }
}
