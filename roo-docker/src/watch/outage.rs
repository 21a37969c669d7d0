//! Why a service has no task that can take requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use roo_route::ShellWord;
use tokio::time::Instant;

use crate::engine::model::task::Listed;
use crate::engine::{Engine, Which};
use crate::snapshot::{Outage, OutageCause, Problem, Service};

const FINAL_EXIT: &str = "its task exited with status 0, and its restart policy starts no other";
/// After this time without a task, another service may take over the hosts, and a task that is still coming is reported.
const DOWN_AFTER: Duration = Duration::from_secs(60);
/// How long Swarm's list may lag before it shows whether a task is coming.
const UNDECIDED_MAX: Duration = Duration::from_secs(3);
/// So many failures of one replica within [`CRASH_LOOP_WINDOW`] make it unlikely that the next task serves.
const CRASH_LOOP_FAILURES: usize = 3;
const CRASH_LOOP_WINDOW: SignedDuration = SignedDuration::from_secs(120);

/// Tracks the Swarm services that have no running task.
#[derive(Default)]
pub(crate) struct Outages {
    /// Since when, by service id.
    since: BTreeMap<String, Instant>,
    /// The ids of the services that had a running task, and were not scaled to 0 since.
    have_run: BTreeSet<String>,
    /// Since when Swarm's list has not shown whether a task is coming, by service id.
    undecided_since: BTreeMap<String, Instant>,
    /// Current and past tasks of the services in `queried`.
    history: Vec<Listed>,
    queried: BTreeSet<String>,
    next_query: Option<Instant>,
}

/// What the watcher already knows about the services.
pub(crate) struct Context<'a> {
    /// Ids of the services whose tasks were read.
    pub(crate) followed: &'a BTreeSet<String>,
    /// Ids of the services that are scaled to 0.
    pub(crate) off: &'a BTreeSet<String>,
    /// Ids of the services that are being updated or rolled back.
    pub(crate) updating: &'a BTreeSet<String>,
    /// Services with tasks in no shared network.
    pub(crate) unreachable: &'a [Problem],
    /// How long the task history is reused.
    pub(crate) refresh: Duration,
}

impl Outages {
    /// Sets `outage`, `awaited` and `is_down` on the followed services that have no running task. Returns the ids of those whose
    /// last task has exited with status 0 and is not replaced.
    pub(crate) async fn diagnose(
        &mut self,
        engine: &Engine,
        services: &mut [Service],
        context: Context<'_>,
    ) -> BTreeSet<String> {
        self.have_run.extend(services.iter().filter(|service| service.is_running()).map(|service| service.id.clone()));
        self.have_run.retain(|id| context.followed.contains(id) && !context.off.contains(id));

        let is_asleep = |service: &Service| service.scale.is_some() && context.off.contains(&service.id);
        let is_idle =
            |service: &Service| context.followed.contains(&service.id) && !service.is_running() && !is_asleep(service);
        let idle: BTreeSet<String> = services.iter().filter(|s| is_idle(s)).map(|s| s.id.clone()).collect();
        self.since.retain(|id, _| idle.contains(id));
        self.read_history(engine, idle.difference(context.off).cloned().collect(), context.refresh).await;

        // After a reboot, every service may be idle. Reversed, so that a service keeps its first problem.
        let unreachable: BTreeMap<&str, &Problem> =
            context.unreachable.iter().rev().map(|problem| (problem.service.as_str(), problem)).collect();
        let mut histories = BTreeMap::<&str, Vec<&Listed>>::new();
        for task in &self.history {
            histories.entry(&task.service).or_default().push(task);
        }

        let mut exited = BTreeSet::new();
        let undecided_since = std::mem::take(&mut self.undecided_since);
        for service in services.iter_mut().filter(|service| idle.contains(&service.id)) {
            let since = *self.since.entry(service.id.clone()).or_insert_with(Instant::now);
            let is_off = context.off.contains(&service.id);
            // After a reboot all services lack tasks for a while; the first to start must not take over a host.
            service.is_down = is_off || since.elapsed() >= DOWN_AFTER;

            service.outage = match unreachable.get(service.name.as_str()) {
                _ if is_off => Some(no_replicas(&service.name)),
                Some(problem) => Some(Outage::unreachable(problem)),
                None => {
                    let tasks = histories.remove(service.id.as_str()).unwrap_or_default();
                    let is_updating = context.updating.contains(&service.id);
                    let is_coming = is_coming(&tasks, is_updating, !service.tasks.is_empty()).unwrap_or_else(|| {
                        let since = undecided_since.get(&service.id).copied().unwrap_or_else(Instant::now);
                        self.undecided_since.insert(service.id.clone(), since);
                        since.elapsed() < UNDECIDED_MAX
                    });
                    service.awaited = is_coming && (is_updating || self.have_run.contains(&service.id));
                    exited.extend(has_exited(&tasks).then(|| service.id.clone()));
                    failure(&service.name, &tasks).or_else(|| waiting(service, &tasks))
                }
            };
        }
        exited
    }

