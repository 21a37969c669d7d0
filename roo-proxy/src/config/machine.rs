//! Derives the limits of a node from the resources of its machine, and divides them among the workers.
//!
//! Memory that grows with the workers is in [`WorkerLimits`]. Memory that grows with open responses is either a compressor,
//! or charged to the [budget](crate::net::budget).
//!
//! There is also at most one worker per 256 descriptors, and per 8 processes above 48. The threads for files and
//! passwords share the process limit, or one thread per MiB if that is less, minus 48. Compressors get a sixteenth of the
//! memory, or a third of what exceeds 256 MiB if that is more, and the workers' caches and pools as much again; they
//! have their full size if that gives each worker 32 MiB. Idle upstream connections get a quarter of the descriptors,
//! and one per 128 KiB of memory.

use std::cell::Cell;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// What the machine must have for each worker of the default number.
const MEMORY_PER_WORKER: usize = 32 * MIB;
const DESCRIPTORS_PER_WORKER: usize = 256;
const THREADS_PER_WORKER: usize = 8;

/// For the store, the API, logs and the allocator.
const RESERVED_THREADS: usize = 48;
/// A thread keeps its stack and the allocator's cache.
const MEMORY_PER_THREAD: usize = MIB;
const CONTROL_THREADS_MAX: usize = 4;
/// Tokio's default.
const BLOCKING_THREADS_MAX: usize = 512;

/// Twice the memory of an idle connection, since the other half is the budget for stalled transfers.
const CONNECTION_BYTES: usize = 32 * KIB;

/// The caches and pools of [`WorkerLimits::FULL`], when all of them are filled.
const FULL_WORKER_BYTES: usize = 32 * MIB;

/// The resources that a process may use. By default there are no limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// CPU cores.
    pub cores: usize,
    /// Bytes of memory.
    pub memory: usize,
    /// Open file descriptors.
    pub descriptors: usize,
    /// Processes and threads.
    pub threads: usize,
}

impl Default for Machine {
    fn default() -> Machine {
        Machine { cores: usize::MAX, memory: usize::MAX, descriptors: usize::MAX, threads: usize::MAX }
    }
}

impl Machine {
    /// The default number of workers: one per core, as far as the other resources allow.
    pub fn workers(&self) -> usize {
        self.cores
            .min(self.memory / MEMORY_PER_WORKER)
            .min(self.descriptors / DESCRIPTORS_PER_WORKER)
            .min(self.proxy_threads() / THREADS_PER_WORKER)
            .max(1)
    }

    /// The threads of the runtime for everything but the proxy and the store.
    pub fn control_threads(&self) -> usize {
        self.cores.clamp(1, CONTROL_THREADS_MAX)
    }

    /// The most threads that this runtime starts for blocking work.
    pub fn control_blocking_threads(&self) -> usize {
        (self.affordable_threads() / 4).clamp(16, BLOCKING_THREADS_MAX)
    }

    /// The client connections that the memory allows.
    pub fn connections(&self) -> usize {
        self.memory / CONNECTION_BYTES
    }

    /// The default of the memory budget for stalled transfers.
    pub fn budget_bytes(&self) -> usize {
        self.memory / 2
    }

    /// The default size of the response cache.
    pub fn cache_bytes(&self) -> usize {
        (self.memory / 8).min(256 * MIB)
    }

    /// The most that published sites may take by default. A publish needs several times a site's size, and sites must
    /// leave room for routes in the store's quarter of the memory.
    pub fn site_bytes(&self) -> usize {
        self.memory / 8
    }

    /// For the compressors of all open responses. They are not divided, because one can exceed a worker's share.
    pub(crate) fn compressor_bytes(&self) -> usize {
        self.optional_bytes()
    }

    /// The limits of each of so many workers.
    pub(crate) fn worker_limits(&self, workers: usize) -> WorkerLimits {
        let workers = workers.max(1);
        let share = self.optional_bytes() / workers;
        let percent = (share / (FULL_WORKER_BYTES / 100)).clamp(1, 100);
        let scaled = |full: usize| full * percent / 100;

        let full = WorkerLimits::FULL;
        WorkerLimits {
            file_cache_bytes: scaled(full.file_cache_bytes),
            credential_cache_bytes: scaled(full.credential_cache_bytes),
            idle_compressors: scaled(full.idle_compressors),
            socket_buffers: scaled(full.socket_buffers).max(2),
            file_buffers: scaled(full.file_buffers).max(1),
            unestablished_quic_connections: scaled(full.unestablished_quic_connections),
            idle_upstream_connections: (self.connections().min(self.descriptors) / 4 / workers).max(1),
            blocking_threads: (self.proxy_threads() / workers).saturating_sub(1).clamp(2, full.blocking_threads),
            node_udp_queue_bytes: full.node_udp_queue_bytes.min(self.memory / 16),
        }
    }

