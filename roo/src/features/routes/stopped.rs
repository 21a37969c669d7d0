//! The routes of stopped containers and Swarm services. Any other writer may replace them.
//!
//! Only the node that writes such a route knows that its service is stopped, so it lists these routes in the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use roo_docker::OutageSummary;
use roo_kv::{Batch, Entry, Key, LeaseId, ReadLevel, Revision, Scan, Store};
use serde::{Deserialize, Serialize};

use crate::store::{keys, mirror};

/// These keep a list below the limit for a value.
const RULES_MAX: usize = 500;
const OUTAGES_MAX: usize = 200;

/// The list of one writer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoppedList {
    /// Each key with its revision, so that an outdated list does not cover the route of a successor.
    rules: BTreeMap<String, u64>,
    /// Why the containers are stopped.
    outages: Vec<OutageSummary>,
}

impl StoppedList {
    pub(crate) fn new<'a>(
        rules: impl Iterator<Item = (&'a Key, Revision)>,
        outages: impl Iterator<Item = OutageSummary>,
    ) -> Self {
        Self {
            rules: rules.take(RULES_MAX).map(|(key, revision)| (key.to_string(), revision.0)).collect(),
            outages: outages.take(OUTAGES_MAX).collect(),
        }
    }

    /// The value to store; `None` if the list is empty.
    pub(crate) fn value(&self) -> Option<Bytes> {
        (*self != Self::default()).then(|| serde_json::json!(self).to_string().into())
    }
}

/// The lists of all writers, each with its lease.
#[derive(Debug, Default)]
pub(crate) struct Stopped(BTreeMap<Key, (StoppedList, Option<LeaseId>)>);

impl Stopped {
    /// As far as this node has them.
    pub(crate) async fn read(store: &Store) -> Self {
        let page = store.scan(Scan::prefix(keys::STOPPED_PREFIX), ReadLevel::Stale).await;
        let entries = page.map(|page| page.entries).unwrap_or_default().into_iter();
        Self(entries.filter_map(|(key, entry)| Some((key, decode(&entry)?))).collect())
    }

    /// Follows a watch of [`keys::STOPPED_PREFIX`].
    pub(crate) fn apply(&mut self, batch: Batch) {
        mirror::apply(&mut self.0, batch, |_, entry| decode(&entry));
    }

    /// Whether this revision of a route belongs to a stopped service.
    pub(crate) fn has_route(&self, key: &Key, revision: Revision) -> bool {
        self.0.values().any(|(list, _)| list.rules.get(key.as_str()) == Some(&revision.0))
    }

    pub(crate) fn lease_of(&self, key: &Key) -> Option<LeaseId> {
        self.0.get(key)?.1
    }

    /// Whether `list` must be written under `key`, or deleted if it is empty.
    pub(crate) fn is_outdated(&self, key: &Key, list: &StoppedList, lease: LeaseId) -> bool {
        match self.0.get(key) {
            Some((stored, bound_to)) => stored != list || *bound_to != Some(lease),
            None => *list != StoppedList::default(),
        }
    }

    /// The outages in all lists but the one under `own`.
    pub(crate) fn outages_except<'a>(&'a self, own: &'a Key) -> impl Iterator<Item = &'a OutageSummary> {
        self.0.iter().filter(move |(key, _)| *key != own).flat_map(|(_, (list, _))| &list.outages)
    }
}

fn decode(entry: &Entry) -> Option<(StoppedList, Option<LeaseId>)> {
    Some((serde_json::from_slice(&entry.value).ok()?, entry.lease))
}