    async fn read_history(&mut self, engine: &Engine, services: BTreeSet<String>, refresh: Duration) {
        if services == self.queried && self.next_query.is_some_and(|next| Instant::now() < next) {
            return;
        }
        if services.is_empty() {
            self.history.clear();
        } else if let Ok(history) = engine.tasks(&Which::History(&services)).await {
            self.history = history;
        }
        self.queried = services;
        self.next_query = Some(Instant::now() + refresh);
    }
}

/// Whether Swarm is about to run a task of a service that has none. `None` if its list does not show that yet: it has not
/// reacted to the end of a task, or has found no node for the next one, whose ports the old task may just have released.
fn is_coming(tasks: &[&Listed], is_updating: bool, is_stopping: bool) -> Option<bool> {
    let mut next = tasks.iter().filter(|task| task.is_wanted() && !task.has_ended()).peekable();
    if next.peek().is_none() {
        return (!tasks.iter().any(|task| task.is_wanted()) || is_updating).then_some(is_updating);
    }
    let mut scheduled = next.filter(|task| task.status.err.is_empty() || is_stopping).peekable();
    scheduled.peek()?;
    // An update or a rollback brings another version.
    Some(is_updating || scheduled.any(|task| !is_in_crash_loop(task, tasks)))
}

fn is_in_crash_loop(next: &Listed, tasks: &[&Listed]) -> bool {
    let is_same_replica = |task: &Listed| task.slot == next.slot && (task.slot != 0 || task.node == next.node);
    let ended = tasks.iter().filter(|task| task.has_ended() && is_same_replica(task));
    let mut ended: Vec<_> =
        ended.filter_map(|task| Some((task.status.timestamp.parse::<Timestamp>().ok()?, task.has_failed()))).collect();
    ended.sort_unstable();
    ended.last_chunk::<CRASH_LOOP_FAILURES>().is_some_and(|last| {
        let ((first, _), (newest, _)) = (last[0], last[CRASH_LOOP_FAILURES - 1]);
        last.iter().all(|(_, has_failed)| *has_failed) && newest.duration_since(first) <= CRASH_LOOP_WINDOW
    })
}

/// The task that ended last, or runs.
fn last_run<'a>(tasks: &[&'a Listed]) -> Option<&'a Listed> {
    let have_run = tasks.iter().copied().filter(|task| task.has_ended() || task.status.state == "running");
    have_run.max_by_key(|task| &task.status.timestamp)
}

fn has_exited(tasks: &[&Listed]) -> bool {
    !tasks.iter().any(|task| task.is_wanted() && !task.has_ended())
        && last_run(tasks).is_some_and(|task| task.status.state == "complete" && task.status.err.trim().is_empty())
}

