#![allow(clippy::unwrap_used)]

use roo_route::policy::LimitBy;

use super::cluster::{ClusterLimiters, LimitId};
use super::*;

const MS: u64 = 1_000_000;
const SECOND: u64 = 1000 * MS;

fn rate(requests: u32, seconds: u64, burst: u32, scope: LimitScope) -> Rate {
    Rate::of(&RateLimit { requests, period: Duration::from_secs(seconds), burst, by: LimitBy::Client, scope })
}

fn limiter(requests: u32, seconds: u64, burst: u32, scope: LimitScope) -> Limiter {
    Limiter::new(rate(requests, seconds, burst, scope), scope)
}

/// How many of `count` requests at one time are admitted.
fn admitted(limiter: &Limiter, key: u64, now: u64, count: usize) -> usize {
    (0..count).filter(|_| limiter.admit_at(key, now).is_ok()).count()
}

#[test]
fn a_burst_is_admitted_at_once_and_then_one_request_per_interval() {
    let limiter = limiter(2, 1, 3, LimitScope::Node);
    assert_eq!(admitted(&limiter, 7, 0, 10), 3);
    assert_eq!(limiter.admit_at(7, 100 * MS), Err(Duration::from_millis(400)));
    assert_eq!(admitted(&limiter, 0, 100 * MS, 10), 3, "another key has its own burst");
    assert_eq!(admitted(&limiter, 7, 500 * MS, 10), 1, "refused requests cost nothing");
    assert_eq!(admitted(&limiter, 7, 3600 * SECOND, 10), 3, "unused time adds up to one burst at most");
}

#[test]
fn extreme_settings_do_not_overflow() {
    assert_eq!(admitted(&limiter(1, 86_400, u32::MAX, LimitScope::Node), 7, 0, 100), 100);
    assert_eq!(admitted(&limiter(u32::MAX, 1, 1, LimitScope::Node), 7, 0, 100), 1);
    let limiter = limiter(1, 86_400, 1, LimitScope::Cluster);
    limiter.charge_at(7, u32::MAX, 0);
    assert_eq!(admitted(&limiter, 7, SECOND, 1), 0);
}

#[test]
fn threads_share_one_exact_limit() {
    let limiter = limiter(1, 3600, 20_000, LimitScope::Node);
    let total: usize = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| admitted(&limiter, 7, 0, 10_000))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    assert_eq!(total, 20_000);
}

#[test]
fn many_keys_are_counted_separately_and_idle_slots_are_reused() {
    let limiter = limiter(1, 1, 1, LimitScope::Node);
    for key in 1..10_000 {
        assert_eq!(admitted(&limiter, key, key * SECOND, 2), 1);
    }
    assert_eq!(limiter.table.slots().count(), 128, "one client at a time needs the first tier only");
    for expected in [1, 0] {
        assert!((20_000..22_000).all(|key| admitted(&limiter, key, 20_000 * SECOND, 1) == expected));
    }
}

#[test]
fn a_flood_of_new_keys_neither_grows_the_table_nor_resets_a_limit() {
    // With a burst of 1 the flood's keys have later times than the exhausted ones, and so evict them.
    for burst in [1, 20] {
        let limiter = limiter(1, 3600, burst, LimitScope::Node);
        let exhausted = 1..6_000;
        for key in exhausted.clone() {
            admitted(&limiter, key, 0, burst as usize);
        }
        let flood: usize = (100_000..250_000).map(|key| admitted(&limiter, key, SECOND, 1)).sum();
        assert_eq!(limiter.table.slots().count(), 128 + 4096 + 65_536);
        assert!(exhausted.into_iter().all(|key| admitted(&limiter, key, 2 * SECOND, 1) == 0));
        match burst {
            1 => assert!(flood <= 65_536 + 4096 + 128, "{flood}"),
            _ => assert!(flood > 149_000, "new clients are still admitted: {flood}"),
        }
    }
}

/// The requests that three nodes admit in `seconds`, of `per_ms` that each gets every millisecond.
fn admitted_by_three(requests: u32, burst: u32, per_ms: usize, seconds: u64) -> usize {
    let nodes = [0; 3].map(|_| limiter(requests, 1, burst, LimitScope::Cluster));
    let mut total = 0;
    for ms in 0..seconds * 1000 {
        total += nodes.iter().map(|node| admitted(node, 7, ms * MS, per_ms)).sum::<usize>();
        for (from, node) in nodes.iter().enumerate().filter(|(from, _)| ms % 100 == 30 * *from as u64) {
            for (key, requests) in node.take_unreported() {
                let others = nodes.iter().enumerate().filter(|(to, _)| *to != from);
                others.for_each(|(_, other)| other.charge_at(key, requests, ms * MS));
            }
        }
    }
    total
}

#[test]
fn a_cluster_overshoots_by_at_most_the_documented_amount() {
    let (rate, burst, seconds) = (100, 50, 20);
    let total = admitted_by_three(rate, burst, 1, u64::from(seconds));
    let (one_node, overshoot) = (rate * seconds + burst, 2 * (burst + rate / 10));
    assert!((rate * seconds..=one_node + overshoot).contains(&(total as u32)), "{total}");
}

#[test]
fn batched_reports_refuse_nothing_below_the_rate() {
    assert_eq!(admitted_by_three(3500, 1, 1, 2), 6000);
}

#[test]
fn usage_reaches_a_node_before_its_first_request_and_unused_limiters_are_dropped() {
    let id = |seconds| LimitId {
        rule: "shop.test:https".to_owned(),
        by: "client".to_owned(),
        rate: rate(1, seconds, 2, LimitScope::Cluster),
    };
    let (one, two) = (ClusterLimiters::default(), ClusterLimiters::default());
    one.get(&id(3600)).admit(7).unwrap();
    let usage = one.take_usage();
    assert_eq!((usage.len(), one.take_usage().len()), (1, 0));
    two.add_usage(&usage[0]);
    assert!(two.take_usage().is_empty(), "what others admitted is not reported again");
    assert_eq!([7, 7].map(|key| two.get(&id(3600)).admit(key).is_ok()), [true, false]);

    let unused = std::sync::Arc::downgrade(&one.get(&id(60)));
    let used = one.get(&id(120));
    one.take_usage();
    assert!(unused.upgrade().is_none());
    assert!(std::sync::Arc::ptr_eq(&used, &one.get(&id(120))));
}

#[test]
fn a_flood_of_addresses_adds_nothing_to_the_failures_of_another() {
    let limiter =
        ClusterLimiters::default().get(&LimitId::of_failures("a", Rate::of_failures(3, Duration::from_hours(1), 2)));
    for key in 1..150_000 {
        assert_eq!(admitted(&limiter, key, SECOND, 3), 2, "{key}");
    }
}
