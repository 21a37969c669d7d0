//! The parts of a runtime with which a run in one thread depends on its seed alone.
//!
//! tokio's paused clock makes time depend on nothing else, and its queues are in order. What is left: threads,
//! randomness, and watch channels, whose receivers tokio wakes in a random order.
#![cfg(test)]

use std::cell::Cell;
use std::io;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::task::JoinHandle;

thread_local! {
    static SIMULATING: Cell<bool> = const { Cell::new(false) };
    static DISK_MS_MAX: Cell<u64> = const { Cell::new(0) };
    static CLOCK_OFFSET_MS: Cell<i64> = const { Cell::new(0) };
    static ELAPSED_MS: Cell<u64> = const { Cell::new(0) };
}

/// The time of day at which every simulation begins.
const BEGIN_MS: u64 = 1_700_000_000_000;

/// Makes the rest of this thread's life a simulation: nothing happens in other threads, and all randomness comes
/// from the seed.
pub(crate) fn simulate(seed: u64) {
    SIMULATING.set(true);
    fastrand::seed(seed);
}

/// Blocking work that is begun from here on takes up to so many milliseconds.
pub(crate) fn set_disk_time(ms_max: u64) {
    DISK_MS_MAX.set(ms_max);
}

/// Lets the time pass that a simulated disk takes.
pub(crate) async fn disk_time() {
    if SIMULATING.get() {
        let time = fastrand::u64(0..=DISK_MS_MAX.get());
        if time > 0 {
            tokio::time::sleep(Duration::from_millis(time)).await;
        }
    }
}

/// Sets how long the simulation has run.
pub(crate) fn set_simulated_time(elapsed_ms: u64) {
    ELAPSED_MS.set(elapsed_ms);
}

/// Sets how far the wall clock of the host that runs next is ahead.
pub(crate) fn set_clock_offset(offset_ms: i64) {
    CLOCK_OFFSET_MS.set(offset_ms);
}

pub(super) fn wall_clock_ms() -> Option<u64> {
    SIMULATING.get().then(|| (BEGIN_MS + ELAPSED_MS.get()).saturating_add_signed(CLOCK_OFFSET_MS.get()))
}

pub(super) fn random() -> Option<u64> {
    SIMULATING.get().then(|| fastrand::u64(1..))
}

pub(super) fn begin<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> JoinHandle<io::Result<T>> {
    if !SIMULATING.get() {
        return tokio::task::spawn_blocking(work);
    }
    tokio::spawn(async move {
        disk_time().await;
        work()
    })
}

pub(super) fn begin_computing<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    if SIMULATING.get() { tokio::spawn(async move { work() }) } else { tokio::task::spawn_blocking(work) }
}

pub(super) fn thread_rng() -> SmallRng {
    SmallRng::seed_from_u64(fastrand::u64(..))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_seed_gives_the_same_numbers_again_and_only_to_its_thread() {
        let numbers = |seed| {
            let simulation = std::thread::spawn(move || {
                simulate(seed);
                (random(), random())
            });
            simulation.join().unwrap()
        };
        assert_eq!(numbers(1), numbers(1));
        assert_ne!(numbers(1), numbers(2));
        assert_eq!(random(), None);
    }
}
