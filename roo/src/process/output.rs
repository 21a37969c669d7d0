//! Standard output and standard error of a daemon. Each has a bounded queue and a writer thread, so that a stalled reader blocks no
//! other thread.

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, mpsc};
use std::time::Duration;

pub(crate) static STDOUT: LazyLock<Output> = LazyLock::new(|| Output::start(io::stdout()));
pub(super) static STDERR: LazyLock<Output> = LazyLock::new(|| Output::start(io::stderr()));

/// Lines are dropped while the queue holds this much.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// A reader that takes longer than this is no longer waited for.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
const LOST: &str = "roo_log_lost_total";

/// Waits briefly for queued lines, before the process ends or is replaced.
pub(crate) fn flush() {
    for output in [&STDOUT, &STDERR].into_iter().filter_map(LazyLock::get) {
        output.flush(STALL_TIMEOUT);
    }
}

pub(crate) struct Output {
    messages: mpsc::Sender<Message>,
    counts: Arc<Counts>,
}

/// Whole lines, and a sender that is dropped once they are written.
type Message = (Vec<u8>, Option<mpsc::Sender<()>>);

#[derive(Default)]
struct Counts {
    queued_bytes: AtomicUsize,
    /// Dropped lines that no warning has reported yet.
    lost: AtomicUsize,
}

impl Output {
    fn start(mut sink: impl Write + Send + 'static) -> Self {
        let (messages, queue) = mpsc::channel::<Message>();
        let output = Self { messages, counts: Arc::default() };
        let counts = output.counts.clone();
        let write = move || {
            for (text, _written) in queue {
                let written = sink.write_all(&text);
                let is_empty = counts.queued_bytes.fetch_sub(text.len(), Ordering::Relaxed) == text.len();
                if written.is_err() {
                    counts.lose(&text);
                } else if is_empty && let lines @ 1.. = counts.lost.swap(0, Ordering::Relaxed) {
                    tracing::warn!(lines, "log lines were dropped, because the output did not accept them in time");
                }
            }
        };
        if let Err(error) = std::thread::Builder::new().name("roo-log".to_owned()).spawn(write) {
            eprintln!("roo: cannot start the log writer: {error}");
        }
        output
    }

    /// Queues whole lines, or drops and counts them. Never waits.
    pub(super) fn send(&self, text: &[u8]) {
        if self.is_full() || !self.enqueue((text.to_vec(), None)) {
            self.counts.lose(text);
        }
    }

    /// Sends many lines at the pace of the reader. They are dropped only if it stalls.
    pub(crate) fn send_paced(&self, mut text: &[u8]) {
        const CHUNK_BYTES: usize = 32 << 10;
        let mut is_read = true;
        while !text.is_empty() {
            let line_end = text.iter().skip(CHUNK_BYTES).position(|byte| *byte == b'\n');
            let (chunk, rest) = text.split_at(line_end.map_or(text.len(), |end| CHUNK_BYTES + end + 1));
            self.send(chunk);
            is_read = is_read && !self.is_full() && self.flush(STALL_TIMEOUT);
            text = rest;
        }
    }

    /// Waits until the queued lines are written. Returns `false` after `timeout`.
    fn flush(&self, timeout: Duration) -> bool {
        let (written, wait) = mpsc::channel();
        self.enqueue((Vec::new(), Some(written))) && wait.recv_timeout(timeout) != Err(mpsc::RecvTimeoutError::Timeout)
    }

    fn is_full(&self) -> bool {
        self.counts.queued_bytes.load(Ordering::Relaxed) >= QUEUE_BYTES_MAX
    }

    fn enqueue(&self, message: Message) -> bool {
        self.counts.queued_bytes.fetch_add(message.0.len(), Ordering::Relaxed);
        self.messages.send(message).is_ok()
    }
}

impl Counts {
    fn lose(&self, text: &[u8]) {
        let lines = text.iter().filter(|byte| **byte == b'\n').count();
        self.lost.fetch_add(lines, Ordering::Relaxed);
        metrics::counter!(LOST).increment(lines as u64);
    }
}

/// Each write must consist of whole lines, as those of `tracing` do.
impl Write for &Output {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.send(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_written_whole_or_counted() {
        let (reader, writer) = io::pipe().expect("a pipe");
        let (output, line) = (Output::start(writer), "x".repeat(999) + "\n");
        output.send_paced(line.repeat(3_000).as_bytes());
        (0..1_000).for_each(|_| output.send(line.as_bytes()));
        let lost = output.counts.lost.load(Ordering::Relaxed);
        assert!((1_000..3_000).contains(&lost), "{lost}");
        drop(output);
        assert!(io::read_to_string(reader).expect("text") == line.repeat(4_000 - lost));
    }
}
