//! Decides which response of a connection writes next. It has no I/O and no clock.
//!
//! Only responses that have bytes and flow-control credit wait here, so no other response can hold one back.
//!
//! 1. Lower urgency values go first. Within one urgency, incremental responses take turns, and the others go in order
//!    (RFC 9218 §10). The two kinds alternate, except that style sheets and scripts that block rendering go first.
//! 2. A *bulk* response, one that has already sent a lot, overtakes no other. It keeps its round-robin share, unless a
//!    more urgent response waits. Otherwise a download, which has the highest urgency, would stop the page beside it.
//! 3. A *small* write, such as an event or a short API response, goes before all that. It delays the others very little.
//! 4. Every 16th turn goes to the response that has waited longest.
//!
//! It also tells how near the first turn of a [held](super::hold) request would be.

use std::collections::BTreeMap;

use super::priority::{Priority, Signal, Signals, URGENCY_MAX};

pub(super) type StreamId = u64;

pub(super) const LONGEST_WAIT_INTERVAL: u64 = 16;

/// A response is bulk after so many bytes. That covers nearly all scripts and images.
pub(super) const BULK_BYTES: u64 = 1 << 20;

/// The same for a navigation. That covers the part of a document that the first paint needs.
const NAVIGATION_BULK_BYTES: u64 = 128 << 10;

/// A write is small if the response has no more than this to send.
pub(crate) const SMALL_BYTES_MAX: usize = 2 << 10;

/// A response that has sent more than this is a download, and holds back no request.
const HOLDING_BYTES_MAX: u64 = 128 << 10;

pub(super) struct Scheduler {
    /// A connection has few streams, so searching them costs less than hashing.
    streams: Vec<Stream>,
    /// Signals that have arrived before their request, or after its end.
    unopened: BTreeMap<StreamId, Signals>,
    unopened_max: usize,
    /// Increases with each event that needs an order.
    sequence: u64,
    turns: u64,
    /// Whether rule 1 last chose an incremental response.
    was_incremental: bool,
}

struct Stream {
    id: StreamId,
    signals: Signals,
    /// Its place in a plain round-robin of all streams.
    round_robin: u64,
    wait: Option<Wait>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The request waits before it is served.
    Held,
    /// The request is being served, and its response is expected.
    Expected,
    /// The response has waited for a turn, or is no longer expected soon.
    Responding,
}

#[derive(Clone, Copy)]
struct Wait {
    since: u64,
    sent_bytes: u64,
    is_small: bool,
}

/// The responses that come before the response to a held request.
pub(super) struct ResponsesAhead {
    /// They have bytes, and wait for their turn.
    pub(super) waiting: usize,
    /// Their requests are being served.
    pub(super) expected: usize,
}

/// A stream that waits for a turn.
#[derive(Clone, Copy)]
struct Candidate {
    id: StreamId,
    priority: Priority,
    round_robin: u64,
    wait: Wait,
}

impl Scheduler {
    /// It keeps the signals of at most `unopened_max` streams that are not open.
    pub(super) fn new(unopened_max: usize) -> Scheduler {
        Scheduler {
            streams: Vec::new(),
            unopened: BTreeMap::new(),
            unopened_max,
            sequence: 0,
            turns: 0,
            was_incremental: false,
        }
    }

    pub(super) fn open(&mut self, id: StreamId, header: Option<Priority>) {
        let mut signals = self.unopened.remove(&id).unwrap_or_default();
        signals.add_header(header);

        let round_robin = self.next_sequence();
        self.streams.push(Stream { id, signals, round_robin, wait: None, stage: Stage::Expected });
    }

    pub(super) fn close(&mut self, id: StreamId) {
        if let Some(index) = self.streams.iter().position(|stream| stream.id == id) {
            self.streams.swap_remove(index);
        }
    }

    pub(super) fn signal(&mut self, id: StreamId, signal: Signal) {
        if let Some(stream) = self.stream_mut(id) {
            return stream.signals.add(signal);
        }

        self.unopened.entry(id).or_default().add(signal);
        if self.unopened.len() > self.unopened_max {
            // The lowest id is the most likely to be closed.
            self.unopened.pop_first();
        }
    }

    pub(super) fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// Drops all signals, so that the streams take turns.
    pub(super) fn forget_signals(&mut self) {
        self.unopened.clear();
        self.streams.iter_mut().for_each(|stream| stream.signals = Signals::default());
    }

    pub(super) fn set_held(&mut self, id: StreamId, is_held: bool) {
        if let Some(stream) = self.stream_mut(id) {
            stream.stage = if is_held { Stage::Held } else { Stage::Expected };
        }
    }

