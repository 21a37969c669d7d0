//! Generates the traffic of a site, and runs it through the evidence of three nodes, the status and the outbox, on a simulated
//! clock. `ROO_SEED` selects the histories.

use std::ops::Range;

use roo_proxy::evidence::{Evidence, Millis, Outcome, RequestFailure, Visit};

use super::cluster::is_reported;
use super::debounce::Debounce;
use super::message::Status::{self as Sent, Firing, Resolved};
use super::outbox::Outbox;
use crate::features::monitor::status::RouteState;
use crate::features::monitor::status::decide::{Facts, Status, decide};
use crate::features::monitor::status::outcomes::Outcomes;

const SECOND: Millis = 1000;
const MINUTE: Millis = 60 * SECOND;
const HOUR: Millis = 60 * MINUTE;
/// The default `--notify-after` of one minute.
const CHECK_INTERVAL: Millis = 10 * SECOND;
const CHECKS: u32 = 7;
const NODES: usize = 3;
/// The mean time between two visits, and the nodes that get any.
const TRAFFIC: [(Millis, usize); 8] =
    [(HOUR, 1), (HOUR, 3), (5 * MINUTE, 3), (20 * SECOND, 1), (20 * SECOND, 3), (SECOND, 1), (SECOND, 3), (10, 3)];
const PAGES: [&str; 4] = ["/", "/about", "/shop?page=2", "/cart"];
/// In place of a status: the client leaves.
const LEFT: u16 = 499;
/// In place of a status: no instance accepts the connection.
const REFUSED: u16 = 0;

struct Request {
    ended: Millis,
    waited: Millis,
    node: usize,
    target: String,
    status: u16,
}

struct History {
    name: String,
    random: fastrand::Rng,
    gap: Millis,
    nodes_with_traffic: usize,
    /// The middle third, which has at least five minutes and six visits.
    fault: Range<Millis>,
    end: Millis,
    requests: Vec<Request>,
    instance_changes: Vec<Millis>,
    one_instance_down: Range<Millis>,
    all_instances_down: Range<Millis>,
}

/// The visits to a healthy site, for each kind of [`TRAFFIC`].
fn histories() -> impl Iterator<Item = History> {
    TRAFFIC.into_iter().map(|(gap, nodes)| History::new(gap, nodes, (30 * gap).max(15 * MINUTE)))
}

