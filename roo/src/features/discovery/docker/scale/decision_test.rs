//! Replays load shapes second by second.

use super::*;

const LIMITS: Limits = Limits { min: 0, max: 5, target: 10, idle: Duration::from_secs(600) };
const START_SECONDS: u64 = 4;

/// Requests in flight: so many seconds at each level.
fn levels(levels: &[(usize, u64)]) -> Vec<u64> {
    levels.iter().flat_map(|(seconds, load)| std::iter::repeat_n(*load, *seconds)).collect()
}

/// The changes as second and replicas. Instances are slow while there is load and fewer than `fast_from` run.
fn replay(limits: Limits, mut replicas: u32, shape: &[u64], fast_from: u32) -> Vec<(u64, u32)> {
    let (mut samples, mut changes) = (Vec::new(), Vec::new());
    let (mut running, mut used, mut changed, mut slow_step) = (replicas, 0, 0, None);
    for (second, load) in (0..).zip(shape) {
        if second >= changed + START_SECONDS {
            running = replicas;
        }
        if *load > 0 {
            used = second;
        }
        let in_flight = if running == 0 { 0 } else { *load };
        samples.push(Sample { in_flight, is_slow: in_flight > 0 && running < fast_from });
        let since = |then: u64| Duration::from_secs(second - then);
        let input = ScalerInput {
            replicas,
            running,
            is_demanded: *load > 0,
            has_exited: false,
            samples: &samples,
            unused_for: since(used),
            unchanged_for: since(changed),
            since_slow_step: slow_step.map(since),
        };
        if let Some(decision) = decide(&limits, &input) {
            (replicas, changed) = (decision.replicas, second);
            slow_step = (decision.cause == Cause::Latency).then_some(second).or(slow_step);
            changes.push((second, replicas));
        }
    }
    changes
}

#[test]
fn a_thousand_held_requests_are_one_wake_and_the_service_sleeps_again() {
    assert_eq!(replay(LIMITS, 0, &levels(&[(60, 0), (6, 1000), (700, 0)]), 0), [(60, 1), (665, 0)]);
}

#[test]
fn a_step_is_followed_up_at_once_and_down_one_replica_at_a_time() {
    let changes = replay(LIMITS, 1, &levels(&[(60, 5), (300, 38), (600, 3)]), 0);
    assert_eq!(changes, [(62, 4), (477, 3), (507, 2), (537, 1)]);
}

#[test]
fn load_that_crosses_a_threshold_again_and_again_does_not_flap() {
    let jitter = [18, 23, 21, 17, 22, 24, 19, 16, 15, 18, 22, 21, 25, 20, 14, 17, 19].repeat(200);
    assert_eq!(replay(LIMITS, 2, &jitter, 0), [(5, 3)]);
    let every_minute = levels(&[(50, 1), (10, 35)]).repeat(60);
    assert_eq!(replay(LIMITS, 1, &every_minute, 0), [(52, 4)]);
    let spikes = levels(&[(28, 2), (2, 500)]).repeat(60);
    assert_eq!(replay(LIMITS, 1, &spikes, 0), []);
}

#[test]
fn a_day_rises_and_falls_once() {
    let hours = [0, 0, 2, 8, 19, 33, 46, 70, 44, 27, 13, 5, 1, 0].map(|load| (3600, load));
    let replicas: Vec<u32> = replay(LIMITS, 0, &levels(&hours), 0).into_iter().map(|(_, replicas)| replicas).collect();
    assert_eq!(replicas, [1, 2, 4, 5, 4, 3, 2, 1, 0]);
}

#[test]
fn latency_adds_one_replica_at_a_time_and_keeps_it() {
    assert_eq!(replay(LIMITS, 1, &levels(&[(600, 2)]), 3), [(15, 2), (30, 3)]);
    assert_eq!(replay(LIMITS, 1, &levels(&[(3000, 2)]), 9), [(15, 2), (30, 3), (45, 4), (60, 5)]);
}

#[test]
fn the_range_holds_and_one_open_stream_prevents_sleep() {
    let limits = Limits { min: 2, ..LIMITS };
    assert_eq!(replay(limits, 0, &levels(&[(2000, 0)]), 0), [(5, 2)]);
    assert_eq!(replay(limits, 9, &levels(&[(100, 1000)]), 0), [(5, 5)]);
    assert_eq!(replay(LIMITS, 1, &levels(&[(2000, 1)]), 0), []);
}
