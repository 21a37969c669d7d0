use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, advance};

use super::admission::{self, LARGE_BYTES};
use super::stall::MOVED_BYTES_MIN;
use super::{Budget, Charge, Memory, Reservation, Stall, is_full, sweep};

const LIMIT: usize = 8 << 20;

fn install() -> Arc<Budget> {
    let budget = Arc::new(Budget::new(usize::MAX, 1));
    budget.set_limit(LIMIT);
    budget.install();
    budget
}

/// Each stall holds a quarter of the budget.
fn is_evicted(stall: &mut Stall, progress: u64) -> bool {
    stall.poll_evicted(&Context::from_waker(Waker::noop()), progress, LIMIT / 4).is_ready()
}

async fn tick() {
    advance(Duration::from_secs(1)).await;
    sweep();
}

#[test]
fn the_state_follows_the_bytes_in_use() {
    install();

    let small = Charge::new(LIMIT / 2);
    assert_eq!(Memory::current(), Memory::Roomy);

    let large = Charge::new(LIMIT / 8 * 3);
    assert_eq!((Memory::current(), is_full()), (Memory::Short, false));

    let last = Charge::new(1);
    assert!(is_full());

    drop((small, large, last));
    assert_eq!((Memory::current(), is_full()), (Memory::Roomy, false));
}

#[test]
fn a_reservation_counts_only_towards_a_full_budget_and_ends_with_the_second_sweep() {
    install();
    let reservation = Reservation::new(LIMIT / 8 * 7);
    assert_eq!((Memory::current(), is_full()), (Memory::Roomy, false));

    let _others = Charge::new(1);
    sweep();
    assert!(is_full());
    sweep();
    assert!(!is_full());

    drop(reservation);
    assert!(!is_full());
}

#[tokio::test(start_paused = true)]
async fn a_full_budget_closes_only_transfers_that_have_stopped_for_ten_seconds() {
    let budget = install();
    let [mut moving, mut trickling, mut stopped, mut later] = <[Stall; 4]>::default();

    for second in 0..10 {
        assert!(!is_evicted(&mut moving, second * MOVED_BYTES_MIN / 4));
        assert!(!is_evicted(&mut trickling, second * 10));
        assert!(second == 0 || !is_evicted(&mut stopped, 0));
        assert!(!is_evicted(&mut later, second.min(5) * MOVED_BYTES_MIN));
        tick().await;
    }
    assert!(is_evicted(&mut trickling, 100), "it has not moved for the longest time");

    // The budget is no longer full, so the other stopped transfers stay.
    for _ in 0..20 {
        tick().await;
    }
    assert_eq!(budget.used(), LIMIT / 4 * 3);
    assert_eq!(budget.lost_transfers(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_overflow_refuses_waiting_transfers_before_it_closes_the_slowest() {
    install();
    let mut stalls = <[Stall; 5]>::default();
    for stall in &mut stalls[..4] {
        is_evicted(stall, 0);
        tick().await;
    }
    let mut waiting = pin!(admission::wait(LIMIT / 16));
    assert!(waiting.as_mut().now_or_never().is_none());

    let more = Charge::new(LIMIT / 10);
    sweep();
    assert_eq!(waiting.now_or_never().map(|admitted| admitted.is_some()), Some(false));
    assert!(!is_evicted(&mut stalls[0], MOVED_BYTES_MIN));

    drop(more);
    is_evicted(&mut stalls[4], 0);
    assert!(is_evicted(&mut stalls[1], 0));
    assert!(!is_evicted(&mut stalls[0], MOVED_BYTES_MIN));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_exceeds_the_budget_by_itself_is_closed_only_beside_others() {
    install();
    let context = Context::from_waker(Waker::noop());
    let mut large = Stall::default();
    for second in 0..20 {
        assert!(large.poll_evicted(&context, second * MOVED_BYTES_MIN, LIMIT * 2).is_pending());
        tick().await;
    }

    let _of_other_workers = Charge::new(LIMIT + 1);
    sweep();
    assert!(large.poll_evicted(&context, 20 * MOVED_BYTES_MIN, LIMIT * 2).is_ready());
}

#[tokio::test(start_paused = true)]
async fn waiting_transfers_begin_in_order_or_are_refused_after_thirty_seconds() {
    install();
    let _others = Charge::new(LIMIT / 8 * 7 - LARGE_BYTES / 2);
    let running = admission::reserve();
    let began = Instant::now();

    let mut first = pin!(admission::wait(1));
    let mut second = pin!(admission::wait(1));
    assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());

    drop(running);
    assert!(second.as_mut().now_or_never().is_none());
    let admitted = first.await;
    assert!(admitted.is_some());

    assert!(second.await.is_none());
    assert_eq!(began.elapsed().as_secs(), 30);
}
