//! Passes failed and slow requests to the node, which keeps the record of them.
//!
//! A worker never waits for the node: it uses a bounded queue, and counts the requests that it leaves out. The *kind* of a
//! request is its route, status and cause. Two limits keep a flood of one kind from displacing the others. Each kind has a
//! token bucket, and half of the queue is reserved for kinds that have been rare lately.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{Finished, RequestView};
use crate::config::address_mask::AddressMask;
use crate::map::Map;

/// For all workers together.
const QUEUE_MAX: usize = 2048;
/// The size of a kind's token bucket, and the tokens that it regains at each tick.
const BURST: u32 = 500;
const REFILL: u32 = 20;
/// A kind that has spent fewer tokens may use the reserved half of the queue.
const RARE_MAX: u32 = 10;
/// Further kinds share the bucket of [`OTHER_KINDS`].
const KINDS_MAX: usize = 1024;

/// The ID of the route's entry, the status and the cause.
type Kind = (u64, u16, Option<&'static str>);
const OTHER_KINDS: Kind = (0, 0, None);

/// An item for the record of failed and slow requests.
#[derive(Debug)]
pub enum Recorded {
    /// A request without its query, and with a masked client address.
    Request(Box<RequestView>),
    /// Requests that came too fast.
    LeftOut(Box<LeftOut>),
}

/// A number of requests that have the same route, status and cause.
#[derive(Debug)]
pub struct LeftOut {
    /// The rule that matched.
    pub rule: Option<Arc<str>>,
    /// 0 if the requests are of various kinds.
    pub status: u16,
    /// As in [`RequestView`].
    pub cause: Option<&'static str>,
    /// When the first request ended.
    pub first: SystemTime,
    /// When the last request ended.
    pub last: SystemTime,
    /// How many requests there were.
    pub count: u64,
}

/// The queue from the workers to the node. Workers never take its lock.
pub(crate) struct RecordQueue {
    sender: mpsc::Sender<Recorded>,
    reader: Mutex<Reader>,
}

struct Reader {
    receiver: mpsc::Receiver<Recorded>,
    /// The item that has ended a wait. It comes before those in `receiver`.
    first: Option<Recorded>,
}

impl RecordQueue {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        Self { sender, reader: Mutex::new(Reader { receiver, first: None }) }
    }

    pub(crate) fn take(&self) -> Vec<Recorded> {
        let mut reader = self.reader.lock();
        let first = reader.first.take();
        let rest = std::iter::from_fn(|| reader.receiver.try_recv().ok()).take(QUEUE_MAX);
        first.into_iter().chain(rest).collect()
    }

    /// Ready while there is something to take. Of several tasks, only the last one that asked is woken.
    pub(crate) fn poll_filled(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut reader = self.reader.lock();
        if reader.first.is_none() {
            reader.first = ready!(reader.receiver.poll_recv(context));
        }
        Poll::Ready(())
    }

    pub(crate) fn recorder(&self, mask: AddressMask) -> Recorder {
        Recorder { queue: self.sender.clone(), mask, kinds: RefCell::default() }
    }
}

/// One worker's end of the queue.
pub(crate) struct Recorder {
    queue: mpsc::Sender<Recorded>,
    mask: AddressMask,
    kinds: RefCell<Map<Kind, Bucket>>,
}

#[derive(Default)]
struct Bucket {
    spent: u32,
    left_out: Option<Box<LeftOut>>,
}

impl Recorder {
    pub(super) fn add(&self, request: &Finished<'_>) {
        let mut kinds = self.kinds.borrow_mut();
        let mut kind = (request.entry.map_or(0, |entry| entry.id), request.status, request.cause());
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(&kind) {
            kind = OTHER_KINDS;
        }
        let bucket = kinds.entry(kind).or_default();

        let is_admitted = bucket.spent < RARE_MAX || (bucket.spent < BURST && self.queue.capacity() > QUEUE_MAX / 2);
        if is_admitted && let Ok(permit) = self.queue.try_reserve() {
            bucket.spent += 1;
            let client = self.mask.apply((request.client)());
            let mut view = request.view_without_query(client);
            view.path = super::path_tokens::shortened(&view.path);
            permit.send(Recorded::Request(Box::new(view)));
            return;
        }

        let left_out = bucket.left_out.get_or_insert_with(|| {
            let rule = request.rule().filter(|_| kind != OTHER_KINDS).cloned();
            Box::new(LeftOut { rule, status: kind.1, cause: kind.2, first: request.time, last: request.time, count: 0 })
        });
        left_out.last = request.time;
        left_out.count += 1;
    }

    /// Whether a bucket lacks tokens, or has a count to report.
    pub(super) fn is_refilling(&self) -> bool {
        !self.kinds.borrow().is_empty()
    }

    /// Refills the buckets, and reports the requests that were left out. While the queue is full, the counts wait.
    pub(super) fn tick(&self) {
        self.kinds.borrow_mut().retain(|_, bucket| {
            if bucket.left_out.is_some()
                && let Ok(permit) = self.queue.try_reserve()
                && let Some(left_out) = bucket.left_out.take()
            {
                permit.send(Recorded::LeftOut(left_out));
            }
            bucket.spent = bucket.spent.saturating_sub(REFILL);
            bucket.spent > 0 || bucket.left_out.is_some()
        });
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.tick();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::request_id::RequestId;

    #[test]
    fn floods_are_counted_and_leave_space_for_a_rare_failure() {
        let queue = RecordQueue::new();
        let recorder = queue.recorder(AddressMask::NETWORKS);
        let id = RequestId::new();
        for status in 510..520 {
            for _ in 0..1000 {
                recorder.add(&Finished::with_status(status, &id));
            }
        }
        recorder.add(&Finished::with_status(502, &id));
        recorder.tick();

        let mut statuses = Vec::new();
        let mut left_out = 0;
        for item in queue.take() {
            match item {
                Recorded::Request(request) => statuses.push(request.status),
                Recorded::LeftOut(requests) => left_out += requests.count,
            }
        }
        assert_eq!(statuses.last(), Some(&502));
        assert_eq!(statuses.iter().filter(|status| **status == 510).count(), BURST as usize);
        assert_eq!(statuses.len() as u64 + left_out, 10_001);
    }

    #[test]
    fn waiting_for_a_request_leaves_it_in_the_queue() {
        let queue = RecordQueue::new();
        let recorder = queue.recorder(AddressMask::NETWORKS);
        let is_filled = || queue.poll_filled(&mut Context::from_waker(std::task::Waker::noop())).is_ready();
        assert!(!is_filled());

        let id = RequestId::new();
        recorder.add(&Finished::with_status(502, &id));
        recorder.add(&Finished::with_status(503, &id));
        assert!(is_filled() && is_filled() && recorder.is_refilling());

        let items = queue.take();
        assert!(matches!(&items[..], [Recorded::Request(first), Recorded::Request(_)] if first.status == 502));
        recorder.tick();
        assert!(!is_filled() && !recorder.is_refilling());
    }
}
