//! Who has changed pauses, named policies and manual bans.
//!
//! They have no versions to roll back to. So the transaction that makes such a change also stores a short record of it, without
//! secrets. The leader deletes the oldest records.

use std::time::Duration;

use roo_kv::{Key, Op, ReadLevel, Store, TXN_OPS_MAX, Txn};
use roo_route::RuleKey;
use roo_route::policy::{NamedPolicy, PolicyName};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Author;
use crate::features::routes::apply::diff;
use crate::features::routes::change::policy_of;
use crate::features::routes::model::{ChangeKind, RecordedChange};
use crate::features::routes::pause::Target;
use crate::features::routes::{State, value};
use crate::model::{Time, name_of};
use crate::store::vault::Vault;
use crate::store::{clock, keys, scan_all};

/// Each kind has its own limit, so that a script that adds bans does not displace the changes of policies.
const RECORDS_PER_KIND_MAX: usize = 500;
/// Further changes of one transaction are left out.
const RECORD_BYTES_MAX: usize = 64 << 10;
const PRUNE_PAUSE: Duration = Duration::from_secs(5);

/// The changes of one transaction. It is stored, so new fields need a default.
#[derive(Serialize, Deserialize)]
struct StoredChanges {
    kind: ChangeKind,
    author: Author,
    items: Vec<Item>,
}

/// The change of one pause, policy or ban.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Item {
    subject: String,
    action: String,
    fields: Vec<String>,
    /// For a policy: its `hosts` and `except` before and after the change, each as a JSON document.
    hosts: Vec<String>,
}

impl Item {
    pub(crate) fn new(subject: impl ToString, action: &str) -> Self {
        Self { subject: subject.to_string(), action: action.to_owned(), ..Self::default() }
    }

    /// `None` if nothing changes. `before` is the state before the write.
    fn of_policy(before: &State, name: &PolicyName, new: Option<&NamedPolicy>) -> Option<Self> {
        let old = before.policy(name);
        let action = match (before.policies.contains_key(name), new) {
            (false, Some(_)) => "added",
            (true, Some(_)) if old != new => "changed",
            (true, None) => "removed",
            _ => return None,
        };

        let [old_document, new_document] = [old, new].map(|it| it.map(value::policy_document).unwrap_or_default());
        let fields = diff::fields(&old_document, &new_document).into_iter().map(|change| change.field).collect();
        let mut hosts: Vec<String> = [old, new].iter().filter_map(|it| Some((*it)?.hosts()?.to_json())).collect();
        hosts.dedup();
        Some(Self { fields, hosts, ..Self::new(name, action) })
    }

    fn affects(&self, kind: ChangeKind, state: &State, rule: &RuleKey) -> bool {
        let covers = |hosts: &String| {
            NamedPolicy::parse(hosts.as_bytes()).is_ok_and(|policy| policy.hosts().is_some_and(|it| it.covers(rule)))
        };
        match kind {
            ChangeKind::Pause => self.subject.parse::<Target>().is_ok_and(|target| target.covers(rule)),
            ChangeKind::Policy => {
                state.named_by(rule).iter().any(|name| name.as_str() == self.subject) || self.hosts.iter().any(covers)
            }
            ChangeKind::Ban => false,
        }
    }
}

/// The operation that records the `items` of a transaction. `None` if there are none, or while a node of 0.13.0 is a member.
pub(crate) fn record(store: &Store, kind: ChangeKind, author: Author, mut items: Vec<Item>) -> Option<Op> {
    if items.is_empty() || store.feature_level() < keys::level::CHANGE_PREFIX {
        return None;
    }

    let mut bytes = 0;
    items.retain(|item| {
        let fits = bytes < RECORD_BYTES_MAX;
        bytes += json!(item).to_string().len();
        fits
    });

    // The keys of one kind sort by time.
    let name = format!("{}{:017}-{:08x}", prefix(kind), clock::since_epoch().as_micros(), fastrand::u32(..));
    let value = json!(StoredChanges { kind, author, items }).to_string().into();
    Some(Op::Put { key: Key::try_from(name).ok()?, value, lease: None })
}

