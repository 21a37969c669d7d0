//! Compresses a copy that is used often again, at a high level.
//!
//! The node works on one copy at a time, on a thread that sleeps for nine tenths of the time. There is no queue: a copy
//! that finds the thread busy tries again at its next use.

use std::io::{self, Read, Write};
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use nix::time::{ClockId, clock_gettime};
use zstd::stream::raw::CParameter;

use crate::pipeline::policies::Encoding;
use crate::worker::cache::{CompressedCopy, CopyKey};
use crate::worker::shared::Shared;

/// A copy counts as used often after so many uses.
const USES_MIN: u32 = 16;

/// A longer body would keep the thread from all others for minutes.
const BYTES_MAX: usize = 16 << 20;

/// The thread sleeps for this multiple of its CPU time, after each piece of the input.
const SLEEP_FACTOR: u32 = 9;
const PIECE_BYTES: u64 = 32 * 1024;

/// Browsers refuse a zstd window over 8 MiB (RFC 9659).
const WINDOW_LOG_MAX: u32 = 21;
const WINDOW_LOG_MIN: u32 = 16;
const ZSTD_LEVEL: i32 = 19;
const BROTLI_QUALITY: u32 = 10;
const BROTLI_BUFFER_BYTES: usize = 4096;

/// The first value of [`CompressedCopy::uses_left`].
pub(super) fn uses_until_due(original_length: usize) -> Option<AtomicU32> {
    (original_length <= BYTES_MAX).then(|| AtomicU32::new(USES_MIN))
}

/// Counts a use of the copy, and starts the thread if it is due.
pub(super) fn count_use(shared: &Arc<Shared>, key: CopyKey, encoding: Encoding, copy: &Arc<CompressedCopy>) {
    let Some(uses_left) = &copy.uses_left else { return };
    let is_due = uses_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_err();
    let is_busy = &shared.cache.copies.is_recompressing;
    if !is_due || is_busy.load(Relaxed) {
        return;
    }

    // Half of the memory for compressors stays with the responses.
    let quota = &shared.compressor_memory;
    let Some(memory) = quota.reserve(memory_bytes(encoding, copy.original_length), quota.limit() / 2) else { return };
    if is_busy.swap(true, Relaxed) {
        return;
    }

    // If the result cannot be stored, the next try is far off.
    uses_left.store(USES_MIN * USES_MIN, Relaxed);
    let job = Job { shared: Arc::downgrade(shared), key, encoding, copy: copy.clone() };
    let run = move || {
        let mut share = CpuShare::default();
        if let Ok(body) = job.compress(&mut share) {
            job.store(&body);
        }
        drop(memory);
        share.sleep();
        drop(job);
    };
    // Without a thread, the copy stays as it is.
    let _ = std::thread::Builder::new().name("roo-compress".to_owned()).spawn(run);
}

/// The next job may start once this one is dropped.
struct Job {
    /// The thread must not keep a stopped proxy alive.
    shared: Weak<Shared>,
    key: CopyKey,
    encoding: Encoding,
    copy: Arc<CompressedCopy>,
}

impl Job {
    /// The input is the copy itself, decompressed: that of a cached response has no original.
    fn compress(&self, share: &mut CpuShare) -> io::Result<Vec<u8>> {
        let input = &self.copy.body[..];
        let window_log = window_log(self.copy.original_length);
        match self.encoding {
            Encoding::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
                encoder.set_pledged_src_size(Some(self.copy.original_length as u64))?;
                encoder.set_parameter(CParameter::WindowLog(window_log))?;
                share.copy(&mut zstd::Decoder::with_buffer(input)?, &mut encoder)?;
                encoder.finish()
            }
            Encoding::Brotli => {
                let mut encoder =
                    brotli::CompressorWriter::new(Vec::new(), BROTLI_BUFFER_BYTES, BROTLI_QUALITY, window_log);
                share.copy(&mut brotli::Decompressor::new(input, BROTLI_BUFFER_BYTES), &mut encoder)?;
                encoder.finish()
            }
            Encoding::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
                share.copy(&mut GzDecoder::new(input), &mut encoder)?;
                encoder.finish()
            }
        }
    }

    fn store(&self, compressed: &[u8]) -> Option<()> {
        let shared = self.shared.upgrade()?;
        let cache = &shared.cache;
        // The body may have changed meanwhile.
        cache.copy(self.key).filter(|current| Arc::ptr_eq(current, &self.copy))?;

        let mut body = self.copy.body.clone();
        if compressed.len() < body.len() {
            let mut buffer = cache.copy_buffer(self.key, compressed.len(), compressed.len())?;
            body = buffer.push(cache, compressed).then(|| buffer.freeze())?;
        }

        let copy = CompressedCopy {
            body,
            original: self.copy.original.clone(),
            original_length: self.copy.original_length,
            uses_left: None,
            skips_left: AtomicU32::new(self.copy.skips_left.load(Relaxed)),
        };
        cache.store_copy(self.key, copy);
        Some(())
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(shared) = self.shared.upgrade() {
            shared.cache.copies.is_recompressing.store(false, Relaxed);
        }
    }
}

/// Keeps a new thread to a tenth of a core.
#[derive(Default)]
struct CpuShare {
    /// The thread's CPU time at its last sleep.
    spent: Duration,
}

impl CpuShare {
    fn copy(&mut self, from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
        while io::copy(&mut from.take(PIECE_BYTES), to)? > 0 {
            self.sleep();
        }
        Ok(())
    }

    fn sleep(&mut self) {
        let spent = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(self.spent, Duration::from);
        std::thread::sleep(spent.saturating_sub(self.spent) * SLEEP_FACTOR);
        self.spent = spent;
    }
}

/// The smallest window that holds the body, within bounds.
fn window_log(length: usize) -> u32 {
    length.next_power_of_two().ilog2().clamp(WINDOW_LOG_MIN, WINDOW_LOG_MAX)
}

/// About what a job takes: tables that grow with the window, a fixed part, and the output.
fn memory_bytes(encoding: Encoding, length: usize) -> usize {
    let window = 1 << window_log(length);
    let compressor = match encoding {
        Encoding::Zstd => 18 * window + (2 << 20),
        Encoding::Brotli => 12 * window + (12 << 20),
        Encoding::Gzip => 1 << 19,
    };
    compressor + length / 2
}
