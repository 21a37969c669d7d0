//! What the environment sets: how long, how often, and which seed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A seed to run again.
const SEED: &str = "ROO_CHAOS_SEED";
/// Seconds of faults in a run.
const SECONDS: &str = "ROO_CHAOS_SECONDS";
/// How often a node is killed while it writes.
const KILLS: &str = "ROO_CHAOS_KILLS";
/// Keys that are there meanwhile.
const KEYS: &str = "ROO_CHAOS_KEYS";
/// Minutes of the whole soak; without it, each test makes one run.
const SOAK: &str = "ROO_SOAK_MINUTES";

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}: `{text}` is no number")))
}

pub fn is_soak() -> bool {
    number(SOAK).is_some()
}

/// `short` in `make test-all`, `full` in `make soak`.
fn by_length(short: u64, full: u64) -> u64 {
    if is_soak() { full } else { short }
}

/// The seed that is to be run, and no other.
pub fn seed() -> Option<u64> {
    number(SEED)
}

/// The seed of the next run: the one that is set, a random one in `make soak`, or else the next of a fixed sequence.
pub fn next_seed() -> u64 {
    static RUNS: AtomicU64 = AtomicU64::new(1);
    seed().unwrap_or_else(|| if is_soak() { fastrand::u64(..1 << 32) } else { RUNS.fetch_add(1, Ordering::Relaxed) })
}

/// How long faults begin in a run.
pub fn run_duration() -> Duration {
    Duration::from_secs(number(SECONDS).unwrap_or(by_length(6, 45)))
}

/// How long runs with new seeds are made, of a soak that this is a `part` of.
pub fn soak(part: f64) -> Option<Duration> {
    number(SOAK).map(|minutes| Duration::from_secs(minutes * 60).mul_f64(part))
}

pub fn kills() -> u64 {
    number(KILLS).unwrap_or(by_length(10, 50))
}

pub fn keys() -> u64 {
    number(KEYS).unwrap_or(by_length(5000, 100_000))
}
