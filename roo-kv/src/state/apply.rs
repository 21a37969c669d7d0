//! Carrying out requests.

use std::collections::BTreeMap;
use std::io;

use super::condition::holds;
use super::dedup::Windows;
use super::history::Recorder;
use super::layout::{attached_key, attached_of, attached_prefix, entry_key, entry_prefix, key_of, lease_key};
use super::record::{LeaseRecord, Meta, decode};
use super::tree::Tree;
use super::{level, restore};
use crate::types::command::{Command, Replies, Reply, Request, Requests, RestoreReply};
use crate::types::event::Event;
use crate::types::id::{ClusterId, LeaseId, Revision};
use crate::types::key::Key;
use crate::types::log::LogIdForm;
use crate::types::txn::{
    ENTRY_WEIGHT, Entry, Op, OpResult, PAGE_ENTRIES_MAX, TXN_DELETES_MAX, TXN_RESULT_BYTES_MAX, Txn, TxnOutcome,
};

/// Most bytes of what was before that the events of one revision tell.
const PREVIOUS_BYTES_MAX: usize = 8 << 20;

/// What an entry of the log brought about.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    /// One for each request.
    pub(crate) replies: Replies,
    /// Everything that happened to keys, in order.
    pub(crate) events: Vec<Event>,
    /// What was told of before does not lead up to this: a backup has taken the place of everything, or the end of the
    /// history is lost.
    pub(crate) replaced: bool,
}

/// Carries out log entries, one after the other, on top of a state.
pub(crate) struct Applier {
    /// A copy: nobody sees what is done to it until it is finished.
    records: Tree,
    /// The facts about the state after the last entry; what the caller writes into it counts for the next.
    pub(crate) meta: Meta,
    windows: Windows,
    history: Recorder,
}

impl Applier {
    /// On top of these records, which `meta` belongs to.
    pub(crate) fn new(records: &Tree, meta: Meta) -> Self {
        Self { records: records.clone(), meta, windows: Windows::default(), history: Recorder::default() }
    }

    /// Carries out the requests of the log entry at `place`.
    ///
    /// # Errors
    /// Only if a record cannot be decoded; the node must then stop.
    pub(crate) fn apply(&mut self, place: &LogIdForm, requests: &Requests) -> io::Result<Applied> {
        let mut applied = Applied::default();
        for request in &*requests.0 {
            let reply = match self.windows.recall(&self.records, request)? {
                Some(reply) => reply,
                None => self.carry_out(place, request, &mut applied)?,
            };
            applied.replies.push(reply);
        }
        Ok(applied)
    }

    /// What a transaction that only reads would be told.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub(crate) fn read(mut self, txn: &Txn) -> io::Result<Reply> {
        debug_assert!(txn.only_reads(), "what it wrote would be lost");
        Step::new(&mut self, 0, &mut Vec::new()).txn(txn)
    }

    fn carry_out(&mut self, place: &LogIdForm, request: &Request, applied: &mut Applied) -> io::Result<Reply> {
        let known = applied.events.len();
        let reply = Step::new(self, place.term, &mut applied.events).run(&request.command)?;
        let events = &applied.events[known..];
        if matches!(reply, Reply::Restore(RestoreReply::Done { .. }) | Reply::GapLeft) {
            applied.replaced = true;
            self.history.forget();
        }
        if !events.is_empty() {
            self.history.record(&mut self.records, self.meta.revision, events)?;
        }
        self.windows.remember(&mut self.records, place.index, request, &reply)?;
        Ok(reply)
    }

    /// The records after that, and the facts that belong to them.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub(crate) fn finish(mut self) -> io::Result<(Tree, Meta)> {
        self.windows.save(&mut self.records)?;
        self.history.save(&mut self.records)?;
        Ok((self.records, self.meta))
    }
}

/// One request being carried out. All it changes gets the same revision.
struct Step<'a> {
    records: &'a mut Tree,
    meta: &'a mut Meta,
    history: &'a mut Recorder,
    /// In which the entry came into the log.
    term: u64,
    changed: bool,
    /// What ranges may still read.
    range_bytes: usize,
    /// What events may still tell of what was before.
    previous_bytes: usize,
    events: &'a mut Vec<Event>,
}

