//! Decides the status of one rule from its facts. Pure.

use roo_proxy::Verified;

use super::node::Seen;
use crate::features::discovery::docker::deployment::{Deployment, Stage};
use crate::features::routes::model::RouteStatus;
use crate::model::readiness::Problem;

const INSTANCE_FIX: &str =
    "start the service or correct the route's destination; `roo route explain URL` shows its instances";
/// A route is `failing` from this many recent 5xx responses, if they are also [`ERROR_PERCENT_MIN`] of its requests.
pub(super) const ERRORS_MIN: u64 = 5;
const ERROR_PERCENT_MIN: u64 = 5;
/// The error codes of states that have facts of their own. Without such a fact, the state has ended.
const ERRORS_OF_STATES: [&str; 5] =
    ["maintenance", "route-not-understood", "address-list-unavailable", "geoip-unavailable", "service-starting"];

/// All states with their levels, the worst first.
pub(crate) const STATES: [(&str, &str); 9] = [
    ("closed", "error"),
    ("down", "error"),
    ("no-certificate", "error"),
    ("failing", "warning"),
    ("degraded", "warning"),
    ("paused", "warning"),
    ("sleeping", "info"),
    ("idle", "info"),
    ("up", "ok"),
];

/// What is known about one rule.
#[derive(Default)]
pub(super) struct Facts {
    /// The sum of what the `nodes` see.
    pub(super) seen: Seen,
    pub(super) nodes: usize,
    /// What its clients get, and why.
    pub(super) closed: Option<(&'static str, Problem)>,
    /// The target of its pause.
    pub(super) pause: Option<String>,
    pub(super) port: Option<Problem>,
    /// Why its Docker service has no task, and whether that is more than a start.
    pub(super) outage: Option<(Problem, bool)>,
    /// The service of that outage, or the one whose labels have closed it.
    pub(super) service: Option<String>,
    pub(super) certificate: Option<Problem>,
    /// Why nothing can be stored.
    pub(super) quorum: Option<Problem>,
    pub(super) is_sleeping: bool,
    pub(super) is_waking: bool,
    /// The worst result of the checks that `roo route wait` has had all nodes make.
    pub(super) verified: Option<Result<Verified, String>>,
}

/// The status of a rule, for all views.
pub(crate) struct Status {
    pub(crate) summary: RouteStatus,
    /// The cause as a sentence that names the rule.
    pub(crate) message: String,
    /// The doctor's check that reports it. Pauses, certificates, labels and failed updates have findings of their own subjects.
    pub(crate) check: Option<&'static str>,
    /// Why its latest deployment is not ready.
    pub(crate) unready: Option<Unready>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unready {
    /// Only another deployment or an edit helps.
    Failed(String),
    Waiting(String),
}

pub(super) fn decide(rule: &str, facts: Facts) -> Status {
    let Facts { seen, nodes, closed, pause, port, outage, mut service, certificate, quorum, verified, .. } = facts;
    let Seen { requests, errors, down_on, instance_error, last_error, unavailable, files_root, .. } = seen;
    // Each returns the cause with its fix, and the message.
    let it = |does: String, fix: String| {
        Some((Problem { cause: format!("it {does}"), fix }, format!("route {rule} {does}")))
    };
    let is =
        |effect: &str, problem: Problem| Some((problem.clone(), format!("route {rule} {effect}: {}", problem.cause)));
    let unhealthy = |summary: String| match instance_error {
        Some(Problem { cause, fix }) => it(format!("{summary}: {cause}"), fix),
        None => it(summary, INSTANCE_FIX.to_owned()),
    };
    let deployment = seen.deployment.map(|it| match it.stage {
        Stage::Unstored => Deployment { problem: it.problem.without(quorum.as_ref()), ..it },
        _ => it,
    });
    let has_ended = last_error.as_ref().is_some_and(|(_, code)| ERRORS_OF_STATES.contains(&code.as_str()));
    let is_blocked = unavailable.is_some() || port.is_some();
    let (state, check, found) = if let Some((effect, problem)) = closed {
        let labels =
            deployment.as_ref().filter(|it| it.stage == Stage::Refused && Some(&it.service) == service.as_ref());
        let cause = labels.map_or(problem.cause, |it| it.problem.cause.clone());
        ("closed", Some("route"), is(effect, Problem { cause, fix: problem.fix }))
    } else if let Some(target) = pause {
        ("paused", None, it("is paused".to_owned(), format!("`roo route resume '{target}'`")))
    } else if let Some(problem) = unavailable.or(port) {
        service = None;
        ("down", Some("route"), is("is down", problem))
    } else if let Some((problem, has_failed)) = outage {
        ("down", (has_failed || down_on.is_some()).then_some("instances"), is("is down", problem))
    } else if let Some(down @ 1..) = down_on {
        let seen = if down < nodes { format!(", as seen by {down} of {nodes} nodes") } else { String::new() };
        ("down", Some("instances"), unhealthy(format!("has no healthy instance{seen}")))
    } else if let Some(problem) = certificate {
        ("no-certificate", None, is("has no valid certificate", problem.without(quorum.as_ref())))
    } else if down_on.is_some() {
        ("degraded", Some("instances"), unhealthy("has an unhealthy instance".to_owned()))
    } else if errors >= ERRORS_MIN && errors * 100 >= requests * ERROR_PERCENT_MIN && !has_ended {
        let last = last_error.as_ref().map(|(status, code)| format!(", most recently {status} ({code})"));
        let (last, all) = (last.unwrap_or_default(), requests.max(errors));
        let fix = fix_of_errors(rule, last_error.as_ref().map_or("", |(_, code)| code));
        (
            "failing",
            Some("errors"),
            it(format!("answered {errors} of {all} requests with 5xx in the last 5 minutes{last}"), fix),
        )
    } else if let Some(Problem { cause, fix }) = files_root {
        ("degraded", Some("route"), it(format!("forwards all requests, since {cause}"), fix))
    } else if let Some(stuck) = deployment.as_ref().filter(|it| it.stage == Stage::Stuck) {
        service = Some(stuck.service.clone());
        ("degraded", Some("deployment"), is("is degraded", stuck.problem.clone()))
    } else {
        let note = |cause: &str| Problem { cause: cause.to_owned(), fix: String::new() };
        let (state, note) = match (facts.is_sleeping, seen.is_contacted) {
            (true, _) => ("sleeping", Some(note("its service is scaled to zero; the next request starts it"))),
            (_, true) => ("up", None),
            _ => ("idle", Some(note("no request or health check has reached an instance yet"))),
        };
        let note = deployment.as_ref().map(|it| it.problem.clone()).or(note);
        (state, None, note.and_then(|note| is(&format!("is {state}"), note)))
    };
    let level = STATES.iter().find(|(name, _)| *name == state).map_or("info", |(_, level)| level);
    let (problem, message) = found.unzip();
    let (cause, fix) = problem.map(|it| (it.cause, it.fix)).unzip();
    // The route's own warning must not hide a deployment that is not in effect.
    let hides_deployment = level == "warning" && check != Some("deployment");
    let cause = match deployment.as_ref().filter(|it| hides_deployment && it.stage >= Stage::Stuck) {
        Some(it) => cause.map(|cause| format!("{cause}; {}", it.problem.cause)),
        None => cause,
    };
    let (message, fix) = (message.unwrap_or_default(), fix.filter(|fix| !fix.is_empty()));
    let own = Problem { cause: message.clone(), fix: fix.clone().unwrap_or_default() }.to_string();
    let unready = match (deployment, verified) {
        (Some(it), _) if it.stage >= Stage::Failed => Some(Unready::Failed(it.problem.to_string())),
        (Some(it), _) => Some(Unready::Waiting(it.problem.to_string())),
        _ if state == "closed" => Some(Unready::Failed(own)),
        (_, Some(Err(error))) => Some(Unready::Waiting(if level == "error" { own } else { error })),
        (_, Some(Ok(Verified::Sleeping))) if facts.is_waking => {
            Some(Unready::Waiting(format!("the service of route {rule} is starting")))
        }
        _ => is_blocked.then_some(Unready::Waiting(own)),
    };
    let summary = RouteStatus { state: state.to_owned(), level: level.to_owned(), cause, fix, service };
    Status { summary, message, check, unready }
}

fn fix_of_errors(rule: &str, code: &str) -> String {
    let first = match code {
        "upstream-status" => "read the log of the service; ",
        "upstream-timeout" => "check why the service is slow, or raise response_timeout (roo.timeout.response); ",
        "upstream-reset" | "upstream-invalid-response" => "check that the destination has the service's protocol; ",
        "auth-unavailable" => "check the authentication service; ",
        _ => "",
    };
    format!("{first}`roo tail '{rule}' --status 5xx` and the Traffic page show the failed requests and their causes")
}

#[cfg(test)]
#[path = "decide_test.rs"]
mod tests;
