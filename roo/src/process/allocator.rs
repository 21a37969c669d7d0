//! The configuration of jemalloc.

use tikv_jemalloc_ctl::{Access, AsName, arenas};

/// jemalloc reads its options from this symbol before `main`; the `MALLOC_CONF` variable overrides them.
///
/// - `prof…`: heap profiling is enabled but inactive, which costs nothing.
/// - `dirty_decay_ms`: freed pages go back to the kernel within 5 s.
/// - `thp:never`: where transparent huge pages are always on, each sparsely used region would take 2 MiB.
/// - `calloc_madvise_threshold`: sled's page tables (6 MiB, nearly empty) are not zeroed by writing to them. Below 2 MiB,
///   writing is faster for buffers that are used in full, such as those of Brotli.
/// - `cache_oblivious`: otherwise each socket buffer of 16 KiB starts at a random offset, and so takes five pages instead of four.
// SAFETY: jemalloc declares `malloc_conf` as a weak `const char *`; this is a thin pointer to a NUL-terminated string.
#[expect(unsafe_code, reason = "the only way to configure jemalloc that `cargo install` keeps")]
#[unsafe(export_name = "malloc_conf")]
static MALLOC_CONF: &[u8; 147] = b"prof:true,prof_active:false,prof_accum:true,lg_prof_sample:19,dirty_decay_ms:5000,\
    thp:never,calloc_madvise_threshold:2097152,cache_oblivious:false\0";

/// The decay time of arenas that are created later.
const DEFAULT_DECAY: &str = "arenas.dirty_decay_ms\0";

/// Runs `work` while freed pages go back to the kernel at once.
///
/// For startup, whose large temporary buffers would otherwise add to the peak, or be reused for zeroed tables that are
/// never read and so stay resident. Too slow for serving requests.
pub(crate) async fn without_decay<T>(work: impl Future<Output = T>) -> T {
    let Ok(decay_ms) = Access::<isize>::read(DEFAULT_DECAY.name()) else { return work.await };
    set_decay(0);
    let output = work.await;
    set_decay(decay_ms);
    output
}

/// Returns the pages that are free now to the kernel.
pub(crate) async fn purge() {
    // A concurrent call would read a decay time of zero, and restore that.
    static LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _guard = LOCK.lock().await;
    without_decay(async {}).await;
}

fn set_decay(decay_ms: isize) {
    let _ = DEFAULT_DECAY.name().write(decay_ms);
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        // Fails for an arena that no thread has used yet.
        let _ = format!("arena.{arena}.dirty_decay_ms\0").as_str().name().write(decay_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_decay_time_is_zero_during_the_work_and_restored_afterwards() {
        let decay_ms =
            || [DEFAULT_DECAY, "arena.0.dirty_decay_ms\0"].map(|name| Access::<isize>::read(name.name()).ok());
        assert_eq!(without_decay(async { decay_ms() }).await, [Some(0); 2]);
        assert_eq!(decay_ms(), [Some(5000); 2]);
    }
}
