#![allow(clippy::unwrap_used)]

use std::fs;

use super::interval::FILE_BYTES_MAX;
use super::*;
use crate::features::monitor::finding::Severity;
use crate::features::monitor::traffic::coverage::Coverage;
use crate::model::check::Check;

const DAY: u64 = 86_400;
const NOW: u64 = 20_000 * DAY;

fn files() -> (tempfile::TempDir, Files) {
    let directory = tempfile::tempdir().unwrap();
    let files = Files(directory.path().to_owned());
    (directory, files)
}

fn figures(routes: impl IntoIterator<Item = (impl ToString, u64)>) -> Interval<'static> {
    let mut interval = Interval { coverage: Coverage::new(NOW, 60, 1), ..Interval::default() };
    for (rule, requests) in routes {
        let mut totals = Totals::default();
        totals.0[0] = requests;
        interval.total.add(&totals.0);
        interval.routes.push(Row { rule: rule.to_string().into(), totals });
    }
    interval
}

fn ask(files: &Files, scope: Selection, seconds: u64) -> QueryResult {
    Query { scope, target: None, seconds }.run(files, Unsaved::default(), NOW)
}

fn requests(answer: &QueryResult) -> Vec<u64> {
    answer.intervals.points[0].iter().map(|(_, totals)| totals.requests()).collect()
}

#[test]
fn each_period_has_its_resolution() {
    let (_directory, files) = files();
    for (age, count) in [(31 * DAY, 32), (30 * DAY, 16), (7 * DAY, 8), (7200, 4), (1200, 2), (600, 1)] {
        files.add(NOW - age, &figures([("a", count), ("b", 100)])).unwrap();
    }
    let of_a = |days| requests(&ask(&files, Selection::Rule("a".to_owned()), days * DAY));
    assert_eq!([1, 7, 30].map(of_a), [[4, 2, 1], [8, 4, 3], [16, 8, 7]]);
    assert_eq!(requests(&ask(&files, Selection::All, DAY)), [104, 102, 101]);
}

#[test]
fn a_damaged_file_costs_only_its_interval_and_is_replaced() {
    let (_directory, files) = files();
    files.add(NOW - 600, &figures([("a", 1)])).unwrap();
    files.add(NOW, &figures([("a", 2)])).unwrap();
    let intact = files.read(RESOLUTIONS[0], NOW).unwrap();
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for damaged in [&intact[..at], &flipped] {
            fs::write(files.path(RESOLUTIONS[0], NOW), damaged).unwrap();
            let answer = ask(&files, Selection::All, 600);
            assert_eq!((requests(&answer), answer.intervals.coverage.len()), (vec![1], 1));
        }
    }
    files.add(NOW, &figures([("a", 4)])).unwrap();
    assert_eq!(requests(&ask(&files, Selection::All, 600)), [1, 4]);
}

#[test]
fn a_file_keeps_the_busiest_routes_within_its_size_and_all_in_the_total() {
    let (_directory, files) = files();
    let rule = |number: u64| format!("{number:0>60}");
    let mut interval = figures((1..=5000).map(|number| (rule(number), number)));
    let finding =
        |n| Finding::new(Check::Certificate, Severity::Error, "é".repeat(999), "").about(format!("{n:x<999}"));
    interval.problems = (0..200).filter_map(|number| problems::seen(&finding(number), NOW)).collect();
    files.add(NOW, &interval).unwrap();
    assert!(fs::metadata(files.path(RESOLUTIONS[0], NOW)).unwrap().len() <= FILE_BYTES_MAX as u64);
    assert_eq!(requests(&ask(&files, Selection::All, DAY)), [5000 * 5001 / 2]);
    let busy = ask(&files, Selection::Rule(rule(4000)), DAY);
    assert_eq!((requests(&busy), busy.intervals.is_complete), (vec![4000], false));
}

