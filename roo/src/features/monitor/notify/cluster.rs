//! Reports the problems of certificates, routes and nodes, on the node that holds the lock.

use std::collections::HashSet;
use std::time::Duration;

use roo_kv::{Op, ReadLevel};
use tokio_util::sync::CancellationToken;

use super::debounce::Debounce;
use super::outbox::{Backoff, Outbox, topic};
use super::routes::rule_of;
use super::{Notifier, QUEUED, now};
use crate::features::monitor::finding::{Finding, Severity};
use crate::features::monitor::reporting_nodes::ReportingNodes;
use crate::features::monitor::{Monitor, Selection};
use crate::features::routes::{State, Stored};
use crate::store::lock::{Fenced, Lock, Locks};
use crate::store::{keys, singleton};

pub(super) const LOCK: &str = "notify";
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
    let monitor = &notifier.monitor;
    let key = keys::notify();
    let Ok(entry) = monitor.store.get(&key, ReadLevel::Linearizable).await else { return };
    let mut stored: Outbox = entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default();
    let mut outbox = stored.clone();
    let mut debounce = Debounce::new(notifier.checks);
    let mut backoff = Backoff::default();

    loop {
        let began = now();
        let check = async {
            let (mut found, statuses) = monitor.attention_with_statuses(&Selection::All).await;
            found.retain(is_reported);
            found.retain(|it| {
                rule_of(it).is_none_or(|rule| !outbox.error_alarms.is_repetition(it, &statuses.of(rule), now()))
            });
            let reporting_nodes = statuses.reporting_nodes;
            let kept = unresolved(monitor, &outbox, &found, &reporting_nodes).await;
            (found, kept, reporting_nodes)
        };
        let Some((found, kept, reporting_nodes)) = stopping.run_until_cancelled(check).await else { return };

        let status = monitor.store.status();
        // Without a quorum the list is incomplete, and another node may have the lock.
        if status.is_ready() {
            outbox.update(&[found.as_slice(), kept.as_slice()].concat(), &mut debounce, began, |problem| {
                let is_member = status.members.iter().any(|member| problem.subject == Some(member.id.to_string()));
                if matches!(problem.check.as_str(), "node" | "backup") && !is_member {
                    problem.message.push_str("; it was removed from the cluster");
                } else if rule_of(problem).is_some_and(|rule| route(&monitor.routes.state(), rule).is_none()) {
                    problem.message.push_str("; the route was removed");
                }
            });
            outbox.record_reporting_nodes(&found, &reporting_nodes);

            // A message is stored before it is sent, and its removal before the next one is.
            loop {
                if outbox != stored {
                    let value = serde_json::to_vec(&outbox).unwrap_or_default().into();
                    match locks.write(lock, [], vec![Op::Put { key: key.clone(), value, lease: None }]).await {
                        Ok(Fenced::Written(_)) => stored = outbox.clone(),
                        Ok(_) => return,
                        // The full disk must be reported, at the risk of a repetition after a restart.
                        Err(roo_kv::Error::DiskFull) => {}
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

/// The reported problems that were not `found` again, but are not known to have ended. A finding also disappears when the
/// nodes that see it do not answer, and that of a route after an edit, a pause, a restart or a worse problem.
async fn unresolved(
    monitor: &Monitor,
    outbox: &Outbox,
    found: &[Finding],
    reporting_nodes: &ReportingNodes,
) -> Vec<Finding> {
    let found: HashSet<String> = found.iter().map(topic).collect();
    let gone: Vec<&Finding> = outbox.reported.values().filter(|old| !found.contains(&topic(old))).collect();
    let rules: Vec<String> = gone.iter().filter_map(|old| rule_of(old)).map(str::to_owned).collect();
    // Among many routes, the nodes leave out the healthy ones unless they are asked for them.
    let statuses = if rules.is_empty() { None } else { Some(monitor.statuses(&Selection::Prefixes(rules)).await) };
    let state = monitor.routes.state();
    let is_open = |old: &&Finding| {
        let is_unchecked = reporting_nodes.are_unreachable(outbox.reporting_nodes_of(old));
        let Some(rule) = rule_of(old) else { return is_unchecked };
        let is_resolved = statuses.iter().any(|it| outbox.error_alarms.is_resolved(old, &it.of(rule), now()));
        route(&state, rule).is_some() && (is_unchecked || !is_resolved)
    };
    gone.into_iter().filter(is_open).cloned().collect()
}

fn route<'a>(state: &'a State, rule: &str) -> Option<&'a Stored> {
    state.routes.get(&keys::rule(&rule.parse().ok()?))
}

pub(super) fn is_reported(finding: &Finding) -> bool {
    match finding.check.as_str() {
        "backup" | "buffers" | "certificate" | "deployment" | "disk" | "errors" | "expiry" | "update" => true,
        "docker" | "failover" | "instances" | "node" | "route" => finding.severity == Severity::Error,
        _ => false,
    }
}
