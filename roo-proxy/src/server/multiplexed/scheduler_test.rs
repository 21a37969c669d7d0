//! The scheduler's rules hold for generated connections.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::priority::{Priority, Signal};
use super::scheduler::{BULK_BYTES, LONGEST_WAIT_INTERVAL, SMALL_BYTES_MAX, Scheduler, StreamId};

const STREAMS: u64 = 8;
const LARGE: usize = SMALL_BYTES_MAX + 1;

#[derive(Clone, Debug)]
enum Event {
    Wait(StreamId),
    Update(StreamId, Priority),
    Close(StreamId),
    Turn,
}

fn priorities() -> impl Strategy<Value = Priority> {
    (0..4_u8, any::<bool>()).prop_map(|(urgency, is_incremental)| Priority { urgency, is_incremental })
}

fn events() -> impl Strategy<Value = Event> {
    prop_oneof![
        40 => (0..STREAMS).prop_map(Event::Wait),
        5 => (0..STREAMS, priorities()).prop_map(|(id, priority)| Event::Update(id, priority)),
        1 => (0..STREAMS).prop_map(Event::Close),
        25 => Just(Event::Turn),
    ]
}

/// The first turns of responses that always have bytes. Each is given by its header, and by what it has sent.
fn saturated(responses: &[(Option<Priority>, u64)], turns: usize) -> Vec<StreamId> {
    let mut scheduler = Scheduler::new(0);
    for (id, (header, sent_bytes)) in (0..).zip(responses) {
        scheduler.open(id, *header);
        scheduler.wait(id, *sent_bytes, LARGE);
    }

    let mut order = Vec::new();
    for _ in 0..turns {
        let id = scheduler.next_turn().unwrap();
        scheduler.wait(id, responses[id as usize].1, LARGE);
        order.push(id);
    }
    order
}

/// Checks a turn against RFC 9218. `waiting` starts with the longest wait.
fn check_order(chosen: StreamId, waiting: &[StreamId], open: &BTreeMap<StreamId, Priority>) {
    let priority = open[&chosen];
    assert!(waiting.iter().all(|id| open[id].urgency >= priority.urgency));

    let mut equals = waiting.iter().copied().filter(|id| open[id] == priority);
    let expected = if priority.is_incremental { equals.next() } else { equals.min() };
    assert_eq!(Some(chosen), expected);
}

proptest! {
    #[test]
    fn turns_follow_the_priorities_and_none_is_unused(
        headers in vec(priorities(), STREAMS as usize),
        events in vec(events(), 0..200),
    ) {
        let mut scheduler = Scheduler::new(4);
        let mut open: BTreeMap<StreamId, Priority> = (0..).zip(headers).collect();
        open.iter().for_each(|(id, header)| scheduler.open(*id, Some(*header)));
        let mut waiting = Vec::new();
        let mut turns = 0_u64;

        for event in events {
            match event {
                Event::Wait(id) => {
                    scheduler.wait(id, 0, LARGE);
                    if open.contains_key(&id) && !waiting.contains(&id) {
                        waiting.push(id);
                    }
                }
                Event::Update(id, priority) => {
                    scheduler.signal(id, Signal::Update(priority));
                    open.entry(id).and_modify(|known| *known = priority);
                }
                Event::Close(id) => {
                    scheduler.close(id);
                    open.remove(&id);
                    waiting.retain(|other| *other != id);
                }
                Event::Turn if waiting.is_empty() => prop_assert_eq!(scheduler.next_turn(), None),
                Event::Turn => {
                    let chosen = scheduler.next_turn().unwrap();
                    turns += 1;
                    if turns.is_multiple_of(LONGEST_WAIT_INTERVAL) {
                        prop_assert_eq!(chosen, waiting[0]);
                    } else {
                        check_order(chosen, &waiting, &open);
                    }
                    waiting.retain(|other| *other != chosen);
                }
            }
        }
    }

    #[test]
    fn no_response_starves(responses in vec((proptest::option::of(priorities()), 0..2 * BULK_BYTES), 1..8)) {
        let longest_wait = responses.len() * LONGEST_WAIT_INTERVAL as usize;
        for turns in saturated(&responses, 3 * longest_wait).chunks(longest_wait) {
            prop_assert!((0..responses.len() as u64).all(|id| turns.contains(&id)));
        }
    }

    #[test]
    fn a_download_gets_its_round_robin_share(page in vec(priorities(), 1..8)) {
        let mut responses = vec![(Some(Priority::NAVIGATION), BULK_BYTES / 4)];
        responses.extend(page.into_iter().map(|priority| (Some(priority), 0)));

        let order = saturated(&responses, 32 * responses.len());
        let share = order.iter().filter(|id| **id == 0).count();
        prop_assert!((30..=36).contains(&share), "{} turns instead of 32", share);
    }
}

#[test]
fn requests_without_a_signal_take_turns() {
    assert_eq!(saturated(&[(None, 0); 3], 60), [0, 1, 2].repeat(20));
}

#[test]
fn a_blocking_script_precedes_images_and_a_deferred_one_alternates_with_them() {
    for (urgency, expected) in [(1, [2, 2, 2, 2]), (3, [0, 2, 1, 2])] {
        let responses = [true, true, false].map(|is_incremental| (Some(Priority { urgency, is_incremental }), 0));
        assert_eq!(saturated(&responses, 4), expected);
    }
}

#[test]
fn small_writes_go_first_and_starve_no_response() {
    let mut scheduler = Scheduler::new(0);
    scheduler.open(0, Some(Priority::parse(b"u=0")));
    scheduler.open(1, Some(Priority::parse(b"u=7")));

    for turn in 1..=LONGEST_WAIT_INTERVAL {
        scheduler.wait(0, 0, LARGE);
        scheduler.wait(1, BULK_BYTES, SMALL_BYTES_MAX);
        assert_eq!(scheduler.next_turn(), Some(if turn < LONGEST_WAIT_INTERVAL { 1 } else { 0 }));
    }

    scheduler.wait(0, 0, LARGE);
    scheduler.wait(1, BULK_BYTES, LARGE);
    assert_eq!(scheduler.next_turn(), Some(0), "the write has grown while it waited");
}

#[test]
fn only_the_newest_unopened_streams_keep_their_signals() {
    let mut scheduler = Scheduler::new(2);
    for id in 0..4 {
        scheduler.signal(id, Signal::Update(Priority::parse(b"u=0")));
    }
    for id in 0..4 {
        scheduler.open(id, Some(Priority::parse(b"u=5")));
        scheduler.wait(id, 0, LARGE);
    }

    let order: Vec<_> = std::iter::from_fn(|| scheduler.next_turn()).collect();
    assert_eq!(order, [2, 3, 0, 1]);
}
