use super::*;

const ERROR: RequestFailure = RequestFailure::Status(500);
const SECOND: Millis = 1000;
const MINUTE: Millis = 60 * SECOND;

fn visit(evidence: &Evidence, outcome: Outcome, path: &str, now: Millis) {
    evidence.record_request(outcome, path == "/", RequestTimes::new(now, now));
}

/// Makes the next check, at `now` or later. Returns its time.
fn check(evidence: &Evidence, result: Result<(), RequestFailure>, now: Millis) -> Millis {
    let time = evidence.next_check().expect("a check is needed").max(now);
    evidence.begin_check();
    evidence.record_check(result, RequestTimes::new(time, time));
    time
}

/// A failed request at one second, and two failed checks.
fn failing(has_root_worked: bool) -> Evidence {
    let evidence = Evidence::default();
    visit(&evidence, Outcome::Success, if has_root_worked { "/" } else { "/api" }, 1);
    visit(&evidence, Outcome::Failure(ERROR), "/api", SECOND);

    check(&evidence, Err(ERROR), SECOND);
    assert_eq!(evidence.report(SECOND).failed_checks, None);
    check(&evidence, Err(ERROR), SECOND);
    assert_eq!(evidence.report(5 * SECOND).failed_checks, Some(FailedChecks { failure: ERROR, age: 4 * SECOND }));
    evidence
}

fn share(evidence: &Evidence, now: Millis) -> Share {
    Share::of(&evidence.report(now).minutes, now)
}

#[test]
fn only_a_failure_or_a_visitor_who_leaves_causes_a_check() {
    for (outcome, is_checked, counted) in [
        (Outcome::Success, false, (1, 0)),
        (Outcome::Rejection(Rejection::NotFound), false, (0, 0)),
        (Outcome::Failure(RequestFailure::Abandoned), true, (0, 0)),
        (Outcome::Failure(ERROR), true, (1, 1)),
    ] {
        let evidence = Evidence::default();
        visit(&evidence, outcome, "/page", SECOND);

        let share = share(&evidence, SECOND);
        assert_eq!((evidence.next_check().is_some(), (share.requests, share.failures)), (is_checked, counted));
    }
}

#[test]
fn the_pause_doubles_while_the_result_stays_the_same() {
    let evidence = Evidence::default();
    let mut now = SECOND;
    for (result, expected) in [(Ok(()), [2, 4, 8, 16, 32, 60, 60]), (Err(ERROR), [2, 4, 8, 10, 10, 10, 10])] {
        for seconds in expected {
            visit(&evidence, Outcome::Failure(ERROR), "/page", now);
            now = check(&evidence, result, now);
            assert_eq!(evidence.history().checks.next - now, seconds * SECOND);
        }
    }
}

#[test]
fn a_recovery_ends_the_checks_and_forgets_the_failures() {
    let by_check = failing(true);
    check(&by_check, Ok(()), 8 * SECOND);
    let by_visitor = failing(true);
    visit(&by_visitor, Outcome::Success, "/", 8 * SECOND);

    for evidence in [by_check, by_visitor] {
        let summary = evidence.summary(9 * SECOND).expect("a summary");
        assert_eq!((summary.success_age, summary.failures.is_none()), (Some(SECOND), true));
        assert_eq!((evidence.next_check(), share(&evidence, 9 * SECOND).failures), (None, 0));
    }
}

#[test]
fn another_page_ends_failed_checks_only_if_the_root_has_never_worked() {
    for has_root_worked in [false, true] {
        let evidence = failing(has_root_worked);
        visit(&evidence, Outcome::Success, "/favicon.ico", 4 * SECOND);
        assert_eq!(evidence.report(5 * SECOND).failed_checks.is_some(), has_root_worked);
    }
}

#[test]
fn a_deployment_starts_afresh_and_ignores_a_check_of_the_old_instance() {
    let evidence = failing(true);
    evidence.record_instance_change(9 * SECOND);
    evidence.record_check(Err(ERROR), RequestTimes::new(8 * SECOND, 10 * SECOND));

    assert_eq!((evidence.next_check(), share(&evidence, 10 * SECOND).requests), (None, 0));
}

#[test]
fn a_node_forgets_failures_that_the_successes_of_another_node_have_outdated() {
    let quiet = Evidence::default();
    for minute in 1..=5 {
        visit(&quiet, Outcome::Failure(ERROR), "/page", minute * MINUTE);
    }
    let busy = Evidence::default();
    for _ in 0..100 {
        visit(&busy, Outcome::Success, "/page", 10 * MINUTE);
    }

    let now = 11 * MINUTE;
    assert!(share(&quiet, now).is_failing());
    let reports = [quiet.report(now), busy.report(now)];
    quiet.learn(&reports, &Share::of(reports.iter().flat_map(|report| &report.minutes), now), now);
    assert_eq!(share(&quiet, now).failures, 0);
}

