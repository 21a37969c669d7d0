//! Reports the problems of certificates, routes and nodes, on the node that holds the lock.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures_util::future::join_all;
use roo_kv::{Op, ReadLevel};
use tokio_util::sync::CancellationToken;

use super::message::{append, shortened};
use super::outbox::{Outbox, Retry, topic};
use super::reporter::{Poll, Reporter};
use super::routes::rule_of;
use super::{Notifier, QUEUED};
use crate::features::monitor::attention::Attention;
use crate::features::monitor::status::{RouteState, Rules, Status};
use crate::features::monitor::{Monitor, Selection, now_millis};
use crate::features::routes::{State, Stored};
use crate::model::check::Check;
use crate::store::lock::{Fenced, Lock, Locks};
use crate::store::{keys, singleton};

pub(super) const LOCK: &str = "notify";
/// The lock of a lost node expires after this many intervals, but not before [`LOCK_TTL_MIN`].
const LOCK_TTL_INTERVALS: u32 = 3;
const LOCK_TTL_MIN: Duration = Duration::from_secs(5);
/// A connection to an instance delays a poll by at most this.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(notifier: Notifier, stopping: CancellationToken) {
    let ttl = (notifier.interval * LOCK_TTL_INTERVALS).max(LOCK_TTL_MIN);
    stopping.run_until_cancelled(tokio::time::sleep(notifier.interval)).await;
    singleton::with_lock(notifier.monitor.store.clone(), LOCK.to_owned(), ttl, stopping.clone(), move |locks, lock| {
        let notifier = notifier.clone();
        let stopping = stopping.clone();
        async move {
            let _reset = ResetQueued;
            report(&notifier, &locks, &lock, &stopping).await;
        }
    })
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
    let mut reporter = Reporter::new(notifier.checks);
    let mut retry = Retry::default();

    loop {
        let Some((poll, accepted_by)) = stopping.run_until_cancelled(poll(monitor, &outbox)).await else { return };

        let status = monitor.store.status();
        // Without a quorum the list is incomplete, and another node may have the lock.
        if status.is_ready() {
            reporter.update(&mut outbox, &poll, |problem| {
                let is_member = status.members.iter().any(|member| problem.subject == Some(member.id.to_string()));
                if let Some(name) = accepted_by.get(&topic(problem)) {
                    problem.message.insert_str(0, &format!("{name} has accepted this finding: "));
                    *problem = shortened(problem);
                } else if (problem.check == Check::Node || problem.check == Check::Backup) && !is_member {
                    problem.message.push_str("; it was removed from the cluster");
                } else if rule_of(problem).is_some_and(|rule| !poll.routes.contains_key(rule)) {
                    problem.message.push_str("; the route was removed");
                }
            });
            for rule in reporter.rules_to_check(&outbox, &poll) {
                let Ok(key) = rule.parse() else { continue };
                monitor.control.check_for_recovery(&key, outbox.route_alarms.has_root_worked(rule));
            }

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
                if stopping.is_cancelled() || !outbox.deliver(notifier, &mut retry).await {
                    break;
                }
            }
        }

        stopping.run_until_cancelled(tokio::time::sleep(notifier.interval)).await;
    }
}

/// Fetches the attention list, and the status of the routes that have a finding or an open alarm. The map says who has
/// accepted the finding of a topic.
async fn poll(monitor: &Monitor, outbox: &Outbox) -> (Poll, HashMap<String, String>) {
    let began = now_millis();
    let Attention { mut findings, accepted, statuses } = monitor.attention_with_statuses(&Selection::All).await;
    let mut ended = statuses.time;

    for finding in &mut findings {
        if let Some(deployment) = monitor.deployment_before(finding).await {
            append(finding, &format!("; this follows {deployment}"));
        }
    }

    let open = || outbox.reported.values().filter_map(rule_of);
    let rules = findings.iter().filter_map(rule_of).chain(open()).filter(|rule| route(&statuses.state, rule).is_some());
    let mut routes: HashMap<String, Status> = rules.map(|rule| (rule.to_owned(), statuses.of(rule))).collect();

    // The nodes leave out healthy routes unless they are asked for them.
    let seems_healthy = |rule: &&str| routes.get(*rule).is_some_and(|status| !status.verdict.state.is_outage());
    let healthy: Vec<String> = open().filter(seems_healthy).map(str::to_owned).collect();
    if !healthy.is_empty() {
        let statuses = monitor.statuses(&Selection::Prefixes(healthy.clone()), Rules::named(&healthy)).await;
        ended = statuses.time;
        routes.extend(healthy.into_iter().map(|rule| (rule.clone(), statuses.of(&rule))));
    }

    let connectable = connectable_rules(monitor, outbox, &routes).await;

    // A route has one topic for all of its findings, so an accepted warning must not stand for the route's outage.
    let alarming = accepted.into_iter().filter(|(finding, _)| finding.row().notifies.includes(finding.severity));
    let accepted_by = alarming.map(|(finding, name)| (topic(&finding), name)).collect();
    (Poll { began, ended, findings, routes, connectable, reporting_nodes: statuses.reporting_nodes }, accepted_by)
}

/// Connects to the routes whose instances were reported as down, and have had no contact since. Otherwise such an alarm would stay
/// open until a visitor comes, and hide the next outage.
async fn connectable_rules(monitor: &Monitor, outbox: &Outbox, routes: &HashMap<String, Status>) -> HashSet<String> {
    let is_idle = |rule: &&str| routes.get(*rule).is_some_and(|status| status.verdict.state == RouteState::Idle);
    let open = outbox.reported.values().filter(|open| open.check == Check::Instances).filter_map(rule_of);

    let connections = open.filter(is_idle).map(|rule| async move {
        let key = rule.parse().ok()?;
        tokio::time::timeout(CONNECT_TIMEOUT, monitor.control.verify_route(&key, true)).await.ok()?.ok()?;
        Some(rule.to_owned())
    });
    join_all(Vec::from_iter(connections)).await.into_iter().flatten().collect()
}

fn route<'a>(state: &'a State, rule: &str) -> Option<&'a Stored> {
    state.routes.get(&keys::rule(&rule.parse().ok()?))
}