impl<'a> Step<'a> {
    fn new(applier: &'a mut Applier, term: u64, events: &'a mut Vec<Event>) -> Self {
        let Applier { records, meta, history, .. } = applier;
        let previous_bytes = PREVIOUS_BYTES_MAX;
        Self { records, meta, history, term, changed: false, range_bytes: 0, previous_bytes, events }
    }

    fn run(&mut self, command: &Command) -> io::Result<Reply> {
        match command {
            Command::Txn(txn) => self.txn(txn),
            Command::LeaseGrant { ttl_ms } => self.grant(*ttl_ms, None),
            Command::LeaseGrantIn { ttl_ms, cluster } => self.grant(*ttl_ms, Some(*cluster)),
            Command::LeaseRevoke { id } => self.end_lease(*id, false),
            Command::LeaseExpire { id } => self.end_lease(*id, true),
            Command::LeaseTimeOut { term, .. } if *term != self.term => Ok(Reply::LeaseKept),
            Command::LeaseTimeOut { id, .. } => self.end_lease(*id, true),
            Command::RestoreBegin { id, emptiness } => restore::begin(self.records, *id, emptiness).map(Reply::Restore),
            Command::RestorePart { id, number, records } => {
                restore::part(self.records, *id, *number, records).map(Reply::Restore)
            }
            Command::RestoreEnd { id, parts, revision, last_lease, emptiness } => {
                let (which, counters) = ((*id, *parts), (*revision, *last_lease));
                restore::end(self.records, self.meta, which, counters, emptiness).map(Reply::Restore)
            }
            Command::LeaveGap => {
                self.meta.leave_gap();
                Ok(Reply::GapLeft)
            }
            Command::RaiseLevel { level, marked } => {
                Ok(Reply::Level { level: level::raise(self.records, self.meta, *level, marked) })
            }
            Command::SetRemoved { node, is_removed } => {
                super::removals::set(self.records, *node, *is_removed).map(|()| Reply::RemovedSet)
            }
            Command::RestoreAbort { id } => restore::abort(self.records, *id).map(Reply::Restore),
            Command::TrimHistory { below } => {
                let oldest = self.history.trim(self.records, *below)?.unwrap_or(*below);
                Ok(Reply::HistoryTrimmed { oldest })
            }
        }
    }