impl History {
    fn new(gap: Millis, nodes_with_traffic: usize, end: Millis) -> Self {
        let seed: u64 = std::env::var("ROO_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
        let mut history = Self {
            name: format!("ROO_SEED={seed}, a visit every {gap} ms on {nodes_with_traffic} nodes"),
            random: fastrand::Rng::with_seed(seed ^ gap ^ nodes_with_traffic as u64),
            gap,
            nodes_with_traffic,
            fault: end / 3..2 * end / 3,
            end,
            requests: Vec::new(),
            instance_changes: Vec::new(),
            one_instance_down: 0..0,
            all_instances_down: 0..0,
        };

        let mut time = MINUTE;
        while time < end {
            let page = PAGES[history.random.usize(..PAGES.len())];
            history.add(time, page, 200).node = history.random.usize(..nodes_with_traffic);
            time += history.random.u64(gap / 2..=3 * gap / 2);
        }
        history
    }

    /// Adds a request on the next node.
    fn add(&mut self, ended: Millis, target: &str, status: u16) -> &mut Request {
        let index = self.requests.len();
        let node = index % self.nodes_with_traffic;
        self.requests.push(Request { ended, waited: 5, node, target: target.to_owned(), status });
        &mut self.requests[index]
    }

    fn fail(&mut self, period: Range<Millis>, percent: u8, status: u16) {
        for request in self.requests.iter_mut().filter(|request| period.contains(&request.ended)) {
            if self.random.u8(..100) < percent {
                request.status = status;
                request.waited = if status == LEFT { 30 * SECOND } else { 5 };
            }
        }
    }

    fn every(&self, interval: Millis) -> impl Iterator<Item = Millis> + use<> {
        (2 * MINUTE..self.end).step_by(interval as usize)
    }

    fn status(&self, nodes: &[Evidence], now: Millis) -> Status {
        let summaries: Vec<_> = nodes.iter().filter_map(|node| node.summary(now)).collect();
        let outcomes = Outcomes::of(&summaries);
        let mut facts = Facts { rule: "shop.test:http".to_owned(), nodes: NODES, outcomes, ..Facts::default() };
        if self.all_instances_down.contains(&now) {
            facts.seen.down_on = Some(NODES);
        } else if self.one_instance_down.contains(&now) {
            facts.seen.down_on = Some(0);
        }
        decide(facts)
    }

    fn run(&mut self) -> Notifications {
        self.requests.sort_by_key(|request| request.ended);
        let mut requests = self.requests.iter().peekable();
        let mut changes = self.instance_changes.iter().peekable();
        let nodes: [Evidence; NODES] = Default::default();
        let mut notifications = Notifications::new();

        for now in (0..self.end + 10 * MINUTE).step_by(CHECK_INTERVAL as usize) {
            while let Some(request) = requests.next_if(|request| request.ended <= now) {
                request.record(&nodes[request.node]);
            }
            while let Some(time) = changes.next_if(|time| **time <= now) {
                nodes.iter().for_each(|node| node.record_instance_change(*time));
            }
            notifications.check(&self.status(&nodes, now), now);
        }
        notifications
    }

    #[track_caller]
    fn assert_silent(mut self) {
        assert_eq!(self.run().sent, [], "{}", self.name);
    }

    #[track_caller]
    fn assert_one_outage(mut self) {
        let Notifications { sent, state, .. } = self.run();
        let [(Firing, fired), (Resolved, resolved)] = sent[..] else { panic!("{}: {sent:?}", self.name) };
        let success =
            self.requests.iter().find(|it| it.ended >= self.fault.end && it.status == 200).expect("a success");

        assert!((self.fault.start + MINUTE..self.fault.end).contains(&fired), "{}: {sent:?}", self.name);
        assert!((success.ended..success.ended + 7 * MINUTE).contains(&resolved), "{}: {sent:?}", self.name);
        assert_eq!(state, RouteState::Up, "{}", self.name);
    }
}

impl Request {
    fn record(&self, evidence: &Evidence) {
        let outcome = match self.status {
            LEFT => Outcome::Failure(RequestFailure::Abandoned),
            REFUSED => Outcome::Failure(RequestFailure::Unconnected),
            status => Outcome::of_status(status, "GET").expect("an outcome"),
        };
        let is_navigation = PAGES.contains(&self.target.as_str());
        let visit = Visit::new(&self.target, is_navigation, self.ended - self.waited, self.ended);
        evidence.record(&visit, outcome);
    }
}

struct Notifications {
    outbox: Outbox,
    debounce: Debounce,
    sent: Vec<(Sent, Millis)>,
    state: RouteState,
}

impl Notifications {
    fn new() -> Self {
        Self { outbox: Outbox::default(), debounce: Debounce::new(CHECKS), sent: Vec::new(), state: RouteState::Idle }
    }

