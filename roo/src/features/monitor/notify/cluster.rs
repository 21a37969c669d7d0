//! Reports the problems of certificates, routes and nodes, on the node that holds the lock.

use std::time::Duration;

use roo_kv::{Op, ReadLevel};
use tokio_util::sync::CancellationToken;

use super::debounce::Debounce;
use super::outbox::{Backoff, Outbox};
use super::{Notifier, QUEUED};
use crate::features::monitor::finding::{Finding, Severity};
use crate::features::monitor::{Monitor, Selection};
use crate::features::routes::{State, Stored};
use crate::store::lock::{Fenced, Lock, Locks};
use crate::store::{keys, singleton};

const LOCK: &str = "notify";
/// The feature level from which nodes know the stored outbox.
const LEVEL: u8 = keys::level::NOTIFY;
/// The lock of a lost node expires after this many intervals, but not before [`LOCK_TTL_MIN`].
const LOCK_TTL_INTERVALS: u32 = 3;
const LOCK_TTL_MIN: Duration = Duration::from_secs(5);

pub(super) async fn run(notifier: Notifier, stopping: CancellationToken) {
    let ttl = (notifier.interval * LOCK_TTL_INTERVALS).max(LOCK_TTL_MIN);
    stopping.run_until_cancelled(tokio::time::sleep(notifier.interval)).await;
    singleton::with_lock(
        notifier.monitor.store.clone(),
        LOCK.to_owned(),
        LEVEL,
        ttl,
        stopping.clone(),
        move |locks, lock| {
            let (notifier, stopping) = (notifier.clone(), stopping.clone());
            async move {
                let _reset = ResetQueued;
                report(&notifier, &locks, &lock, &stopping).await;
            }
        },
    )
    .await;
}

/// Only the holder of the lock reports the length of the queue.
struct ResetQueued;

impl Drop for ResetQueued {
    fn drop(&mut self) {
        metrics::gauge!(QUEUED).set(0);
    }
}

/// Returns when the lock is lost, the outbox cannot be read, or the node stops.
async fn report(notifier: &Notifier, locks: &Locks, lock: &Lock, stopping: &CancellationToken) {
    let (monitor, key) = (&notifier.monitor, keys::notify());
    let Ok(entry) = monitor.store.get(&key, ReadLevel::Linearizable).await else { return };
    let mut stored: Outbox = entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default();
    let (mut outbox, mut debounce, mut backoff) = (stored.clone(), Debounce::new(notifier.checks), Backoff::default());
    loop {
        let Some(problems) = stopping.run_until_cancelled(open_problems(monitor, &outbox)).await else { return };
        let status = monitor.store.status();
        // Without a quorum the list is incomplete, and another node may have the lock.
        if status.is_ready() {
            outbox.update(&problems, &mut debounce, |problem| {
                let is_member = status.members.iter().any(|member| problem.subject == Some(member.id.to_string()));
                if problem.check == "node" && !is_member {
                    problem.message.push_str("; it was removed from the cluster");
                } else if rule_of(problem).is_some_and(|rule| route(&monitor.routes.state(), rule).is_none()) {
                    problem.message.push_str("; the route was removed");
                }
            });
            // A message is stored before it is sent, and its removal before the next one is.
            loop {
                if outbox != stored {
                    let value = serde_json::to_vec(&outbox).unwrap_or_default().into();
                    match locks.write(lock, [], vec![Op::Put { key: key.clone(), value, lease: None }]).await {
                        Ok(Fenced::Written(_)) => stored = outbox.clone(),
                        Ok(_) => return,
                        Err(error) => break tracing::debug!(%error, "cannot store the notifications"),
                    }
                }
                metrics::gauge!(QUEUED).set(outbox.queue.len() as f64);
                if stopping.is_cancelled() || !outbox.deliver(notifier, &mut backoff).await {
                    break;
                }
            }
        }
        stopping.run_until_cancelled(tokio::time::sleep(notifier.interval)).await;
    }
}

/// The current problems, and the reported ones of routes that have not recovered. An edit, a pause, a restart or a worse
/// problem removes a route's finding too.
async fn open_problems(monitor: &Monitor, outbox: &Outbox) -> Vec<Finding> {
    let mut problems = monitor.attention(&Selection::All).await;
    problems.retain(is_reported);
    let is_gone = |old: &&Finding| !problems.iter().any(|new| new.check == old.check && new.subject == old.subject);
    let gone: Vec<_> = outbox.reported.values().filter(is_gone).filter_map(|old| Some((rule_of(old)?, old))).collect();
    if gone.is_empty() {
        return problems;
    }
    let selection = Selection::Prefixes(gone.iter().map(|(rule, _)| (*rule).to_owned()).collect());
    let (statuses, state) = (monitor.statuses(&selection).await, monitor.routes.state());
    for (rule, old) in gone {
        if route(&state, rule).is_some_and(|stored| !statuses.has_recovered(&old.check, &state, rule, stored)) {
            problems.push(old.clone());
        }
    }
    problems
}

fn rule_of(finding: &Finding) -> Option<&str> {
    finding.subject.as_deref().filter(|_| matches!(finding.check.as_str(), "instances" | "errors" | "route"))
}

fn route<'a>(state: &'a State, rule: &str) -> Option<&'a Stored> {
    state.routes.get(&keys::rule(&rule.parse().ok()?))
}

fn is_reported(finding: &Finding) -> bool {
    match finding.check.as_str() {
        "backup" | "certificate" | "errors" | "update" => true,
        "instances" | "node" | "route" => finding.severity == Severity::Error,
        _ => false,
    }
}
