//! Profiles of the running process: processor time by sampling, memory by jemalloc's own bookkeeping.
//!
//! Both are profile.proto, the format of <https://github.com/google/pprof>. Neither needs compiler flags or build
//! variables, so both work after `cargo install`.

mod cpu;
mod format;
mod heap;
mod proto;

use std::time::Duration;

use nix::sys::signal::{Signal, raise};
use nix::time::ClockId;
use tokio::sync::{Mutex, OnceCell};

use crate::task::spawn_blocking;

pub(crate) use format::Profile;
pub(crate) use heap::{HeapView, heap, symbols};

/// Samples per second and thread. Not a round number, so that it does not beat with timers.
const FREQUENCY: i32 = 99;
/// No samples are taken inside these libraries: they may hold locks that the signal handler needs.
const BLOCKLIST: &[&str] = &["libc", "libgcc", "pthread", "vdso"];

/// Set once the unwinder has loaded its tables.
static UNWINDER: OnceCell<()> = OnceCell::const_new();

/// One processor profile at a time.
static RUNNING: Mutex<()> = Mutex::const_new(());

/// Why there is no profile.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProfileError {
    #[error("a profile is already being recorded; try again when it is done")]
    Busy,
    #[error("cannot record the profile: {reason}")]
    Failed { reason: String },
}

fn failed(reason: impl std::fmt::Display) -> ProfileError {
    ProfileError::Failed { reason: reason.to_string() }
}

/// Where processor time is spent during the next `time`. Dropping the future ends the sampling.
pub(crate) async fn cpu(time: Duration) -> Result<Profile, ProfileError> {
    let _one = RUNNING.try_lock().map_err(|_| ProfileError::Busy)?;
    load_tables().await?;

    let guard =
        pprof::ProfilerGuardBuilder::default().frequency(FREQUENCY).blocklist(BLOCKLIST).build().map_err(failed)?;
    let before = process_cpu_time()?;
    tokio::time::sleep(time).await;

    let finish = move || {
        let used = process_cpu_time()?.saturating_sub(before);
        Ok(cpu::from_report(&guard.report().build().map_err(failed)?, used))
    };
    spawn_blocking(finish).await.map_err(failed)?
}

fn process_cpu_time() -> Result<Duration, ProfileError> {
    ClockId::CLOCK_PROCESS_CPUTIME_ID.now().map(Duration::from).map_err(failed)
}

/// Loads the binary's symbols and unwind tables, once.
async fn load_tables() -> Result<(), ProfileError> {
    UNWINDER.get_or_try_init(async || spawn_blocking(load_unwinder).await.map_err(failed)?).await.copied()
}

/// pprof loads the unwind tables, which allocates, in the first signal that it handles. That would deadlock a thread
/// that was interrupted inside the allocator, so the first signal is raised here.
fn load_unwinder() -> Result<(), ProfileError> {
    let _handler = pprof::ProfilerGuard::new(1).map_err(failed)?;
    raise(Signal::SIGPROF).map_err(failed)
}

/// Prepares for profiles, and lets the allocator sample from now on, about once in 512 KiB.
pub(crate) async fn start() {
    // The libraries open the binary by its path, which an upgrade may replace before the first profile.
    if let Err(error) = load_tables().await {
        tracing::warn!(%error, "CPU profiles are unavailable");
    }
    jemalloc_pprof::activate_jemalloc_profiling().await;
}
