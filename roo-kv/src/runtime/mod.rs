//! What of the async runtime a simulation must be able to replace: how openraft is driven, channels whose receivers
//! wake in a known order, blocking work, and randomness.
//!
//! In unit tests these are the simulated kind, which behave as the real ones outside of a simulation; everywhere else
//! they are tokio's own, except for [`ordered_watch`].

mod blocking;
pub(crate) mod coalesce;
pub(crate) mod ordered_watch;
mod raft;
mod random;
#[cfg(test)]
mod simulated;
mod tracker;
mod wall_clock;

pub(crate) use blocking::{blocking, computing};
pub(crate) use raft::Runtime;
pub(crate) use random::random;
pub(crate) use tracker::TaskTracker;
pub(crate) use wall_clock::wall_clock_ms;

// For channels with thousands of receivers, where tokio's several wait lists reduce contention.
#[cfg(test)]
pub(crate) use ordered_watch as watch;
#[cfg(not(test))]
pub(crate) use tokio::sync::watch;

#[cfg(test)]
pub(crate) use simulated::{disk_time, set_clock_offset, set_disk_time, set_simulated_time, simulate};
