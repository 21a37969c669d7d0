//! Gives the proxy the stored bans and this node's new automatic ones, and ends them on time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use roo_kv::Revision;
use roo_proxy::{BanCause, BanRequest, Control, IpNet};
use tokio::sync::{Notify, watch};

pub(crate) use super::table::Record;
use super::table::{Table, Target};
use crate::context::Context;
use crate::input::address::network_text;
use crate::store::loading::Tracked;
use crate::store::{clock, keys};

/// After an update of the proxy, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The longest wait for this node to apply a write.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's copy of the bans. Cheap to clone.
#[derive(Clone)]
pub(crate) struct BanCache(Arc<Inner>);

struct Inner {
    control: Control,
    table: Mutex<Table>,
    /// The revision that the proxy has.
    applied: watch::Sender<Revision>,
    has_unwritten: Notify,
    has_changed: Notify,
}

impl BanCache {
    pub(super) fn start(context: &mut Context<'_>) -> BanCache {
        let cache = BanCache(Arc::new(Inner {
            control: context.control.clone(),
            table: Mutex::default(),
            applied: watch::Sender::new(Revision(0)),
            has_unwritten: Notify::new(),
            has_changed: Notify::new(),
        }));
        let watch = context.loading.watch("bans", keys::BAN_PREFIX);
        context.spawn(cache.clone().enforce(watch));
        cache
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock()
    }

    /// Waits until the proxy has the change of a ban that was written at `revision`.
    pub(crate) async fn applied(&self, revision: Revision) {
        let mut applied = self.0.applied.subscribe();
        // A node that lags applies it later.
        let _ = tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|applied| *applied >= revision)).await.is_ok();
    }

    /// Drops an automatic ban that is not stored yet, and returns whether there was one.
    pub(super) fn drop_unwritten(&self, target: &Target) -> bool {
        let mut table = self.table();
        table.changed.insert(BanCause::Automatic);
        self.0.has_changed.notify_one();
        table.unwritten.remove(target).is_some()
    }

    pub(super) async fn wait_for_unwritten(&self) {
        while self.table().unwritten.is_empty() {
            self.0.has_unwritten.notified().await;
        }
    }

    /// Outlives a store that has stopped, since bans must still end.
    async fn enforce(self, mut watch: Tracked) {
        let mut is_watching = true;
        let mut set_back = clock::set_back();
        // When the next ban of each cause ends.
        let mut ends = BTreeMap::<BanCause, i64>::new();
        loop {
            let mut revision = None;
            tokio::select! {
                batch = watch.next_all(), if is_watching => match batch {
                    Ok(batch) => {
                        revision = Some(batch.revision);
                        self.table().apply(batch);
                    }
                    Err(_) => is_watching = false,
                },
                requests = self.0.control.next_ban_requests() => requests.into_iter().for_each(|it| self.add(it)),
                () = self.0.has_changed.notified() => {}
                Ok(()) = set_back.changed() => self.table().changed.extend(super::table::CAUSES),
                () = next_second(), if !ends.is_empty() => {}
            }
            let began = tokio::time::Instant::now();
            self.publish(&mut ends);
            if let Some(revision) = revision {
                self.0.applied.send_replace(revision);
            }
            tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    fn publish(&self, ends: &mut BTreeMap<BanCause, i64>) {
        let (mut table, now) = (self.table(), clock::now().as_second());
        table.removed.drain(..).for_each(|network| self.0.control.forget_failures(network.addr()));
        let mut changed = std::mem::take(&mut table.changed);
        changed.extend(ends.iter().filter(|(_, end)| **end <= now).map(|(cause, _)| *cause));
        table.unwritten.retain(|_, record| record.end() > Some(now));
        for cause in changed {
            let (mut count, mut next_end) = (0_u32, None);
            let bans = table.of(cause, now).inspect(|ban| {
                count += 1;
                next_end = next_end.into_iter().chain(ban.until).min();
            });
            let (mut of_all, mut of_routes) = (Vec::new(), BTreeMap::<String, Vec<IpNet>>::new());
            for ban in bans {
                match ban.route {
                    Some(rule) => of_routes.entry(rule.to_owned()).or_default().push(ban.network),
                    None => of_all.push(ban.network),
                }
            }
            self.0.control.set_bans(cause, of_all);
            if cause == BanCause::Automatic {
                self.0.control.set_route_bans(of_routes);
            }
            metrics::gauge!("roo_bans", "cause" => cause.as_str()).set(count);
            ends.remove(&cause);
            ends.extend(next_end.map(|end| (cause, end)));
        }
    }

    fn add(&self, request: BanRequest) {
        let BanRequest { network, rule, trigger, reason, duration, is_dry_run, is_route_only, .. } = request;
        let target = Target::new(network, is_route_only.then_some(&*rule));
        let record = Record::new(&rule, reason.clone(), Some(duration), clock::now());
        let result = if is_dry_run {
            tracing::info!(network = network_text(network), route = %rule, reason, "would ban a client (dry run)");
            "dry-run"
        } else {
            let Some(has_room) = self.table().add_automatic(target, record) else { return };
            if has_room {
                tracing::info!(network = network_text(network), route = %rule, reason, "banned a client");
                self.0.has_unwritten.notify_one();
            }
            if has_room { "banned" } else { "dropped" }
        };
        metrics::counter!("roo_automatic_bans_total", "route" => rule, "trigger" => trigger, "result" => result)
            .increment(1);
    }
}

/// Bans end at whole seconds of the system's clock, which may be set.
async fn next_second() {
    let passed = Duration::from_nanos(clock::now().subsec_nanosecond().unsigned_abs().into());
    tokio::time::sleep(Duration::from_secs(1) - passed).await;
}
