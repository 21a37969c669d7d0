//! Stores this node's automatic bans in bounded batches. The leader deletes the bans that have ended.

use std::time::Duration;

use roo_kv::{Compare, Expect, Op, Store, Test, Txn};
use roo_proxy::BanCause;
use serde_json::json;

use super::enforce::BanCache;
use crate::context::Context;
use crate::store::{clock, keys, singleton};

const BATCH_MAX: usize = 250;
const BATCH_PAUSE: Duration = Duration::from_millis(250);
const DELETE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn start(context: &mut Context<'_>, bans: &BanCache) {
    let store = context.store.clone();
    context.spawn(write(store.clone(), bans.clone()));
    let bans = bans.clone();
    context.spawn(singleton::on_leader(store.clone(), move || delete_ended(store.clone(), bans.clone())));
}

async fn write(store: Store, bans: BanCache) {
    loop {
        bans.wait_for_unwritten().await;
        let batch: Vec<_> =
            bans.table().unwritten.iter().take(BATCH_MAX).map(|(target, record)| (*target, record.clone())).collect();
        let puts = batch.iter().map(|(target, record)| Op::Put {
            key: keys::ban(BanCause::Automatic.as_str(), target),
            value: json!(record).to_string().into(),
            lease: None,
        });
        let txn = Txn { success: puts.collect(), ..Txn::default() };
        match store.txn(txn).await {
            Ok(outcome) => {
                bans.applied(outcome.revision).await;
                for (target, record) in &batch {
                    let is_same = bans.table().unwritten.get(target) == Some(record);
                    if is_same {
                        bans.drop_unwritten(target);
                    }
                }
            }
            Err(error) => tracing::debug!(%error, "cannot store automatic bans yet; they hold on this node"),
        }
        tokio::time::sleep(BATCH_PAUSE).await;
    }
}

async fn delete_ended(store: Store, bans: BanCache) {
    let mut pause = DELETE_INTERVAL;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, DELETE_INTERVAL)).await;
        let mut txn = Txn::default();
        for (key, revision) in bans.table().ended(clock::deletable_from(), clock::now().as_second()).take(BATCH_MAX) {
            // The network may have been banned again.
            txn.compare.push(Compare { key: key.clone(), test: Test::Expect(Expect::Revision(revision)) });
            txn.success.push(Op::Delete { key });
        }
        let count = txn.success.len();
        if count > 0 && store.txn(txn).await.is_ok() && count == BATCH_MAX {
            pause = BATCH_PAUSE;
        }
    }
}