/// Swarm's text, at a length that fits into a message.
pub(super) fn task_error(text: &str) -> String {
    text.trim().chars().take(ERROR_CHARS_MAX).collect()
}

fn no_replicas(service: &str) -> Outage {
    let fix = format!("start it with `docker service scale {}=1`", ShellWord(service));
    Outage::new(OutageCause::NoReplicas, "it is scaled to 0 replicas", Some(fix))
}

/// The error of a pending task, or else that of the task that ended last, unless another has run since.
fn failure(service: &str, tasks: &[&Listed]) -> Option<Outage> {
    let is_blocked = |task: &&&Listed| task.is_wanted() && !task.has_ended() && !task.status.err.is_empty();
    let status = &tasks.iter().find(is_blocked).copied().or_else(|| last_run(tasks))?.status;
    let error = task_error(&status.err);
    let lower = error.to_ascii_lowercase();
    let (cause, what, fix) = if error.is_empty() {
        return (status.state == "complete").then(|| {
            let what = if has_exited(tasks) { FINAL_EXIT } else { "its task exited with status 0" };
            Outage::new(
                OutageCause::TaskFailed,
                what,
                Some(format!("see `docker service logs {}`", ShellWord(service))),
            )
        });
    } else if IMAGE_ERRORS.iter().any(|text| lower.contains(text)) {
        let fix = "check the image name, push the image, or deploy with --with-registry-auth".to_owned();
        (OutageCause::ImageMissing, "its image is missing", fix)
    } else if lower.contains("unhealthy") {
        let fix = format!("check the health check command and `docker service logs {}`", ShellWord(service));
        (OutageCause::Unhealthy, "its tasks fail their health check", fix)
    } else if status.state == "pending" {
        let fix = "check its placement constraints, published ports and resource reservations".to_owned();
        (OutageCause::NotScheduled, "no node can run its tasks", fix)
    } else {
        (
            OutageCause::TaskFailed,
            "its tasks fail",
            format!("see `docker service ps --no-trunc {}`", ShellWord(service)),
        )
    };
    Some(Outage::new(cause, format!("{what} (Swarm reports: {error})"), Some(fix)))
}

/// Why there is no task although none has failed. `None` while the last one is being replaced, unless that takes long.
fn waiting(service: &Service, tasks: &[&Listed]) -> Option<Outage> {
    if service.awaited && !service.is_down {
        return None;
    }
    let next = tasks.iter().find(|task| task.is_wanted() && !task.has_ended());
    Some(match next.map(|task| task.status.state.as_str()) {
        Some("starting") => {
            Outage::new(OutageCause::Starting, "its task is starting and has not passed a health check yet", None)
        }
        Some(state) => {
            Outage::new(OutageCause::Starting, format!("its task is not running yet (state: {state})"), None)
        }
        None => {
            let fix = "check its placement constraints and restart policy".to_owned();
            Outage::new(OutageCause::NotScheduled, "Swarm has no task for it", Some(fix))
        }
    })
}

/// How Docker and registries report an image that cannot be had, in lower case.
const IMAGE_ERRORS: [&str; 6] = [
    "no such image",
    "pull access denied",
    "manifest unknown",
    "no matching manifest",
    "failed to resolve reference",
    "failed to pull",
];

