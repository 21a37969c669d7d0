//! One function for each cause of a route's state. None depends on another.

use roo_proxy::evidence::RequestFailure;

use super::decide::{Facts, Verdict};
use super::state::{Check, RouteState};
use crate::features::discovery::docker::deployment::Stage;

/// Of two causes with the same state, the first is shown.
pub(super) const CAUSES: [fn(&Facts) -> Option<Verdict>; 10] = [
    closed,
    missing_resource,
    service_without_task,
    no_healthy_instance,
    no_certificate,
    failing_requests,
    unhealthy_instance,
    missing_files_root,
    stuck_update,
    paused,
];

fn closed(facts: &Facts) -> Option<Verdict> {
    let closed = facts.closed.as_ref()?;
    let mut problem = closed.problem.clone();

    // The label's own error says more than that of the route which was made from it.
    if let Some(deployment) = &facts.seen.deployment
        && deployment.stage == Stage::Refused
        && Some(&deployment.service) == closed.service.as_ref()
    {
        problem.cause.clone_from(&deployment.problem.cause);
    }

    let verdict = Verdict::because(RouteState::Closed, closed.effect, problem).reported_by(Check::Route);
    Some(Verdict { service: closed.service.clone(), ..verdict })
}

/// An address list, the country database, the files or the port.
pub(super) fn missing_resource(facts: &Facts) -> Option<Verdict> {
    let problem = facts.seen.unavailable.as_ref().or(facts.port.as_ref())?;
    Some(Verdict::because(RouteState::Down, "is down", problem.clone()).reported_by(Check::Route))
}

fn service_without_task(facts: &Facts) -> Option<Verdict> {
    let outage = facts.outage.as_ref()?;
    let is_reported = !outage.is_starting || facts.seen.down_on.is_some();
    Some(Verdict {
        check: is_reported.then_some(Check::Instances),
        service: Some(outage.service.clone()),
        ..Verdict::because(RouteState::Down, "is down", outage.problem.clone())
    })
}

fn no_healthy_instance(facts: &Facts) -> Option<Verdict> {
    let nodes = facts.seen.down_on.filter(|nodes| *nodes > 0)?;
    let mut predicate = "has no healthy instance".to_owned();
    if nodes < facts.nodes {
        predicate += &format!(", as seen by {nodes} of {} nodes", facts.nodes);
    }
    Some(with_instance_error(facts, RouteState::Down, &predicate))
}

fn unhealthy_instance(facts: &Facts) -> Option<Verdict> {
    facts.seen.down_on?;
    Some(with_instance_error(facts, RouteState::Degraded, "has an unhealthy instance"))
}

fn with_instance_error(facts: &Facts, state: RouteState, predicate: &str) -> Verdict {
    let verdict = match &facts.seen.instance_error {
        Some(error) => Verdict::new(state, &format!("{predicate}: {}", error.cause), &error.fix),
        None => Verdict::new(state, predicate, RequestFailure::Unconnected.fix()),
    };
    verdict.reported_by(Check::Instances)
}

pub(super) fn no_certificate(facts: &Facts) -> Option<Verdict> {
    let problem = facts.certificate.clone()?.without(facts.quorum.as_ref());
    Some(Verdict::because(RouteState::NoCertificate, "has no valid certificate", problem))
}

fn failing_requests(facts: &Facts) -> Option<Verdict> {
    let failures = facts.outcomes.failures.as_ref()?;
    let amount = if failures.has_enough_in_a_row() {
        &format!("has failed {} requests in a row", failures.in_a_row)
    } else if failures.has_high_share {
        "keeps failing more than 5 % of its requests"
    } else {
        return None;
    };

    let predicate = format!("{amount}; {}", failures.last.describe());
    let statuses = if failures.last == RequestFailure::Abandoned { "499" } else { "5xx" };
    let fix = format!(
        "{}; `roo tail '{}' --status {statuses}` and the Traffic page show the failed requests",
        failures.last.fix(),
        facts.rule
    );
    Some(Verdict::new(RouteState::Failing, &predicate, &fix).reported_by(Check::Errors))
}

fn missing_files_root(facts: &Facts) -> Option<Verdict> {
    let problem = facts.seen.files_root.as_ref()?;
    let predicate = format!("forwards all requests, since {}", problem.cause);
    Some(Verdict::new(RouteState::Degraded, &predicate, &problem.fix).reported_by(Check::Route))
}

fn stuck_update(facts: &Facts) -> Option<Verdict> {
    let deployment = facts.seen.deployment.as_ref().filter(|it| it.stage == Stage::Stuck)?;
    let verdict = Verdict::because(RouteState::Degraded, "is degraded", deployment.problem.clone());
    Some(Verdict { service: Some(deployment.service.clone()), ..verdict.reported_by(Check::Deployment) })
}

fn paused(facts: &Facts) -> Option<Verdict> {
    let target = facts.pause.as_ref()?;
    Some(Verdict::new(RouteState::Paused, "is paused", &format!("`roo route resume '{target}'`")))
}

/// The verdict if none of the [`CAUSES`] applies.
pub(super) fn without_problem(facts: &Facts) -> Verdict {
    let outcomes = &facts.outcomes;
    if facts.is_sleeping {
        return Verdict::note(RouteState::Sleeping, "its service is scaled to zero; the next request starts it");
    }
    if facts.has_zero_share {
        return Verdict::note(RouteState::Idle, "its share of the requests is 0");
    }
    if outcomes.has_outdated_errors {
        return Verdict::note(RouteState::Idle, "no request has succeeded since its instances changed");
    }
    if outcomes.success_age.is_some() {
        return Verdict::note(RouteState::Up, "");
    }

    let state = if facts.seen.is_contacted { RouteState::Up } else { RouteState::Idle };
    match (&outcomes.failures, outcomes.rejection) {
        (Some(failures), _) => {
            Verdict::note(RouteState::Idle, &format!("no request has succeeded yet; {}", failures.last.describe()))
        }
        (None, Some(rejection)) => Verdict::note(state, &format!("no request has succeeded yet; {}", rejection.hint())),
        (None, None) if facts.seen.is_contacted => Verdict::note(state, ""),
        (None, None) => Verdict::note(state, "no request or health check has reached an instance yet"),
    }
}
