//! Decides which records of the other members this process shows. No I/O and no clock.

use std::collections::{BTreeMap, BTreeSet};

use super::identity::MemberId;
use super::members::{Health, Member, Members, Millis};
use crate::{HostRecord, Instance, Record, RecordId, Source};

/// What the registry has to be told.
#[derive(Debug, PartialEq)]
pub(super) enum Update {
    /// The record, and when its member was last known to be alive.
    Put(Record, Millis),
    /// Its member no longer has it.
    Delete(RecordId),
    /// Its member is dead.
    Expire(Record),
}

pub(super) struct View {
    is_local_source: fn(&str) -> bool,
    /// What is registered here or in this cluster. It hides the copies of other members.
    local: BTreeSet<RecordId>,
    /// When local records were removed. Other nodes of the cluster publish them too, so a copy counts only if its
    /// member has had a heartbeat since.
    removed: BTreeMap<RecordId, Millis>,
    shown: BTreeMap<RecordId, (Record, MemberId)>,
}

impl View {
    pub(super) fn new(is_local_source: fn(&str) -> bool) -> Self {
        Self { is_local_source, local: BTreeSet::new(), removed: BTreeMap::new(), shown: BTreeMap::new() }
    }

    pub(super) fn is_shared(&self, record: &Record) -> bool {
        !matches!(record, Record::Instance(instance) if (self.is_local_source)(instance.source.as_str()))
    }

    pub(super) fn set_local(&mut self, local: BTreeSet<RecordId>, now: Millis) {
        self.removed.extend(self.local.difference(&local).map(|id| (id.clone(), now)));
        self.local = local;
    }

    /// The changes since the last call. With `renews`, unchanged records are put again.
    pub(super) fn update(&mut self, members: &Members, renews: bool, now: Millis) -> Vec<Update> {
        let mut living: Vec<_> =
            members.others().iter().filter(|(_, member)| member.health(now) != Health::Dead).collect();
        living.sort_by_key(|(id, member)| (member.health(now), **id));
        let oldest = living.iter().map(|(_, member)| member.seen).min().unwrap_or(now);
        self.removed.retain(|_, removed| *removed >= oldest);

        let mut before = std::mem::take(&mut self.shown);
        let mut updates = Vec::new();
        // If several members have a record, it stays with the one that had it first, for as long as that one is alive.
        for only_holders in [true, false] {
            for (member_id, member) in
                living.iter().filter(|(_, member)| !only_holders || member.health(now) == Health::Alive)
            {
                for record in member.records.iter().flat_map(|records| records.iter()) {
                    let id = record.id();
                    if self.shown.contains_key(&id)
                        || (only_holders && before.get(&id).is_none_or(|(_, holder)| holder != *member_id))
                    {
                        continue;
                    }
                    let is_stale = self.removed.get(&id).is_some_and(|removed| member.seen <= *removed);
                    if is_stale || self.local.contains(&id) || !self.is_shared(record) {
                        continue;
                    }

                    let record = as_seen_from_here(record, member);
                    if before.remove(&id).is_none_or(|(shown, _)| renews || shown != record) {
                        updates.push(Update::Put(record.clone(), member.seen));
                    }
                    self.shown.insert(id, (record, **member_id));
                }
            }
        }

        updates.extend(before.into_iter().map(|(id, (record, member))| {
            match members.others().get(&member).is_some_and(|member| member.health(now) != Health::Dead) {
                true => Update::Delete(id),
                false => Update::Expire(record),
            }
        }));
        updates
    }
}

fn as_seen_from_here(record: &Record, member: &Member) -> Record {
    match record {
        // By its source, the NATS bus knows that the host is not this cluster's.
        Record::Host(host) => {
            let address = host.address.or(member.address.map(|address| address.ip()));
            HostRecord { address, source: Source::gossip(), ..HostRecord::clone(host) }.into()
        }
        // A node of another cluster.
        Record::Instance(instance) if instance.node.is_some() => {
            Instance { node: None, ..Instance::clone(instance) }.into()
        }
        _ => record.clone(),
    }
}
