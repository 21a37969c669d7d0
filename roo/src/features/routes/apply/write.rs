//! Writes a plan: in one transaction if it fits, and otherwise in several while other applies wait.
//!
//! Every transaction compares and rewrites [`keys::last_apply`], so applies are serialised. Between two transactions that
//! key has a lease, which frees it if this node stops.

use std::time::Duration;

use bytes::Bytes;
use roo_kv::{Compare, Expect, Key, LeaseId, Op, Revision, TXN_BYTES_MAX, TXN_OPS_MAX, Test, Txn};

use super::plan::{Step, put};
use super::{Applier, Caller, Error};
use crate::features::routes::apply::model::EntryKind;
use crate::features::routes::level;
use crate::store::keys;

/// The operations on entries in one transaction. The rest are for the author and the two markers.
const OPS_MAX: usize = TXN_OPS_MAX - 3;
/// Leaves room for those, and for what the store adds to each operation.
const BYTES_MAX: usize = TXN_BYTES_MAX - (128 << 10);
const LEASE_TTL: Duration = Duration::from_secs(15);

impl Applier {
    /// Returns the last revision, once this node serves it; `None` if a condition failed. `seen` is the revision of
    /// [`keys::last_apply`], and `written` counts the steps that were made.
    pub(super) async fn write(
        &self,
        steps: &[Step],
        seen: Option<Revision>,
        caller: &dyn Caller,
        written: &mut usize,
    ) -> Result<Option<Revision>, Error> {
        let added: usize = steps.iter().filter(|step| step.seen.is_none()).map(size).sum();
        let (bytes, max) = (self.store.state_bytes() + added, self.store_bytes);
        if bytes >= max && steps.iter().any(|step| matches!(step.ops[0], Op::Put { .. })) {
            return Err(Error::Full { bytes, max });
        }
        caller.before_write(steps.iter().map(|step| step.ops[0].clone()).collect());
        let batches = batches(steps);
        let lease = if batches.len() > 1 { Some(self.store.lease_grant(LEASE_TTL).await?) } else { None };
        let outcome = self.write_batches(&batches, seen, lease, caller, written).await;
        if let Some(lease) = lease {
            // If this fails, the lease expires.
            let _ = self.store.lease_revoke(lease).await;
        }
        if let (Ok(Some(revision)), Some(last)) = (&outcome, steps.last()) {
            self.routes.state_after(&last.key, *revision).await;
        }
        outcome
    }

    async fn write_batches(
        &self,
        batches: &[&[Step]],
        mut seen: Option<Revision>,
        lease: Option<LeaseId>,
        caller: &dyn Caller,
        written: &mut usize,
    ) -> Result<Option<Revision>, Error> {
        for (index, steps) in batches.iter().enumerate() {
            let mut compare = vec![unchanged(keys::last_apply(), seen)];
            compare.extend(caller.precondition().map(|(key, revision)| unchanged(key, Some(revision))));
            compare.extend(steps.iter().map(|step| unchanged(step.key.clone(), step.seen)));
            let mut success: Vec<Op> = steps.iter().flat_map(|step| step.ops.iter().cloned()).collect();
            let has = |kind| steps.iter().any(|step| step.change.kind == kind);
            if has(EntryKind::Route) && level::check(&self.store).is_ok() {
                success.push(caller.author().to_op());
            }
            if has(EntryKind::Route) && has(EntryKind::Policy) {
                success.push(put(keys::joint_write(), Bytes::new()));
            }
            let lease = lease.filter(|_| index + 1 < batches.len());
            success.push(Op::Put { key: keys::last_apply(), value: Bytes::new(), lease });
            let outcome = self.store.txn(Txn { compare, success, failure: Vec::new() }).await?;
            if !outcome.succeeded {
                return Ok(None);
            }
            *written += steps.len();
            seen = Some(outcome.revision);
            if let Some(lease) = lease {
                self.store.lease_keep_alive(lease).await?;
            }
        }
        Ok(seen)
    }
}

fn batches(mut steps: &[Step]) -> Vec<&[Step]> {
    let mut batches = Vec::new();
    while !steps.is_empty() {
        let (mut ops, mut bytes) = (0, 0);
        let fits = |step: &&Step| {
            (ops, bytes) = (ops + step.ops.len(), bytes + size(step));
            ops <= OPS_MAX && bytes <= BYTES_MAX
        };
        let (batch, rest) = steps.split_at(steps.iter().take_while(fits).count().max(1));
        batches.push(batch);
        steps = rest;
    }
    batches
}

/// With the key of its condition.
fn size(step: &Step) -> usize {
    let value = |op: &Op| if let Op::Put { value, .. } = op { value.len() } else { 0 };
    step.key.as_str().len() * (1 + step.ops.len()) + step.ops.iter().map(value).sum::<usize>()
}

pub(super) fn unchanged(key: Key, seen: Option<Revision>) -> Compare {
    Compare { key, test: Test::Expect(seen.map_or(Expect::Absent, Expect::Revision)) }
}
