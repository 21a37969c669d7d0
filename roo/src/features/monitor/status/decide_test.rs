use super::*;

fn problem(cause: &str) -> Problem {
    Problem { cause: cause.to_owned(), fix: "fix".to_owned() }
}

fn seen(seen: Seen) -> Facts {
    Facts { seen, nodes: 3, ..Facts::default() }
}

fn served(errors: u64, requests: u64) -> Seen {
    Seen { is_contacted: true, errors, requests, ..Seen::default() }
}

fn deployed(stage: Stage) -> Seen {
    Seen {
        deployment: Some(Deployment { stage, service: "shop".to_owned(), problem: problem("labels") }),
        ..served(0, 1)
    }
}

#[test]
fn each_route_has_one_state_and_level() {
    let (some, none) = (|| Some(problem("cause")), Facts::default);
    let after = |code: &str| seen(Seen { last_error: Some((503, code.to_owned())), ..served(9, 9) });
    for (facts, expected) in [
        (none(), ("idle", "info", None)),
        (seen(served(0, 10)), ("up", "ok", None)),
        (seen(served(22, 100)), ("failing", "warning", Some("errors"))),
        (seen(served(4, 4)), ("up", "ok", None)),
        (seen(served(40, 1000)), ("up", "ok", None)),
        (after("no-upstream"), ("failing", "warning", Some("errors"))),
        (after("maintenance"), ("up", "ok", None)),
        (seen(Seen { down_on: Some(1), ..served(9, 9) }), ("down", "error", Some("instances"))),
        (seen(Seen { down_on: Some(0), ..served(0, 0) }), ("degraded", "warning", Some("instances"))),
        (seen(Seen { unavailable: some(), ..served(9, 9) }), ("down", "error", Some("route"))),
        (seen(Seen { files_root: some(), ..served(0, 9) }), ("degraded", "warning", Some("route"))),
        (seen(Seen { files_root: some(), down_on: Some(3), ..served(0, 0) }), ("down", "error", Some("instances"))),
        (seen(deployed(Stage::Stuck)), ("degraded", "warning", Some("deployment"))),
        (Facts { port: some(), ..none() }, ("down", "error", Some("route"))),
        (Facts { outage: Some((problem("cause"), false)), ..none() }, ("down", "error", None)),
        (Facts { outage: Some((problem("cause"), true)), ..none() }, ("down", "error", Some("instances"))),
        (Facts { certificate: some(), ..seen(served(0, 1)) }, ("no-certificate", "error", None)),
        (Facts { pause: Some("a".to_owned()), ..seen(served(9, 9)) }, ("paused", "warning", None)),
        (Facts { closed: Some(("is closed", problem("cause"))), ..none() }, ("closed", "error", Some("route"))),
        (Facts { is_sleeping: true, ..seen(served(0, 1)) }, ("sleeping", "info", None)),
    ] {
        let Status { summary, check, .. } = decide("a.test:http", facts);
        assert_eq!((summary.state.as_str(), summary.level.as_str(), check), expected);
        assert_eq!(summary.fix.is_some(), matches!(expected.1, "error" | "warning"), "{summary:?}");
    }
}

#[test]
fn a_warning_keeps_the_cause_of_a_deployment() {
    for stage in [Stage::Stuck, Stage::Failed, Stage::Refused] {
        let failing = Seen { errors: 9, requests: 9, ..deployed(stage) };
        for (own, state) in [(failing, "failing"), (Seen { down_on: Some(0), ..deployed(stage) }, "degraded")] {
            let Status { summary, message, .. } = decide("a", seen(own));
            assert_eq!(summary.state, state);
            assert!(summary.cause.is_some_and(|cause| cause.ends_with("; labels")), "{stage:?}");
            assert!(!message.contains("labels"), "a scoped token reads it in the traffic history: {message}");
        }
    }
}

#[test]
fn a_deployment_fails_waits_or_is_ready() {
    let (failed, waiting) = (|text: &str| Unready::Failed(text.into()), |text: &str| Unready::Waiting(text.into()));
    let closed = || Some(("is closed", problem("cause")));
    let checked = |verified, facts| Facts { verified: Some(verified), ..facts };
    for (facts, expected) in [
        (seen(deployed(Stage::Refused)), Some(failed("labels; fix"))),
        (seen(deployed(Stage::Stuck)), Some(waiting("labels; fix"))),
        (Facts { closed: closed(), ..seen(deployed(Stage::Unstored)) }, Some(waiting("labels; fix"))),
        (Facts { closed: closed(), ..Facts::default() }, Some(failed("route a is closed: cause; fix"))),
        (
            Facts { quorum: Some(problem("no leader")), ..seen(deployed(Stage::Unstored)) },
            Some(waiting("labels; no leader; fix")),
        ),
        (checked(Err("refused".to_owned()), Facts::default()), Some(waiting("refused"))),
        (checked(Ok(Verified::Connection), seen(served(9, 9))), None),
        (checked(Ok(Verified::Sleeping), Facts { is_sleeping: true, ..Facts::default() }), None),
        (
            checked(Ok(Verified::Sleeping), Facts { is_waking: true, ..Facts::default() }),
            Some(waiting("the service of route a is starting")),
        ),
    ] {
        assert_eq!(decide("a", facts).unready, expected);
    }
}
