//! All bans that a node knows, in memory. Times are Unix seconds, so a ban ends without a write.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use jiff::Timestamp;
use roo_kv::{Batch, Event, Key, Revision};
use roo_proxy::{BanCause, IpNet};
use serde::{Deserialize, Serialize};

use super::decisions::Chunk;
use crate::features::bans::model::Ban;
use crate::input::address;
use crate::store::{clock, keys};

pub(super) const CAUSES: [BanCause; 3] = [BanCause::Manual, BanCause::Automatic, BanCause::CrowdSec];

/// Bounds what clients can make every node store.
const AUTOMATIC_MAX: usize = 20_000;

/// Whom a manual or automatic ban keeps from what. Its text is the name in the ban's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub(super) network: IpNet,
    /// For a ban from one route, a hash of its rule, which may be as long as a whole key. [`Record::by`] has the rule.
    route: Option<u64>,
}

impl Target {
    pub(super) fn new(network: IpNet, rule: Option<&str>) -> Target {
        let hash = |rule: &str| digest(&SHA256, rule.as_bytes()).as_ref().first_chunk().copied().unwrap_or_default();
        Target { network, route: rule.map(hash).map(u64::from_be_bytes) }
    }

    fn parse(text: &str) -> Option<Target> {
        Some(match text.split_once('@') {
            Some((network, route)) => Target { network: network.parse().ok()?, route: Some(route.parse().ok()?) },
            None => Target::new(text.parse().ok()?, None),
        })
    }

    fn view(self, cause: BanCause, record: &Record) -> BanView<'_> {
        BanView { route: self.route.map(|_| record.by.as_str()), ..record.view(cause, self.network) }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.network)?;
        self.route.map_or(Ok(()), |route| write!(f, "@{route}"))
    }
}

/// The stored value of a manual or automatic ban, in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// A token's name, or a rule.
    pub(crate) by: String,
    pub(crate) reason: String,
    pub(crate) since: i64,
    pub(crate) until: Option<i64>,
    #[serde(skip)]
    loaded: clock::Loaded,
}

impl Record {
    /// A ban from `now`. Its end is rounded up.
    pub(crate) fn new(by: &str, reason: String, duration: Option<Duration>, now: Timestamp) -> Record {
        let end = |duration| now.saturating_add(duration).unwrap_or(Timestamp::MAX);
        let until = duration.map(end).map(|end| end.as_second() + i64::from(end.subsec_nanosecond() > 0));
        Record { by: by.to_owned(), reason, since: now.as_second(), until, loaded: clock::Loaded::default() }
    }

    /// [`Self::until`], unless a clock that was ahead has written that.
    pub(super) fn end(&self) -> Option<i64> {
        self.until.map(|until| self.loaded.end(self.since, until))
    }

    pub(crate) fn view(&self, cause: BanCause, network: IpNet) -> BanView<'_> {
        BanView {
            network,
            cause,
            route: None,
            by: &self.by,
            reason: &self.reason,
            since: Some(self.since),
            until: self.end(),
        }
    }
}

/// A ban of any cause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BanView<'a> {
    pub(crate) network: IpNet,
    pub(crate) cause: BanCause,
    /// The rule, if the ban is from one route only.
    pub(crate) route: Option<&'a str>,
    pub(crate) by: &'a str,
    pub(crate) reason: &'a str,
    pub(crate) since: Option<i64>,
    pub(crate) until: Option<i64>,
}

impl BanView<'_> {
    fn holds_at(&self, now: i64) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    pub(crate) fn describe(&self) -> Ban {
        let time = |second| Timestamp::from_second(second).unwrap_or(Timestamp::MAX).into();
        Ban {
            network: address::network_text(self.network),
            cause: self.cause.as_str().to_owned(),
            route: self.route.map(str::to_owned),
            by: self.by.to_owned(),
            reason: self.reason.to_owned(),
            since: self.since.map(time),
            until: self.until.map(time),
        }
    }
}

#[derive(Default)]
pub(crate) struct Table {
    manual: BTreeMap<Target, (Record, Revision)>,
    automatic: BTreeMap<Target, (Record, Revision)>,
    /// Automatic bans of this node that are not stored yet.
    pub(super) unwritten: BTreeMap<Target, Record>,
    pub(super) chunks: BTreeMap<u8, Arc<Chunk>>,
    /// The networks whose ban was removed before its end. The proxy has yet to forget their failures.
    pub(super) removed: Vec<IpNet>,
    /// The causes that the proxy has yet to be told.
    pub(super) changed: BTreeSet<BanCause>,
}

impl Table {
    pub(super) fn apply(&mut self, batch: Batch) {
        if batch.reset {
            (self.manual, self.automatic, self.chunks) = Default::default();
            self.changed.extend(CAUSES);
        }
        for event in batch.events {
            let (key, entry) = match event {
                Event::Put { key, entry, .. } => (key, Some(entry)),
                Event::Delete { key, .. } => (key, None),
            };
            if self.set(&key, entry).is_none() {
                tracing::warn!(%key, "ignoring a stored ban that this release cannot read");
            }
        }
    }

