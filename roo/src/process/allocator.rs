//! The configuration of jemalloc.

use std::sync::{Mutex, PoisonError};

use tikv_jemalloc_ctl::{Access, Error, Name, arenas};

/// jemalloc reads its options from this symbol before `main`; the `MALLOC_CONF` variable overrides them.
///
/// - `prof…`: heap profiling is enabled but inactive, which costs nothing.
/// - `dirty_decay_ms`: freed pages go back to the kernel within 5 s.
/// - `thp:never`: where transparent huge pages are always on, each sparsely used region would take 2 MiB.
/// - `calloc_madvise_threshold`: sled's page tables (6 MiB, nearly empty) are not zeroed by writing to them. Below 2 MiB,
///   writing is faster for buffers that are used in full, such as those of Brotli.
/// - `cache_oblivious`: otherwise each socket buffer of 16 KiB starts at a random offset, and so takes five pages instead of four.
/// - `tcache_gc_incr_bytes`: by default a thread considers trimming its cache after every 64 KiB, so for each larger response.
// SAFETY: jemalloc declares `malloc_conf` as a weak `const char *`; this is a thin pointer to a NUL-terminated string.
#[expect(unsafe_code, reason = "the only way to configure jemalloc that `cargo install` keeps")]
#[unsafe(export_name = "malloc_conf")]
static MALLOC_CONF: &[u8; 176] = b"prof:true,prof_active:false,prof_accum:true,lg_prof_sample:19,dirty_decay_ms:5000,\
    thp:never,calloc_madvise_threshold:2097152,cache_oblivious:false,tcache_gc_incr_bytes:4194304\0";

/// Reads or writes the decay time of an arena, or with `None` that of arenas that are created later.
#[expect(unsafe_code, reason = "tikv-jemalloc-ctl has no typed key for the decay time")]
fn with_decay<T>(arena: Option<u32>, access: impl FnOnce(Name<'_, isize>) -> Result<T, Error>) -> Option<T> {
    let key = match arena {
        Some(arena) => format!("arena.{arena}.dirty_decay_ms\0"),
        None => "arenas.dirty_decay_ms\0".to_owned(),
    };
    // SAFETY: both keys are of type `ssize_t`. Any thread may read and write them, and jemalloc checks the value.
    unsafe { Name::new(key.as_bytes()) }.and_then(access).ok()
}

/// How many [`NoDecay`] values exist, and the decay time to restore after the last of them.
struct Holders {
    count: usize,
    decay_ms: Option<isize>,
}

static HOLDERS: Mutex<Holders> = Mutex::new(Holders { count: 0, decay_ms: None });

/// While a value of this type exists, freed pages go back to the kernel at once. That costs a system call for each large buffer.
struct NoDecay;

impl NoDecay {
    fn new() -> Self {
        let mut holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        if holders.count == 0 {
            holders.decay_ms = with_decay(None, |key| key.read());
            if holders.decay_ms.is_some() {
                set_decay(0);
            }
        }
        holders.count += 1;
        Self
    }
}

impl Drop for NoDecay {
    fn drop(&mut self) {
        let mut holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
        holders.count -= 1;
        if let (0, Some(decay_ms)) = (holders.count, holders.decay_ms) {
            set_decay(decay_ms);
        }
    }
}

/// Returns freed pages to the kernel at once while waiting transfers hold over a quarter of the memory.
///
/// Freed pages count towards a container's limit, but not towards the memory budget. With a full budget in 128 MB, the pages
/// that were freed in the last 5 s take about a tenth of the container.
pub(crate) struct MemoryPressure {
    threshold_bytes: usize,
    no_decay: Option<NoDecay>,
}

impl MemoryPressure {
    /// `memory_bytes` is the most that the process may use.
    pub(crate) fn new(memory_bytes: usize) -> Self {
        Self { threshold_bytes: memory_bytes / 4, no_decay: None }
    }

    pub(crate) fn update(&mut self, stalled_bytes: usize) {
        if stalled_bytes > self.threshold_bytes {
            self.no_decay.get_or_insert_with(NoDecay::new);
        } else {
            self.no_decay = None;
        }
    }
}

/// Runs `work` while freed pages go back to the kernel at once.
///
/// For startup and for large writes, whose temporary buffers would otherwise add to the peak, or be reused for zeroed tables
/// that are never read and so stay resident.
pub(crate) async fn without_decay<T>(work: impl Future<Output = T>) -> T {
    let _no_decay = NoDecay::new();
    work.await
}

/// Returns the pages that are free now to the kernel.
pub(crate) fn purge() {
    drop(NoDecay::new());
}

fn set_decay(decay_ms: isize) {
    with_decay(None, |key| key.write(decay_ms));
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        // Fails for an arena that no thread has used yet.
        with_decay(Some(arena), |key| key.write(decay_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // The decay time belongs to the whole process, so a second test would disturb this test.
    #[tokio::test]
    async fn the_decay_time_is_zero_during_startup_and_under_memory_pressure() {
        let decay_ms = || [None, Some(0)].map(|arena| with_decay(arena, |key| key.read()));
        assert_eq!(without_decay(async { decay_ms() }).await, [Some(0); 2]);
        assert_eq!(decay_ms(), [Some(5000); 2]);

        let mut pressure = MemoryPressure::new(128 << 20);
        pressure.update(32 << 20);
        assert_eq!(decay_ms(), [Some(5000); 2]);

        pressure.update(33 << 20);
        purge();
        assert_eq!(decay_ms(), [Some(0); 2]);

        pressure.update(0);
        assert_eq!(decay_ms(), [Some(5000); 2]);
    }
}
