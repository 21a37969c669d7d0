//! Merges the registry's three layers into one snapshot, and tracks deadlines and pending writes. No I/O.
//!
//! - *Stored* records are the cluster's.
//! - *Own* records are held by this process, which writes them to the cluster.
//! - *Heard* records came over NATS or by gossip and stay in this process.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::RegistryError;
use super::snapshot::Snapshot;
use crate::{HostRecord, Instance, Record, RecordId, State};

/// The limit for own records, for heard records, and for the instances that labels give.
pub(super) const RECORDS_MAX: usize = 100_000;
/// The footprint of all heard records.
pub(super) const HEARD_BYTES_MAX: usize = 64 << 20;
/// Each TTL takes a lease. Further ones are rounded up to a power of two.
const TTLS_MAX: usize = 64;

/// How long the cluster may take to report the write and the removal of a short-lived record.
const ECHO_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a record is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// It was removed.
    Deleted,
    /// It was not renewed in time.
    Expired,
}

/// A change of the snapshot.
#[derive(Clone, Debug)]
pub struct Change {
    /// What has changed.
    pub id: RecordId,
    /// The new record, or why there is none.
    pub outcome: Result<Record, Cause>,
    /// Whether it was an instance that took requests.
    pub(super) was_up: bool,
    /// Whether it follows from the change of a host.
    pub(super) is_derived: bool,
}

/// What the cluster has yet to be told about an own record.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Write {
    /// Keep the record, until this long after the holder has gone silent.
    Put(Record, Duration),
    Delete,
    /// Let the record expire after this time, unless another holder takes it over.
    Expire(Duration),
}

struct Own {
    record: Record,
    ttl: Duration,
    holders: usize,
    /// The record of an earlier holder, which counts again when the later one leaves.
    replaced: Option<Record>,
    /// By how many bytes the store will grow when the record is written.
    growth: usize,
    /// Set if one of the holders is a client that renews the record.
    renewal: Option<Renewal>,
}

#[derive(Clone, Copy)]
struct Renewal {
    /// Unix seconds.
    seen: i64,
    deadline: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    Own,
    Heard,
    Echo,
}

#[derive(Default)]
pub(super) struct Table {
    stored: BTreeMap<RecordId, Record>,
    own: BTreeMap<RecordId, Own>,
    heard: BTreeMap<RecordId, (Record, Renewal)>,
    heard_bytes: usize,
    /// Addresses that the snapshot shows for hosts that have no other. They are never published.
    fallback_addresses: BTreeMap<RecordId, IpAddr>,
    derived: BTreeMap<RecordId, Record>,
    /// Own records that were released while their write was in flight. The stored copy is hidden, or it would reappear.
    echoes: BTreeMap<RecordId, Instant>,
    deadlines: BTreeSet<(Instant, Layer, RecordId)>,
    /// How many own records have each TTL.
    ttls: BTreeMap<Duration, usize>,
    /// `None` while there is no cluster to write to.
    pending: Option<BTreeMap<RecordId, Write>>,
    /// By how many bytes the store will grow when all own records are written.
    pub(super) growth: usize,
    pub(super) snapshot: Snapshot,
    pub(super) unstored: RedBlackTreeMapSync<RecordId, Arc<Instance>>,
    /// Changes since the caller last took them.
    pub(super) changes: Vec<Change>,
}

impl Table {
    /// Applies a change in the cluster. An own record that the cluster has lost is written again.
    pub(super) fn set_stored(&mut self, id: &RecordId, outcome: Result<Record, Cause>) {
        let cause = outcome.as_ref().err().copied();
        match outcome {
            Ok(record) => drop(self.stored.insert(id.clone(), record)),
            Err(_) => {
                self.stored.remove(id);
                self.end_echo(id);
                self.rewrite(id);
            }
        }
        self.refresh(id, cause.unwrap_or(Cause::Deleted));
    }

    /// Replaces the stored records that `covers` accepts.
    pub(super) fn reset_stored(&mut self, records: Vec<Record>, covers: impl Fn(&RecordId) -> bool) {
        let mut missing: BTreeSet<RecordId> = self.stored.keys().filter(|id| covers(id)).cloned().collect();
        for record in records {
            let id = record.id();
            missing.remove(&id);
            if self.stored.get(&id) != Some(&record) {
                self.set_stored(&id, Ok(record));
            }
        }
        missing.iter().for_each(|id| self.set_stored(id, Err(Cause::Expired)));
    }

    pub(super) fn stored(&self, id: &RecordId) -> Option<&Record> {
        self.stored.get(id)
    }