    /// The held request that is served next: the oldest of the most urgent.
    pub(super) fn first_held(&self) -> Option<StreamId> {
        let held = self.streams.iter().filter(|stream| stream.stage == Stage::Held);
        held.min_by_key(|stream| (stream.signals.priority().urgency, stream.id)).map(|stream| stream.id)
    }

    pub(super) fn responses_ahead(&self, id: StreamId) -> ResponsesAhead {
        let urgency = self.urgency(id, 0);
        let writes_first = |stream: &Stream| {
            stream.signals.priority().urgency <= urgency
                && stream.wait.is_some_and(|wait| wait.sent_bytes < HOLDING_BYTES_MAX)
        };
        ResponsesAhead {
            waiting: self.streams.iter().filter(|stream| writes_first(stream)).count(),
            expected: self.streams.iter().filter(|stream| stream.stage == Stage::Expected).count(),
        }
    }

    /// The responses that are expected now no longer count as ahead, until they wait for a turn.
    pub(super) fn stop_expecting(&mut self) {
        for stream in self.streams.iter_mut().filter(|stream| stream.stage == Stage::Expected) {
            stream.stage = Stage::Responding;
        }
    }

    /// The urgency with which a response that has written `sent_bytes` may overtake others.
    pub(super) fn urgency(&self, id: StreamId, sent_bytes: u64) -> u8 {
        match self.streams.iter().find(|stream| stream.id == id).map(|stream| stream.signals.priority()) {
            Some(priority) if !is_bulk(priority, sent_bytes) => priority.urgency,
            _ => URGENCY_MAX,
        }
    }

    /// Queues a stream for one turn. `sent_bytes` is how much of its response it has written, and `queued_bytes` how
    /// much it could write now. Returns `false` if the stream is not open.
    pub(super) fn wait(&mut self, id: StreamId, sent_bytes: u64, queued_bytes: usize) -> bool {
        let now = self.next_sequence();
        let Some(stream) = self.stream_mut(id) else { return false };

        stream.stage = Stage::Responding;
        let since = stream.wait.map_or(now, |wait| wait.since);
        stream.wait = Some(Wait { since, sent_bytes, is_small: queued_bytes <= SMALL_BYTES_MAX });
        true
    }

    /// Removes the stream that writes next from the queue. `None` only if no stream waits.
    pub(super) fn next_turn(&mut self) -> Option<StreamId> {
        let chosen = if (self.turns + 1).is_multiple_of(LONGEST_WAIT_INTERVAL) {
            self.candidates().min_by_key(|candidate| candidate.wait.since)?
        } else {
            self.oldest_small_write().or_else(|| self.choose_by_priority())?
        };

        self.turns += 1;
        self.stream_mut(chosen.id)?.wait = None;
        Some(chosen.id)
    }

    fn oldest_small_write(&self) -> Option<Candidate> {
        self.candidates().filter(|candidate| candidate.wait.is_small).min_by_key(|candidate| candidate.wait.since)
    }

    /// The next stream of the round-robin passes its turn to the most urgent one, unless rule 2 lets it keep the turn.
    fn choose_by_priority(&mut self) -> Option<Candidate> {
        let due = self.candidates().min_by_key(|candidate| candidate.round_robin)?;
        self.stream_mut(due.id)?.round_robin = self.next_sequence();

        match self.most_urgent() {
            Some(urgent) if !due.is_bulk() || urgent.priority.urgency < due.priority.urgency => {
                self.was_incremental = urgent.priority.is_incremental;
                Some(urgent)
            }
            _ => Some(due),
        }
    }

    /// Applies rule 1 to the responses that are not bulk.
    fn most_urgent(&self) -> Option<Candidate> {
        self.candidates().filter(|candidate| !candidate.is_bulk()).min_by_key(|candidate| {
            let Priority { urgency, is_incremental } = candidate.priority;
            let may_block_rendering = urgency < Priority::DEFAULT.urgency;
            let prefers_incremental = !may_block_rendering && !self.was_incremental;
            let place = if is_incremental { candidate.wait.since } else { candidate.id };
            (urgency, is_incremental != prefers_incremental, place)
        })
    }

    fn candidates(&self) -> impl Iterator<Item = Candidate> {
        self.streams.iter().filter_map(|stream| {
            let wait = stream.wait?;
            Some(Candidate {
                id: stream.id,
                priority: stream.signals.priority(),
                round_robin: stream.round_robin,
                wait,
            })
        })
    }

    fn stream_mut(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.streams.iter_mut().find(|stream| stream.id == id)
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }
}

impl Candidate {
    fn is_bulk(&self) -> bool {
        is_bulk(self.priority, self.wait.sent_bytes)
    }
}

fn is_bulk(priority: Priority, sent_bytes: u64) -> bool {
    sent_bytes >= if priority == Priority::NAVIGATION { NAVIGATION_BULK_BYTES } else { BULK_BYTES }
}