fn exchange_reports(nodes: &[Evidence], now: Millis) {
    let reports = Vec::from_iter(nodes.iter().map(|node| node.report(now)));
    let share = Share::of(reports.iter().flat_map(|report| &report.minutes), now);
    for node in nodes.iter().filter(|node| node.has_recent_failures(now)) {
        node.learn(&reports, &share, now);
    }
}

#[test]
fn a_clean_run_on_any_node_makes_a_node_forget_an_outage() {
    for repaired_node in [0, 1] {
        let nodes = <[Evidence; 2]>::default();
        for minute in 1..=5 {
            visit(&nodes[0], Outcome::Failure(ERROR), "/api", minute * MINUTE);
        }

        for step in 1..=8 {
            let now = 5 * MINUTE + step * 20 * SECOND;
            assert!(share(&nodes[0], now).is_failing());
            visit(&nodes[repaired_node], Outcome::Success, "/api", now);
            exchange_reports(&nodes, now);
        }

        visit(&nodes[0], Outcome::Failure(ERROR), "/api", 8 * MINUTE);
        assert_eq!(share(&nodes[0], 8 * MINUTE).failures, 1);
    }
}

#[test]
fn two_failures_within_a_minute_undo_a_recovery() {
    for (seconds, failures) in [(&[20][..], 1), (&[20, 60], 3), (&[20, 70], 2)] {
        let evidence = failing(true);
        check(&evidence, Ok(()), 8 * SECOND);
        for second in seconds {
            visit(&evidence, Outcome::Failure(ERROR), "/api", second * SECOND);
        }
        assert_eq!(share(&evidence, 2 * MINUTE).failures, failures, "{seconds:?}");
    }
}

#[test]
fn a_relapse_counts_the_failures_of_all_nodes_and_restores_the_counts_of_all_nodes() {
    for relapsing_nodes in [[0, 0], [0, 1], [1, 1]] {
        let nodes = [failing(true), Evidence::default()];
        let failures = |now| nodes.iter().map(|node| share(node, now).failures).sum::<u64>();
        visit(&nodes[1], Outcome::Failure(ERROR), "/api", SECOND);
        check(&nodes[0], Ok(()), 8 * SECOND);
        exchange_reports(&nodes, 10 * SECOND);
        assert_eq!(failures(10 * SECOND), 0);

        for node in relapsing_nodes {
            visit(&nodes[node], Outcome::Failure(ERROR), "/api", 20 * SECOND);
        }
        for now in [25 * SECOND, 2 * MINUTE] {
            exchange_reports(&nodes, now);
            assert_eq!(failures(now), 4, "{relapsing_nodes:?}");
        }
    }
}

#[test]
fn a_relapse_needs_over_a_twentieth_of_the_requests_since_the_recovery_to_fail() {
    for (successes, failures) in [(37, 3), (38, 2), (200, 2)] {
        let nodes = [failing(true)];
        check(&nodes[0], Ok(()), 8 * SECOND);
        for _ in 0..successes {
            visit(&nodes[0], Outcome::Success, "/page", 15 * SECOND);
        }
        for _ in 0..2 {
            visit(&nodes[0], Outcome::Failure(ERROR), "/bug", 20 * SECOND);
        }

        assert_eq!(share(&nodes[0], 21 * SECOND).failures, failures, "{successes} successes");
        exchange_reports(&nodes, 25 * SECOND);
        assert_eq!(share(&nodes[0], 25 * SECOND).failures, failures, "{successes} successes, in a cluster");
    }
}

#[test]
fn after_a_visitor_has_merely_left_only_a_timeout_fails_a_check() {
    for (result, fails) in [(ERROR, false), (RequestFailure::Reset, false), (RequestFailure::Timeout, true)] {
        let evidence = Evidence::default();
        visit(&evidence, Outcome::Failure(ERROR), "/api", SECOND);
        check(&evidence, Ok(()), SECOND);

        for now in [MINUTE, 2 * MINUTE] {
            visit(&evidence, Outcome::Failure(RequestFailure::Abandoned), "/api", now);
            check(&evidence, Err(result), now);
        }
        assert_eq!(evidence.report(3 * MINUTE).failed_checks.is_some(), fails, "{result:?}");
        assert_eq!(evidence.next_check().is_some(), fails, "{result:?}");
    }
}

#[test]
fn a_repaired_api_recovers_even_if_a_visitor_comes_before_the_check() {
    for (result, failures) in [(Ok(()), 0), (Err(ERROR), 1)] {
        let evidence = failing(false);
        visit(&evidence, Outcome::Success, "/api", 4 * SECOND);
        let now = check(&evidence, result, 4 * SECOND);

        assert_eq!((share(&evidence, now).failures, evidence.next_check()), (failures, None));
    }
}