    /// The record in each layer that has it.
    pub(super) fn versions(&self, id: &RecordId) -> Vec<Record> {
        let own = self.own.get(id).map(|own| &own.record);
        let heard = self.heard.get(id).map(|(record, _)| record);
        [own, self.stored.get(id), heard].into_iter().flatten().cloned().collect()
    }

    /// Whether the record is new to the store, or larger than it was.
    pub(super) fn is_growth(&self, record: &Record) -> bool {
        let id = record.id();
        let known = [self.own.get(&id).map(|own| &own.record), self.stored.get(&id)];
        known.into_iter().flatten().all(|known| known.footprint() < record.footprint())
    }

    /// Refuses a host whose labels would add instances past the limit.
    fn check_derived(&self, record: &Record) -> Result<(), RegistryError> {
        let Record::Host(host) = record else { return Ok(()) };
        if self.derived.len() + host.labels.len() <= RECORDS_MAX {
            return Ok(());
        }
        let before = derived_from(self.snapshot.get(&record.id())).len();
        let added = host.labels.iter().filter(|label| label.as_str().starts_with("service:")).count();
        let is_same = || {
            self.versions(&record.id())
                .iter()
                .any(|known| matches!(known, Record::Host(known) if known.labels == host.labels))
        };
        match added <= before || self.derived.len() + added - before <= RECORDS_MAX || is_same() {
            true => Ok(()),
            false => Err(RegistryError::TooManyLabels),
        }
    }

    /// The TTL under which a record is held.
    pub(super) fn shared_ttl(&self, ttl: Duration) -> Duration {
        match self.ttls.len() < TTLS_MAX || self.ttls.contains_key(&ttl) {
            true => ttl,
            false => Duration::from_secs(ttl.as_secs().next_power_of_two()),
        }
    }

    pub(super) fn stored_ids(&self) -> impl Iterator<Item = &RecordId> {
        self.stored.keys()
    }

    /// The own records, and the stored ones if `with_stored`; and the ids of both.
    pub(super) fn registered(&self, with_stored: bool) -> (Vec<Record>, BTreeSet<RecordId>) {
        let stored = self.stored.keys().filter(|id| !self.echoes.contains_key(*id));
        let ids: BTreeSet<RecordId> = self.own.keys().chain(stored).cloned().collect();
        let wanted = ids.iter().filter(|id| with_stored || self.own.contains_key(*id));
        (wanted.filter_map(|id| self.resolve(id)).collect(), ids)
    }

    pub(super) fn put_heard(
        &mut self,
        record: Record,
        deadline: Option<Instant>,
        seen: i64,
    ) -> Result<(), RegistryError> {
        let id = record.id();
        if self.heard.len() >= RECORDS_MAX && !self.heard.contains_key(&id) {
            return Err(RegistryError::TooMany);
        }
        let known = self.heard.get(&id).map_or(0, |(known, _)| known.footprint());
        let bytes = self.heard_bytes - known + record.footprint();
        if bytes > HEARD_BYTES_MAX {
            return Err(RegistryError::HeardTooLarge);
        }
        self.check_derived(&record)?;
        self.heard_bytes = bytes;
        let before = self.heard.insert(id.clone(), (record, Renewal { seen, deadline }));
        self.reschedule(Layer::Heard, &id, before.and_then(|(_, renewal)| renewal.deadline), deadline);
        self.refresh(&id, Cause::Deleted);
        Ok(())
    }

    pub(super) fn forget(&mut self, id: &RecordId, cause: Cause) {
        let Some((record, renewal)) = self.heard.remove(id) else { return };
        self.heard_bytes -= record.footprint();
        self.reschedule(Layer::Heard, id, renewal.deadline, None);
        self.refresh(id, cause);
    }

    /// Adds a holder to an own record.
    pub(super) fn hold(&mut self, record: Record, ttl: Duration) -> Result<(), RegistryError> {
        self.check_derived(&record)?;
        let id = record.id();
        if let Some(own) = self.own.get_mut(&id) {
            own.holders += 1;
            own.replaced.get_or_insert_with(|| own.record.clone());
            self.update(record, ttl);
            // Another node may have taken the record over since the first holder came.
            self.rewrite(&id);
            return Ok(());
        }
        if self.own.len() >= RECORDS_MAX {
            return Err(RegistryError::TooMany);
        }
        self.end_echo(&id);
        self.own.insert(id.clone(), Own { record, ttl, holders: 1, replaced: None, growth: 0, renewal: None });
        *self.ttls.entry(ttl).or_default() += 1;
        self.rewrite(&id);
        self.refresh(&id, Cause::Deleted);
        Ok(())
    }