    fn check(&mut self, status: &Status, now: Millis) {
        let alarms = &self.outbox.error_alarms;
        let found = status.verdict.finding(&status.facts.rule);
        let found = found.filter(|it| is_reported(it) && !alarms.is_repetition(it, status, now));
        let kept = self.outbox.reported.values().filter(|open| !alarms.is_resolved(open, status, now));
        let problems: Vec<_> = found.into_iter().chain(kept.cloned()).collect();

        self.outbox.update(&problems, &mut self.debounce, now, |_| {});
        self.sent.extend(self.outbox.queue.drain(..).map(|message| (message.status, now)));
        self.state = status.verdict.state;
    }
}

#[test]
fn scanners_are_silent() {
    for mut history in histories() {
        for start in history.every(history.end / 4) {
            for number in 0..200 {
                let status = if number % 50 < 3 { 500 } else { 404 };
                history.add(start + 50 * number, &format!("/{number}.php"), status);
            }
        }
        history.assert_silent();
    }
}

#[test]
fn long_polls_that_clients_end_are_silent() {
    for mut history in histories() {
        for time in history.every(30 * SECOND) {
            history.add(time, &format!("/events?since={time}"), LEFT).waited = 30 * SECOND;
        }
        history.assert_silent();
    }
}

#[test]
fn closed_tabs_with_long_polls_are_silent() {
    for mut history in histories() {
        for time in history.every(history.end / 4) {
            for (status, after) in [(200, 0), (LEFT, 26 * SECOND)] {
                for tab in 0..5 {
                    history.add(time + after, &format!("/bus/{tab}/poll"), status).waited = 25 * SECOND;
                }
            }
        }
        history.assert_silent();
    }
}

#[test]
fn cancelled_requests_are_silent() {
    for mut history in histories() {
        for time in history.every(20 * SECOND) {
            history.add(time, "/", LEFT).waited = history.random.u64(..5 * SECOND);
        }
        history.assert_silent();
    }
}

#[test]
fn stray_errors_are_silent() {
    for mut history in histories() {
        history.add(history.fault.start, "/", 500);
        history.add(history.end, "/", 500);
        if history.gap <= SECOND {
            history.fail(history.fault.clone(), 3, 503);
        }
        history.assert_silent();
    }
}

#[test]
fn rolling_restarts_are_silent() {
    for mut history in histories() {
        for instance in 0..4 {
            let start = history.fault.start + instance * 30 * SECOND;
            history.fail(start..start + 5 * SECOND, 25, 503);
            for page in PAGES {
                history.add(start, page, REFUSED);
            }
            history.instance_changes.push(start + 5 * SECOND);
        }
        history.one_instance_down = history.fault.clone();
        history.assert_silent();
    }
}

#[test]
fn an_outage_that_a_success_ends_within_a_minute_is_silent() {
    for mut history in histories() {
        let start = history.fault.start;
        for second in 0..12 {
            history.add(start + second * SECOND, "/", 200);
        }
        history.fail(start..start + 45 * SECOND, 100, 503);
        history.add(start + 45 * SECOND, "/", 200);
        history.assert_silent();
    }
}

#[test]
fn an_outage_is_reported_and_resolved_once() {
    for status in [500, LEFT] {
        for mut history in histories() {
            history.fail(history.fault.clone(), 100, status);
            history.assert_one_outage();
        }
    }
}

#[test]
fn a_dead_instance_does_not_hide_the_errors_of_another() {
    for mut history in histories() {
        history.one_instance_down = MINUTE..history.end;
        history.fail(history.fault.clone(), 100, 500);
        history.assert_one_outage();
    }
}

#[test]
fn a_crash_a_deployment_and_a_scanner_during_an_outage_send_nothing() {
    for mut history in histories() {
        let Range { start, end } = history.fault;
        let crash = start + (end - start) * 6 / 10;
        history.fail(start..end, 100, 500);
        history.all_instances_down = crash..crash + 80 * SECOND;
        history.instance_changes.push(crash + 80 * SECOND);
        history.add(crash + 90 * SECOND, "/.env", 404);
        history.assert_one_outage();
    }
}

#[test]
fn a_share_of_errors_is_one_outage() {
    for mut history in histories().filter(|history| history.gap < SECOND) {
        history.fail(history.fault.clone(), 10, 500);
        history.assert_one_outage();
    }
    for nodes in [1, NODES] {
        let mut history = History::new(SECOND, nodes, 2 * HOUR);
        history.fail(history.fault.clone(), 30, 500);
        history.assert_one_outage();
    }
}

#[test]
fn one_node_whose_requests_all_fail_is_one_outage() {
    for gap in [SECOND, 100] {
        let mut history = History::new(gap, NODES, HOUR);
        for request in history.requests.iter_mut().filter(|it| it.node == 0 && history.fault.contains(&it.ended)) {
            request.status = 503;
        }
        history.assert_one_outage();
    }
}

#[test]
fn a_second_outage_of_the_same_pages_is_reported_too() {
    for gap in [5 * MINUTE, 20 * SECOND] {
        let mut history = History::new(gap, 1, 10 * HOUR);
        history.fail(HOUR..2 * HOUR, 100, 500);
        history.fail(7 * HOUR..8 * HOUR, 100, 500);

        let sent: Vec<Sent> = history.run().sent.into_iter().map(|(sent, _)| sent).collect();
        assert_eq!(sent, [Firing, Resolved, Firing, Resolved], "{}", history.name);
    }
}

#[test]
fn a_broken_page_that_a_bot_polls_raises_at_most_one_alarm_a_day() {
    for (gap, nodes) in [(HOUR, 1), (HOUR, NODES), (5 * MINUTE, 1), (MINUTE, NODES)] {
        for interval in [5 * SECOND, MINUTE, 10 * MINUTE] {
            let mut history = History::new(gap, nodes, 26 * HOUR);
            for time in history.every(interval) {
                history.add(time, &format!("/feed?at={time}"), 500);
            }

            let mut alarms = history.run().sent;
            alarms.retain(|(sent, _)| *sent == Firing);
            assert!(alarms.windows(2).all(|pair| pair[1].1 - pair[0].1 >= 24 * HOUR), "{}: {alarms:?}", history.name);
        }
    }
}

#[test]
fn a_reported_page_does_not_hide_an_outage() {
    let mut history = History::new(HOUR, 1, 20 * HOUR);
    history.fail(history.fault.clone(), 100, 500);
    for time in history.every(5 * MINUTE) {
        history.add(time, "/feed", 500);
    }

    let sent = history.run().sent;
    assert!(
        sent.iter().any(|(sent, time)| *sent == Firing && history.fault.contains(time)),
        "{}: {sent:?}",
        history.name
    );
}