#[test]
fn the_directory_stays_within_its_documented_size_and_outlasts_a_wrong_clock() {
    let (_directory, files) = files();
    for resolution in RESOLUTIONS {
        (1..200).for_each(|age| fs::write(files.path(resolution, NOW - age * resolution.step), "").unwrap());
    }
    files.add(NOW, &figures([("a", 1)])).unwrap();
    for resolution in RESOLUTIONS {
        let exists = |age| files.path(resolution, NOW - age).exists();
        assert!(exists(resolution.span) && !exists(resolution.span + 1));
    }
    files.add(NOW + 999 * DAY, &figures([("a", 2)])).unwrap();
    assert_eq!(requests(&ask(&files, Selection::All, DAY)), [1]);
    assert!((fs::read_dir(&files.0).unwrap().count() + 1) * FILE_BYTES_MAX <= 88 << 20);
}

#[test]
fn problems_are_joined_across_files_and_limited_to_the_scope() {
    let (_directory, files) = files();
    let findings = [
        Finding::new(Check::Instances, Severity::Error, "route a is down: service private failed", "").about("a"),
        Finding::new(Check::Errors, Severity::Warning, "", "").about("b"),
        Finding::new(Check::Service, Severity::Error, "", "").about("a"),
        Finding::new(Check::Label, Severity::Warning, "", ""),
    ];
    for time in [NOW - 660, NOW - 600, NOW - 540, NOW] {
        let problems = findings.iter().filter_map(|finding| problems::seen(finding, time)).collect();
        files.add(time, &Interval { problems, ..Interval::default() }).unwrap();
    }
    assert_eq!(ask(&files, Selection::All, DAY).problems.len(), 6);
    let scoped = ask(&files, Selection::Prefixes(vec!["a".to_owned()]), DAY).problems;
    let periods: Vec<_> = scoped.iter().map(|it| (it.message.as_str(), NOW - it.start, NOW - it.end)).collect();
    assert_eq!(periods, [("route a is down", 660, 540), ("route a is down", 0, 0)]);
}

#[test]
fn only_a_reader_of_all_routes_gets_the_cause_of_an_outage() {
    let (_directory, files) = files();
    let findings =
        [Check::Instances, Check::Route].map(|check| Finding::new(check, Severity::Error, "private", "").about("a"));
    let problems = findings.iter().filter_map(|finding| problems::seen(finding, NOW)).collect();
    files.add(NOW, &Interval { problems, ..Interval::default() }).unwrap();
    for (scope, target, message) in [
        (Selection::All, None, "private"),
        (Selection::Rule("a".to_owned()), None, "private"),
        (Selection::Rule("a".to_owned()), Some("a".to_owned()), "route a is down"),
        (Selection::Prefixes(vec!["a".to_owned()]), None, "route a is down"),
    ] {
        let found = Query { scope, target, seconds: DAY }.run(&files, Unsaved::default(), NOW).problems;
        assert_eq!(found.iter().map(|it| it.message.as_str()).collect::<Vec<_>>(), [message; 2]);
    }
}

#[test]
fn only_the_latest_period_of_a_current_problem_is_ongoing() {
    let down = |number: usize| Finding::new(Check::Instances, Severity::Error, "down", "").about(number);
    let is_ongoing = |number, last_seen, current: std::ops::Range<usize>| {
        let current = current.map(down).collect::<Vec<_>>().into();
        problems::is_ongoing(&problems::seen(&down(number), last_seen).unwrap(), &current, NOW)
    };
    assert!(is_ongoing(0, NOW - 60, 0..1));
    assert!(!is_ongoing(0, NOW - 3600, 0..1), "an earlier outage of the same route");
    assert!(!is_ongoing(1, NOW, 0..1), "another route is down");
    assert!(is_ongoing(25, NOW, 0..30), "the findings list only the first routes");
}

#[test]
fn only_half_an_idle_hour_waits_for_its_write() {
    let mut idle = Unsaved::default();
    for minute in 0..=30 {
        idle.add(NOW + 60 * minute, figures([("a", 0)]));
        assert_eq!(idle.can_wait(), minute < 30);
    }

    let mut visited = Unsaved::default();
    visited.add(NOW, figures([("a", 1)]));
    assert!(!visited.can_wait());
}