/// As [`record`], for the named policies that `ops` write. `before` is the state before the write.
pub(crate) fn record_policies(store: &Store, vault: &Vault, before: &State, author: Author, ops: &[Op]) -> Option<Op> {
    let item = |op: &Op| match op {
        Op::Put { key, value, .. } => {
            let name = policy_of(key)?;
            Item::of_policy(before, &name, Some(&value::decode_policy(vault, key, value).ok()?))
        }
        Op::Delete { key } => Item::of_policy(before, &policy_of(key)?, None),
        _ => None,
    };
    record(store, ChangeKind::Policy, author, ops.iter().filter_map(item).collect())
}

/// This node's copy of the changes that affect a `rule`, or of all changes. Newest first.
pub(crate) async fn list(
    store: &Store,
    state: &State,
    rule: Option<&RuleKey>,
) -> Result<Vec<RecordedChange>, roo_kv::Error> {
    let mut changes = Vec::new();
    for (_, entry) in scan_all(store, keys::CHANGE_PREFIX, ReadLevel::Stale).await?.iter().rev() {
        let Ok(StoredChanges { kind, author, items }) = serde_json::from_slice(&entry.value) else { continue };
        let selected = items.into_iter().filter(|item| rule.is_none_or(|rule| item.affects(kind, state, rule)));

        changes.extend(selected.map(|Item { subject, action, fields, .. }| {
            let Author { by, address, via, time } = author.clone();
            let time = Time(time.unwrap_or_default());
            RecordedChange { kind, subject, action, fields, revision: entry.mod_revision.0, time, by, address, via }
        }));
    }

    // A restore writes all records again, so the revision only decides within a second.
    changes.sort_by(|a, b| (&b.time.0, b.revision).cmp(&(&a.time.0, a.revision)));
    Ok(changes)
}

/// Deletes the oldest records whenever there are new ones. Ends with the store.
pub(super) async fn prune(store: Store) {
    loop {
        // The first batch of a watch has what is stored already.
        let mut watch = store.watch(keys::CHANGE_PREFIX);
        if watch.next().await.is_err() {
            return;
        }

        for kind in [ChangeKind::Pause, ChangeKind::Policy, ChangeKind::Ban] {
            if let Err(error) = delete_oldest(&store, kind).await {
                tracing::debug!(%error, "cannot delete old changes from the history");
            }
        }

        let _ = watch.next().await;
        drop(watch);
        tokio::time::sleep(PRUNE_PAUSE).await;
    }
}

async fn delete_oldest(store: &Store, kind: ChangeKind) -> Result<(), roo_kv::Error> {
    let mut records = scan_all(store, &prefix(kind), ReadLevel::Stale).await?;
    records.truncate(records.len().saturating_sub(RECORDS_PER_KIND_MAX));

    for chunk in records.chunks(TXN_OPS_MAX) {
        let success = chunk.iter().map(|(key, _)| Op::Delete { key: key.clone() }).collect();
        store.txn(Txn { success, ..Txn::default() }).await?;
    }
    Ok(())
}

fn prefix(kind: ChangeKind) -> String {
    format!("{}{}:", keys::CHANGE_PREFIX, name_of(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn many_bans_displace_only_older_bans() {
        let dir = tempfile::tempdir().expect("a directory");
        let secret = roo_kv::Secret::from_text("the secret of the tests").expect("a secret");
        let store = crate::store::testing::start(dir.path(), secret).await;
        store.feature_level_reached(keys::level::CHANGE_PREFIX).await;

        let op = |kind, number: usize| record(&store, kind, Author::default(), vec![Item::new(number, "added")]);
        let oldest = [op(ChangeKind::Policy, 0), op(ChangeKind::Ban, 0)];
        tokio::time::sleep(Duration::from_millis(2)).await;
        let bans = (1..=RECORDS_PER_KIND_MAX).map(|number| op(ChangeKind::Ban, number));
        let success = oldest.into_iter().chain(bans).flatten().collect();
        store.txn(Txn { success, ..Txn::default() }).await.expect("a write");

        for kind in [ChangeKind::Policy, ChangeKind::Ban] {
            delete_oldest(&store, kind).await.expect("the deletion");
        }
        let changes = list(&store, &State::default(), None).await.expect("the changes");
        let kept: Vec<ChangeKind> = changes.iter().filter(|it| it.subject == "0").map(|it| it.kind).collect();
        assert_eq!((changes.len(), kept), (RECORDS_PER_KIND_MAX + 1, vec![ChangeKind::Policy]));
        store.shutdown().await;
    }
}