    /// Memory for a purpose that only saves CPU time or bandwidth. A small machine can spare a smaller fraction.
    fn optional_bytes(&self) -> usize {
        (self.memory / 16).max(self.memory.saturating_sub(256 * MIB) / 3)
    }

    fn affordable_threads(&self) -> usize {
        self.threads.min(self.memory / MEMORY_PER_THREAD)
    }

    /// For the workers and their blocking threads.
    fn proxy_threads(&self) -> usize {
        self.affordable_threads().saturating_sub(RESERVED_THREADS)
    }
}

/// The most that one worker keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WorkerLimits {
    pub(crate) file_cache_bytes: usize,
    /// For each of passwords, tokens and sessions.
    pub(crate) credential_cache_bytes: usize,
    /// Finished compressors, for reuse.
    pub(crate) idle_compressors: usize,
    /// Empty buffers, for reuse.
    pub(crate) socket_buffers: usize,
    pub(crate) file_buffers: usize,
    /// Those in their handshake or closing.
    pub(crate) unestablished_quic_connections: usize,
    /// To all addresses together.
    pub(crate) idle_upstream_connections: usize,
    pub(crate) blocking_threads: usize,
    /// Datagrams that wait for an upstream, on all workers together.
    pub(crate) node_udp_queue_bytes: usize,
}

thread_local! {
    static CURRENT: Cell<WorkerLimits> = const { Cell::new(WorkerLimits::FULL) };
}

impl WorkerLimits {
    /// On a machine with enough of everything.
    pub(crate) const FULL: WorkerLimits = WorkerLimits {
        file_cache_bytes: 8 * MIB,
        credential_cache_bytes: 4 * MIB,
        idle_compressors: 4,
        socket_buffers: 64,
        file_buffers: 16,
        unestablished_quic_connections: 2_048,
        idle_upstream_connections: usize::MAX,
        blocking_threads: BLOCKING_THREADS_MAX,
        node_udp_queue_bytes: 32 * MIB,
    };

    /// The limits of the calling thread.
    #[inline]
    pub(crate) fn current() -> WorkerLimits {
        CURRENT.get()
    }

    /// Makes these the limits of the calling thread.
    pub(crate) fn install(self) {
        CURRENT.set(self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcest_resource_decides_the_number_of_workers() {
        let large = Machine { cores: 64, ..Machine::default() };

        assert_eq!(large.workers(), 64);
        assert_eq!(Machine { memory: 128 * MIB, ..large }.workers(), 4);
        assert_eq!(Machine { descriptors: 1_024, ..large }.workers(), 4);
        assert_eq!(Machine { threads: 100, ..large }.workers(), 6);
        assert_eq!(Machine { threads: 10, ..large }.workers(), 1);
    }

    #[test]
    fn more_workers_do_not_take_more_of_the_machine() {
        let machine = Machine { cores: 64, memory: 128 * MIB, descriptors: 1_024, threads: 100 };

        for workers in [1, 4, 16] {
            let limits = machine.worker_limits(workers);
            assert!(workers * (limits.file_cache_bytes + 3 * limits.credential_cache_bytes) <= machine.memory / 8);
            assert!(workers * limits.idle_upstream_connections <= machine.descriptors / 4);
            assert!(workers * (1 + limits.blocking_threads) + RESERVED_THREADS <= machine.threads);
        }
    }

    #[test]
    fn the_limits_of_the_smallest_machine_leave_memory_for_the_process_itself() {
        const IDLE_NODE_BYTES: usize = 16 * MIB;
        let machine = Machine { memory: 128 * MIB, ..Machine::default() };

        let overflowing_budget = machine.budget_bytes() / 8 * 9;
        let caches = machine.cache_bytes() + machine.optional_bytes();
        assert!(IDLE_NODE_BYTES + overflowing_budget + caches + machine.compressor_bytes() <= machine.memory);
    }

    #[test]
    fn a_machine_with_2_gb_has_the_full_caches_on_16_cores() {
        let machine = Machine { cores: 16, memory: 1_900 * MIB, ..Machine::default() };
        let limits = machine.worker_limits(16);

        assert_eq!(machine.workers(), 16);
        assert_eq!(limits.file_cache_bytes, WorkerLimits::FULL.file_cache_bytes);
        assert_eq!(limits.idle_compressors, WorkerLimits::FULL.idle_compressors);
    }
}