    fn txn(&mut self, txn: &Txn) -> io::Result<Reply> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded &= holds(&compare.test, self.entry(&compare.key)?.as_ref());
        }
        let ops = if succeeded { &txn.success } else { &txn.failure };
        // Before anything is written: a transaction happens as a whole or not at all.
        if let Some(refusal) = self.refusal(ops)? {
            return Ok(refusal);
        }
        let mut results = Vec::with_capacity(ops.len());
        for op in ops {
            results.push(self.op(op)?);
        }
        Ok(Reply::Txn(TxnOutcome { succeeded, revision: self.meta.revision, results }))
    }

    /// Why these steps may not happen. Sets how much their ranges may read.
    fn refusal(&mut self, ops: &[Op]) -> io::Result<Option<Reply>> {
        let mut written: BTreeMap<&Key, usize> = BTreeMap::new();
        let mut read = 0;
        let mut deleted = 0;
        for op in ops {
            match op {
                Op::Put { lease: Some(id), .. } if self.records.read::<LeaseRecord>(&lease_key(*id))?.is_none() => {
                    return Ok(Some(Reply::LeaseNotFound { id: *id }));
                }
                Op::Put { key, value, .. } if ops.len() > 1 => {
                    written.insert(key, ENTRY_WEIGHT + value.len());
                }
                Op::Get { key } => {
                    let found = self.entry(key)?.map_or(0, |entry| entry.weight());
                    read += written.get(key).copied().unwrap_or(found);
                }
                Op::DeletePrefix { prefix } => {
                    deleted += self.records.prefix(&entry_prefix(prefix)).take(TXN_DELETES_MAX + 1).count();
                }
                Op::Put { .. } | Op::Delete { .. } | Op::GetPrefix { .. } => {}
            }
        }
        if deleted > TXN_DELETES_MAX {
            return Ok(Some(Reply::DeletesTooMany));
        }
        if read > TXN_RESULT_BYTES_MAX {
            return Ok(Some(Reply::ReadsTooMuch { bytes: read as u64 }));
        }
        self.range_bytes = TXN_RESULT_BYTES_MAX - read;
        Ok(None)
    }

    fn op(&mut self, op: &Op) -> io::Result<OpResult> {
        match op {
            Op::Get { key } => Ok(OpResult::Get(self.entry(key)?)),
            Op::Put { key, value, lease } => {
                let before = self.entry(key)?;
                let revision = self.next_revision();
                let entry = Entry {
                    value: value.clone(),
                    create_revision: before.as_ref().map_or(revision, |e| e.create_revision),
                    mod_revision: revision,
                    version: before.as_ref().map_or(1, |e| e.version + 1),
                    lease: *lease,
                };
                self.attach(key, before.as_ref().and_then(|e| e.lease), *lease)?;
                let entry = self.records.write_entry(&entry_key(key.as_str()), entry)?;
                let previous = before.and_then(|before| self.told(before));
                self.events.push(Event::Put { key: key.clone(), entry, previous });
                Ok(OpResult::Put)
            }
            Op::Delete { key } => Ok(OpResult::Delete { existed: self.delete(key, false)? }),
            Op::GetPrefix { prefix, limit } => self.get_prefix(prefix, *limit as usize),
            Op::DeletePrefix { prefix } => {
                let keys = self.records.keys(&entry_prefix(prefix));
                for raw in &keys {
                    self.delete(&key_of(raw)?, false)?;
                }
                Ok(OpResult::DeletePrefix { deleted: keys.len() as u64 })
            }
        }
    }

    fn get_prefix(&mut self, prefix: &str, limit: usize) -> io::Result<OpResult> {
        let (mut entries, mut more) = (Vec::new(), false);
        for (raw, record) in self.records.prefix(&entry_prefix(prefix)) {
            let entry: Entry = decode(record)?;
            let weight = raw.len() + entry.weight();
            if entries.len() == limit.min(PAGE_ENTRIES_MAX) || weight > self.range_bytes {
                more = true;
                break;
            }
            self.range_bytes -= weight;
            entries.push((key_of(raw)?, entry));
        }
        Ok(OpResult::GetPrefix { entries, more })
    }

    fn delete(&mut self, key: &Key, expired: bool) -> io::Result<bool> {
        let Some(before) = self.entry(key)? else { return Ok(false) };
        let revision = self.next_revision();
        self.attach(key, before.lease, None)?;
        self.records.remove(&entry_key(key.as_str()));
        let previous = self.told(before);
        self.events.push(Event::Delete { key: key.clone(), revision, expired, previous });
        Ok(true)
    }

    /// What was before, while there is room to tell it.
    fn told(&mut self, before: Entry) -> Option<Entry> {
        self.previous_bytes = self.previous_bytes.checked_sub(before.weight())?;
        Some(before)
    }

    fn attach(&mut self, key: &Key, before: Option<LeaseId>, after: Option<LeaseId>) -> io::Result<()> {
        if before == after {
            return Ok(());
        }
        if let Some(id) = before {
            self.records.remove(&attached_key(id, key.as_str()));
        }
        match after {
            Some(id) => self.records.write(&attached_key(id, key.as_str()), &()),
            None => Ok(()),
        }
    }

    fn grant(&mut self, ttl_ms: u64, cluster: Option<ClusterId>) -> io::Result<Reply> {
        self.meta.last_lease += 1;
        let number = self.meta.last_lease;
        let id = cluster.map_or(LeaseId(number), |cluster| LeaseId::in_cluster(cluster, number));
        self.records.write(&lease_key(id), &LeaseRecord { ttl_ms })?;
        Ok(Reply::LeaseGranted { id, ttl_ms })
    }

    fn end_lease(&mut self, id: LeaseId, expired: bool) -> io::Result<Reply> {
        if self.records.read::<LeaseRecord>(&lease_key(id))?.is_none() {
            return Ok(Reply::LeaseNotFound { id });
        }
        for raw in self.records.keys(&attached_prefix(id)) {
            self.delete(&attached_of(&raw)?, expired)?;
        }
        self.records.remove(&lease_key(id));
        Ok(Reply::LeaseEndedAt { revision: self.meta.revision })
    }

    fn entry(&self, key: &Key) -> io::Result<Option<Entry>> {
        super::entry(self.records, key.as_str())
    }

    /// The revision of what this request changes; called only when it does change something.
    fn next_revision(&mut self) -> Revision {
        if !self.changed {
            self.changed = true;
            self.meta.revision.0 += 1;
        }
        self.meta.revision
    }
}