const ERROR_CHARS_MAX: usize = 400;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Tasks that are a second apart, oldest first: state, desired state, error.
    fn listed(tasks: &[(&str, &str, &str)]) -> Vec<Listed> {
        let task = |(second, (state, desired, error)): (usize, &(&str, &str, &str))| {
            let status = json!({ "State": state, "Err": error, "Timestamp": format!("2026-01-01T00:00:0{second}.5Z") });
            serde_json::from_value(json!({ "ID": "t", "DesiredState": desired, "Status": status })).expect("a task")
        };
        tasks.iter().enumerate().map(task).rev().collect()
    }

    fn outage(tasks: &[(&str, &str, &str)], awaited: bool) -> Option<Outage> {
        let tasks = listed(tasks);
        let tasks: Vec<&Listed> = tasks.iter().collect();
        let service = Service { name: "web".to_owned(), awaited, ..Service::default() };
        failure("web", &tasks).or_else(|| waiting(&service, &tasks))
    }

    #[test]
    fn a_task_is_coming_by_the_list_alone() {
        let (failed, next) = (("failed", "shutdown", "task: non-zero exit (3)"), ("ready", "ready", ""));
        let (stopped, blocked) = (("shutdown", "shutdown", ""), ("pending", "running", "no suitable node"));
        for (tasks, is_updating, is_stopping, expected) in [
            (&[failed][..], false, false, Some(false)),
            (&[("complete", "shutdown", "")], false, false, Some(false)),
            (&[stopped], true, false, Some(true)),
            (&[failed, next], false, false, Some(true)),
            (&[failed, failed, ("starting", "running", "")], false, false, Some(true)),
            (&[failed, failed, failed, next], false, false, Some(false)),
            (&[failed, failed, failed, next], true, false, Some(true)),
            (&[failed, failed, failed, stopped, next], false, false, Some(true)),
            (&[("failed", "running", "task: non-zero exit (3)")], false, false, None),
            (&[stopped, blocked], true, false, None),
            (&[("running", "shutdown", ""), blocked], true, true, Some(true)),
        ] {
            let listed = listed(tasks);
            assert_eq!(is_coming(&Vec::from_iter(&listed), is_updating, is_stopping), expected, "{tasks:?}");
        }
    }

    #[test]
    fn failures_of_other_replicas_or_of_long_ago_are_no_crash_loop() {
        let failed = ("failed", "shutdown", "task: non-zero exit (3)");
        let changes: [fn(&mut Listed); 2] =
            [|task| task.slot = 2, |task| "2025-01-01T00:00:00Z".clone_into(&mut task.status.timestamp)];
        for change in changes {
            let mut tasks = listed(&[failed, failed, failed, ("ready", "ready", "")]);
            change(&mut tasks[3]);
            assert_eq!(is_coming(&Vec::from_iter(&tasks), false, false), Some(true));
        }
    }

    #[test]
    fn the_newest_task_error_names_the_cause() {
        let old = ("failed", "shutdown", "task: non-zero exit (7)");
        let next = ("preparing", "ready", "");
        for (task, cause) in [
            (("rejected", "shutdown", "No such image: shop:2"), OutageCause::ImageMissing),
            (("rejected", "shutdown", "failed to resolve reference \"shop:2\": not found"), OutageCause::ImageMissing),
            (
                ("failed", "shutdown", "task: non-zero exit (137): dockerexec: unhealthy container"),
                OutageCause::Unhealthy,
            ),
            (("pending", "running", "no suitable node (insufficient resources on 1 node)"), OutageCause::NotScheduled),
            (("failed", "shutdown", "task: non-zero exit (1)"), OutageCause::TaskFailed),
        ] {
            let outage = outage(&[old, task, next], false).expect("an outage");
            assert_eq!(outage.cause, cause, "{task:?}");
            assert!(outage.reason.contains(task.2), "{}", outage.reason);
        }
    }

    #[test]
    fn an_error_before_a_successful_run_is_not_the_cause() {
        let old = ("failed", "shutdown", "task: non-zero exit (7)");
        let starting = ("starting", "running", "");
        for ran in [("running", "shutdown", ""), ("shutdown", "shutdown", "")] {
            assert_eq!(outage(&[old, ran, starting], true), None, "a rolling update is no outage");
            assert_eq!(outage(&[old, ran, starting], false).map(|outage| outage.cause), Some(OutageCause::Starting));
        }
        assert_eq!(outage(&[], false).map(|outage| outage.cause), Some(OutageCause::NotScheduled));
    }
}
