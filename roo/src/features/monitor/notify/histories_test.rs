//! Generates days of traffic, and runs them through the nodes' evidence, the status and the reporter, on a simulated clock. It
//! counts the days on which a person on call would complain.
//!
//! The rule accepts some wrong days. Their number depends on chance, so the seed is fixed. Without `ROO_SOAK_MINUTES`, only every
//! fourth day runs, and only the kinds of the wrong days are checked.

mod cluster;
mod day;

use self::cluster::{Cluster, Restarts};
use self::day::{DAY, Day, Event, HOUR, MINUTE, Root, START, Site, Tick};
use super::message::Status::{self as Sent, Firing, Resolved};

const ONCE: &[(usize, usize)] = &[(START, START + 3 * HOUR)];
const TWICE: &[(usize, usize)] = &[(START, START + HOUR / 2), (START + 3 * HOUR, START + 4 * HOUR)];
const EVENTS: [(Event, &[(usize, usize)]); 11] = [
    (Event::DatabaseDown, ONCE),
    (Event::DatabaseDown, TWICE),
    (Event::Frozen, ONCE),
    (Event::Frozen, TWICE),
    (Event::ErrorPercent(30), ONCE),
    (Event::ErrorPercent(10), ONCE),
    (Event::StrayErrors, &[]),
    (Event::Scanner, &[]),
    (Event::Bot, &[]),
    (Event::ClosedTabs, &[]),
    (Event::ShortRestarts, &[]),
];

fn sites() -> Vec<Site> {
    let mut sites = Vec::new();
    for visits_an_hour in [2, 20, 200, 36_000] {
        for root in [Root::Page, Root::Static, Root::NotFound, Root::Error] {
            for has_monitor in [false, true] {
                sites.extend(EVENTS.map(|(event, outages)| Site { visits_an_hour, root, has_monitor, event, outages }));
            }
        }
    }

    // A share of the visits is a much smaller share of a page's requests.
    sites.retain(|site| match site.event {
        Event::ErrorPercent(percent) => site.visits_an_hour >= 200 && (percent > 10 || !site.root.has_assets()),
        _ => true,
    });
    sites
}

/// What a person on call would complain about. `sent` has the tick of each message.
fn complaint(day: &Day, sent: &[(usize, Sent)]) -> Option<&'static str> {
    let site = &day.site;
    let alarms = sent.iter().filter(|(_, message)| *message == Firing).count();
    let Some(&(_, repair)) = site.outages.last() else {
        let alarms_max = if site.event == Event::Bot { 3 } else { 0 };
        return (alarms > alarms_max).then_some("a false alarm");
    };
    let is_open = |now: usize| sent.iter().rfind(|(time, _)| *time <= now).is_some_and(|(_, last)| *last == Firing);

    for &(start, end) in site.outages {
        let hurt_ticks = if matches!(site.event, Event::ErrorPercent(_)) { 15 } else { 5 };
        let deadline = day.nth_tick(hurt_ticks, start, Tick::hurts).map(|noticed| noticed + 5 * MINUTE);
        if deadline.is_some_and(|deadline| deadline < end && !(start..=deadline).step_by(MINUTE).any(is_open)) {
            return Some("no alarm");
        }
        if sent.iter().any(|&(time, message)| message == Resolved && start + 2 * MINUTE < time && time < end) {
            return Some("resolved too soon");
        }
    }
    if alarms > site.outages.len() {
        return Some("too many alarms");
    }

    let deadline = day.nth_tick(3, repair, |tick| tick.good_visits > 0).map(|repaired| repaired + HOUR);
    deadline.is_some_and(|deadline| deadline < DAY && is_open(deadline)).then_some("not resolved")
}

/// Whether the rule may get the day of this site wrong.
fn may_be_wrong(site: &Site, restarts: Restarts) -> bool {
    match site.event {
        // A check cannot tell an API whose `/` always fails from a broken API.
        _ if site.root == Root::Error => true,
        // The share is near 5 %.
        Event::ErrorPercent(_) | Event::StrayErrors | Event::Bot => true,
        // Only the share notices, or a restart has made the nodes forget that `/` has worked.
        Event::DatabaseDown => site.visits_an_hour <= 20 && (site.root != Root::Page || restarts == Restarts::Rolling),
        Event::Frozen | Event::Scanner | Event::ClosedTabs | Event::ShortRestarts => false,
    }
}

/// `right_days_min` is of all 312 days.
fn assert_most_days_are_right(nodes: usize, restarts: Restarts, right_days_min: usize) {
    let runs_all = std::env::var_os("ROO_SOAK_MINUTES").is_some();
    let mut random = fastrand::Rng::with_seed(1);
    let mut right_days = 0;

    for (index, site) in sites().into_iter().enumerate() {
        let day = Day::generate(site, &mut random);
        let cluster = Cluster::new(nodes, restarts, random.fork());
        if !runs_all && !index.is_multiple_of(4) {
            continue;
        }

        let sent = cluster.run(&day);
        match complaint(&day, &sent) {
            Some(complaint) => assert!(may_be_wrong(&site, restarts), "{site:?}: {complaint}: {sent:?}"),
            None => right_days += 1,
        }
    }
    println!("{right_days} days are right");
    assert!(!runs_all || right_days >= right_days_min, "only {right_days} days are right");
}

#[test]
fn one_node_reports_most_days_well() {
    assert_most_days_are_right(1, Restarts::Never, 290);
}

/// A restart in an outage loses the counts. A success may then resolve the alarm, until the share is `failing` again.
#[test]
fn three_nodes_with_rolling_restarts_report_most_days_well() {
    assert_most_days_are_right(3, Restarts::Rolling, 280);
}

#[test]
fn resolved_waits_ten_times_as_long_after_each_further_alarm() {
    const OUTAGES: &[(usize, usize)] = &[
        (HOUR, HOUR + 5 * MINUTE),
        (2 * HOUR, 2 * HOUR + 5 * MINUTE),
        (3 * HOUR, 3 * HOUR + 5 * MINUTE),
        (6 * HOUR, 6 * HOUR + 5 * MINUTE),
    ];
    let site = Site {
        visits_an_hour: 3600,
        root: Root::Page,
        has_monitor: false,
        event: Event::DatabaseDown,
        outages: OUTAGES,
    };
    let mut random = fastrand::Rng::with_seed(1);
    let sent = Cluster::new(1, Restarts::Never, random.fork()).run(&Day::generate(site, &mut random));

    let delays = |(messages, (start, end)): (&[(usize, Sent)], &(usize, usize))| match *messages {
        [(alarm, Firing), (resolved, Resolved)] => ((alarm - start) / MINUTE, (resolved - end) / MINUTE),
        _ => panic!("{sent:?}"),
    };
    let minutes: Vec<_> = sent.chunks(2).zip(OUTAGES).map(delays).collect();
    assert_eq!(minutes, [(1, 1), (1, 10), (1, 100), (1, 100)]);
}