    fn set(&mut self, key: &Key, entry: Option<roo_kv::Entry>) -> Option<()> {
        let (cause, name) = keys::ban_of(key)?;
        let cause = CAUSES.into_iter().find(|known| known.as_str() == cause)?;
        self.changed.insert(cause);
        if cause == BanCause::CrowdSec {
            let number = name.parse().ok()?;
            match entry {
                Some(entry) => self.chunks.insert(number, Arc::new(postcard::from_bytes(&entry.value).ok()?)),
                None => self.chunks.remove(&number),
            };
            return Some(());
        }
        let (target, bans) =
            (Target::parse(name)?, if cause == BanCause::Manual { &mut self.manual } else { &mut self.automatic });
        match entry {
            Some(entry) => bans.insert(target, (serde_json::from_slice(&entry.value).ok()?, entry.mod_revision)),
            None => bans.remove(&target).inspect(|(record, _)| {
                let is_early = target.view(cause, record).holds_at(clock::now().as_second());
                self.removed.extend(is_early.then_some(target.network));
            }),
        };
        Some(())
    }

    /// Adds an automatic ban. Returns `None` if the target has one, and otherwise whether there was room.
    pub(super) fn add_automatic(&mut self, target: Target, record: Record) -> Option<bool> {
        let known = self.unwritten.get(&target).or(self.automatic.get(&target).map(|(record, _)| record));
        if known.is_some_and(|known| known.end() > Some(record.since)) {
            return None;
        }
        let has_room = self.automatic.len() + self.unwritten.len() < AUTOMATIC_MAX;
        if has_room {
            self.unwritten.insert(target, record);
            self.changed.insert(BanCause::Automatic);
        }
        Some(has_room)
    }

    /// The bans of one cause that hold at `now`.
    pub(super) fn of(&self, cause: BanCause, now: i64) -> impl Iterator<Item = BanView<'_>> {
        let bans: Box<dyn Iterator<Item = BanView<'_>>> = match cause {
            BanCause::Manual => Box::new(views(&self.manual, cause)),
            BanCause::Automatic => {
                let stored = self.automatic.iter().map(|(target, (record, _))| (target, record));
                let stored = stored.filter(|(target, _)| !self.unwritten.contains_key(*target));
                Box::new(stored.chain(&self.unwritten).map(move |(target, record)| target.view(cause, record)))
            }
            _ => Box::new(self.chunks.values().flat_map(|chunk| chunk.views())),
        };
        bans.filter(move |ban| ban.holds_at(now))
    }

    /// The bans that hold now, manual ones first.
    pub(crate) fn all(&self) -> impl Iterator<Item = BanView<'_>> {
        let now = clock::now().as_second();
        CAUSES.into_iter().flat_map(move |cause| self.of(cause, now))
    }

    /// The bans that hold now and cover `address`.
    pub(crate) fn covering(&self, address: IpAddr) -> impl Iterator<Item = BanView<'_>> {
        self.all().filter(move |ban| ban.network.contains(&address))
    }

    /// The targets of the automatic bans that exactly this network may have.
    pub(super) fn automatic_targets(&self, network: IpNet) -> BTreeSet<Target> {
        let known = self.automatic.keys().chain(self.unwritten.keys()).filter(|target| target.network == network);
        known.copied().chain([Target::new(network, None)]).collect()
    }

    pub(crate) fn manual_count(&self) -> usize {
        self.manual.len()
    }

    /// The keys and revisions of the manual and automatic bans that have ended, at `from` or later. Automatic bans that
    /// ended earlier are included when their room is needed.
    pub(super) fn ended(&self, from: i64, now: i64) -> impl Iterator<Item = (Key, Revision)> {
        let stored = [(BanCause::Manual, &self.manual), (BanCause::Automatic, &self.automatic)];
        stored.into_iter().flat_map(move |(cause, bans)| {
            let from = if cause == BanCause::Automatic && bans.len() > AUTOMATIC_MAX / 2 { 0 } else { from };
            let has_ended = move |record: &Record| record.end().is_some_and(|end| (from..=now).contains(&end));
            let ended = bans.iter().filter(move |(_, (record, _))| has_ended(record));
            ended.map(move |(target, (_, revision))| (keys::ban(cause.as_str(), target), *revision))
        })
    }
}

fn views(bans: &BTreeMap<Target, (Record, Revision)>, cause: BanCause) -> impl Iterator<Item = BanView<'_>> {
    bans.iter().map(move |(target, (record, _))| target.view(cause, record))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn record(now: i64) -> Record {
        let now = Timestamp::from_second(now).expect("a time");
        Record::new("a", String::new(), Some(Duration::from_millis(1500)), now)
    }

    fn network(number: u32) -> Target {
        Target::new(IpAddr::from(Ipv4Addr::from_bits(number)).into(), None)
    }

    #[test]
    fn a_flood_of_automatic_bans_is_bounded_and_evicts_nothing() {
        let mut table = Table::default();
        table.manual.insert(network(0), (record(100), Revision(1)));
        let added = (0..100_000).filter(|number| table.add_automatic(network(*number), record(100)) == Some(true));
        assert_eq!(added.count(), AUTOMATIC_MAX);
        assert_eq!(table.add_automatic(network(0), record(101)), None);
        let counts = |now| CAUSES.map(|cause| table.of(cause, now).count());
        assert_eq!((counts(101), counts(102)), ([1, AUTOMATIC_MAX, 0], [0, 0, 0]));
        assert_eq!([(0, 101), (0, 102), (103, 103)].map(|(from, now)| table.ended(from, now).count()), [0, 1, 0]);
    }
}