    /// Changes an own record that has a holder.
    pub(super) fn update(&mut self, record: Record, ttl: Duration) {
        let id = record.id();
        let Some(own) = self.own.get_mut(&id).filter(|own| own.record != record || own.ttl != ttl) else { return };
        own.record = record;
        let before = mem::replace(&mut own.ttl, ttl);
        *self.ttls.entry(ttl).or_default() += 1;
        self.decrement_ttl_count(before);
        self.rewrite(&id);
        self.refresh(&id, Cause::Deleted);
    }

    /// Holds an own record until `deadline`, or extends that hold.
    pub(super) fn renew(
        &mut self,
        record: Record,
        ttl: Duration,
        deadline: Instant,
        seen: i64,
    ) -> Result<(), RegistryError> {
        let id = record.id();
        let before = self.own.get(&id).and_then(|own| own.renewal);
        match before {
            Some(_) => {
                self.check_derived(&record)?;
                self.update(record, ttl);
            }
            None => self.hold(record, ttl)?,
        }
        if let Some(own) = self.own.get_mut(&id) {
            own.renewal = Some(Renewal { seen, deadline: Some(deadline) });
        }
        self.reschedule(Layer::Own, &id, before.and_then(|renewal| renewal.deadline), Some(deadline));
        Ok(())
    }

    /// Precedes the release of a holder that had `record`.
    pub(super) fn withdraw(&mut self, record: &Record) {
        let Some(own) = self.own.get_mut(&record.id()).filter(|own| own.holders > 1) else { return };
        if own.replaced.as_ref() == Some(record) {
            own.replaced = None;
        } else if own.record == *record
            && let Some(replaced) = own.replaced.take()
        {
            let ttl = own.ttl;
            self.update(replaced, ttl);
        }
    }

    /// Removes a holder. With the last one the record is deleted, or expires after `expiry`.
    pub(super) fn release(&mut self, id: &RecordId, expiry: Option<Duration>) {
        let Some(own) = self.own.get_mut(id) else { return };
        own.holders -= 1;
        if own.holders > 0 {
            return;
        }
        let ttl = own.ttl;
        self.growth -= own.growth;
        self.own.remove(id);
        self.decrement_ttl_count(ttl);
        match &mut self.pending {
            Some(pending) => {
                let is_put_sent = pending.insert(id.clone(), expiry.map_or(Write::Delete, Write::Expire)).is_none();
                if is_put_sent && !self.stored.contains_key(id) {
                    let deadline = Instant::now() + ECHO_TIMEOUT;
                    self.echoes.insert(id.clone(), deadline);
                    self.reschedule(Layer::Echo, id, None, Some(deadline));
                }
            }
            // The cached copy would stay for the whole outage.
            None => drop(self.stored.remove(id)),
        }
        self.refresh(id, if expiry.is_some() { Cause::Expired } else { Cause::Deleted });
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, ..)| *deadline)
    }

    /// Removes the records that were not renewed in time.
    pub(super) fn expire(&mut self, now: Instant) {
        while self.next_deadline().is_some_and(|deadline| deadline <= now) {
            match self.deadlines.pop_first() {
                Some((_, Layer::Heard, id)) => self.forget(&id, Cause::Expired),
                Some((_, Layer::Own, id)) => {
                    self.own.entry(id.clone()).and_modify(|own| own.renewal = None);
                    self.release(&id, Some(Duration::ZERO));
                }
                Some((_, Layer::Echo, id)) => {
                    self.end_echo(&id);
                    self.refresh(&id, Cause::Deleted);
                }
                None => {}
            }
        }
    }

    /// When the record was last renewed in this process, unless the cluster or a holder vouches for it.
    pub(super) fn last_seen(&self, id: &RecordId, now: i64) -> Option<i64> {
        match self.own.get(id) {
            Some(own) => Some(own.renewal.map_or(now, |renewal| renewal.seen)),
            None if self.stored.contains_key(id) => None,
            // A record without a deadline describes this process.
            None => self.heard.get(id).map(|(_, renewal)| renewal.deadline.map_or(now, |_| renewal.seen)),
        }
    }

    /// Starts to track writes, beginning with all own records.
    pub(super) fn connect(&mut self) {
        let puts = self.own.iter().map(|(id, own)| (id.clone(), Write::Put(own.record.clone(), own.ttl)));
        self.pending = Some(puts.collect());
    }

    pub(super) fn disconnect(&mut self) {
        self.pending = None;
    }

    pub(super) fn has_writes(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| !pending.is_empty())
    }

    pub(super) fn take_writes(&mut self, limit: usize) -> Vec<(RecordId, Write)> {
        std::iter::from_fn(|| self.pending.as_mut()?.pop_first()).take(limit).collect()
    }

    /// Queues a failed write again, unless a newer one has replaced it.
    pub(super) fn retry(&mut self, id: RecordId, write: Write) {
        if let Some(pending) = &mut self.pending {
            pending.entry(id).or_insert(write);
        }
    }

    /// The TTLs of the own records, ascending.
    pub(super) fn ttls(&self) -> impl Iterator<Item = Duration> {
        self.ttls.keys().copied()
    }

    fn rewrite(&mut self, id: &RecordId) {
        if let Some((pending, own)) = self.pending.as_mut().zip(self.own.get(id)) {
            pending.insert(id.clone(), Write::Put(own.record.clone(), own.ttl));
        }
    }

    fn end_echo(&mut self, id: &RecordId) {
        let deadline = self.echoes.remove(id);
        self.reschedule(Layer::Echo, id, deadline, None);
    }

    fn decrement_ttl_count(&mut self, ttl: Duration) {
        match self.ttls.get_mut(&ttl) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.ttls.remove(&ttl)),
        }
    }

    fn reschedule(&mut self, layer: Layer, id: &RecordId, before: Option<Instant>, deadline: Option<Instant>) {
        if let Some(before) = before {
            self.deadlines.remove(&(before, layer, id.clone()));
        }
        self.deadlines.extend(deadline.map(|deadline| (deadline, layer, id.clone())));
    }

    /// The record that is visible under `id`.
    fn resolve(&self, id: &RecordId) -> Option<Record> {
        let own = self.own.get(id).map(|own| &own.record);
        let stored = self.stored.get(id).filter(|_| !self.echoes.contains_key(id));
        match (own, stored) {
            // The holder knows the labels first; the address is added on the way to the cluster.
            (Some(Record::Host(own)), Some(Record::Host(stored))) => {
                Some(HostRecord { address: own.address.or(stored.address), ..HostRecord::clone(own) }.into())
            }
            // An operator may have drained the stored instance.
            _ => self.derived.get(id).or(stored).or(own).or(self.heard.get(id).map(|(record, _)| record)).cloned(),
        }
    }

    pub(super) fn set_fallback_address(&mut self, host: &RecordId, address: IpAddr) {
        if self.fallback_addresses.insert(host.clone(), address) != Some(address) {
            self.refresh(host, Cause::Deleted);
        }
    }

    /// The record as the snapshot shows it.
    fn shown(&self, id: &RecordId) -> Option<Record> {
        let record = self.resolve(id)?;
        if let Record::Host(host) = &record
            && let Some(address) = self.fallback_addresses.get(id)
            && host.ip().is_none()
        {
            return Some(HostRecord { address: Some(*address), ..HostRecord::clone(host) }.into());
        }
        Some(record)
    }

    /// Brings the snapshot up to date for `id`. `cause` applies if the record is gone.
    fn refresh(&mut self, id: &RecordId, cause: Cause) {
        if let Some(own) = self.own.get_mut(id) {
            let growth = own.record.footprint().saturating_sub(self.stored.get(id).map_or(0, Record::footprint));
            self.growth = self.growth - mem::replace(&mut own.growth, growth) + growth;
        }

        match self.derived.get(id).or(self.heard.get(id).map(|(record, _)| record)) {
            Some(Record::Instance(instance)) if self.unstored.get(id) != Some(instance) => {
                self.unstored.insert_mut(id.clone(), instance.clone());
            }
            None if self.unstored.contains_key(id) => drop(self.unstored.remove_mut(id)),
            _ => {}
        }

        let before = self.snapshot.get(id);
        let now = self.shown(id);
        if before == now {
            return;
        }

        let is_derived = self.derived.contains_key(id);
        self.changes.push(Change {
            id: id.clone(),
            outcome: now.clone().ok_or(cause),
            was_up: matches!(&before, Some(Record::Instance(instance)) if instance.state == State::Up),
            is_derived: if now.is_some() { is_derived } else { self.snapshot.is_derived(id) },
        });
        self.snapshot.set(id, now.clone(), is_derived);

        let derived_before = derived_from(before);
        let derived_now = derived_from(now);
        for id in derived_before.keys() {
            self.derived.remove(id);
        }
        self.derived.extend(derived_now.clone());
        derived_before.keys().chain(derived_now.keys()).for_each(|id| self.refresh(id, cause));
    }
}

fn derived_from(record: Option<Record>) -> BTreeMap<RecordId, Record> {
    let Some(Record::Host(host)) = record else { return BTreeMap::new() };
    host.instances().into_iter().map(Record::from).map(|record| (record.id(), record)).collect()
}

#[cfg(test)]
#[path = "table_test.rs"]
mod tests;
