//! Runs a node or an agent so that no blocked thread can keep the process from ending.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{panic, process, thread};

use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use super::logging;
use super::output::{self, STDERR};
use super::signals::Stop;
use crate::error::Failure;

/// Time for the steps of a stop that follow the drain. Each has a timeout of its own.
const AFTER_DRAIN: Duration = Duration::from_secs(15);
/// Time for blocking tasks at the end, such as the last write of the audit log.
const BLOCKING_TIMEOUT: Duration = Duration::from_secs(2);
/// Time to report an error and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Starts logging at `level` and runs `main`, which may take `drain` for open requests after a stop signal.
pub(crate) fn run<T>(
    runtime: Runtime,
    level: &str,
    drain: Duration,
    main: impl AsyncFnOnce(Stop) -> Result<T, Failure>,
) -> Result<T, Failure> {
    logging::start(level);
    queue_panic_messages();
    // Before the watchdog listens, so that `main` misses no signal.
    let stop = runtime.block_on(async { Stop::listen() })?;
    start_watchdog(drain.saturating_add(AFTER_DRAIN))?;
    let result = runtime.block_on(main(stop));
    runtime.shutdown_timeout(BLOCKING_TIMEOUT);
    output::flush();
    result.inspect_err(|failure| exit_soon(failure.code()))
}

/// Whether SIGTERM or SIGINT has arrived.
pub(crate) fn is_stopping() -> bool {
    IS_STOPPING.load(Ordering::Relaxed)
}

/// Ends the process `limit` after the first stop signal, or soon after the second. It shares no runtime with other tasks.
fn start_watchdog(limit: Duration) -> Result<(), Failure> {
    let failed = |error| Failure::Failed(format!("cannot start the signal thread: {error}"));
    let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let mut stop = runtime.block_on(async { Stop::listen() })?;
    let watch = async move {
        stop.asked().await;
        IS_STOPPING.store(true, Ordering::Relaxed);
        if timeout(limit, stop.asked()).await.is_ok() {
            tokio::time::sleep(EXIT_TIMEOUT).await;
        }
        tracing::error!("the process did not stop in time; exiting now");
        output::flush();
        process::exit(1)
    };
    thread::Builder::new()
        .name("roo-signals".to_owned())
        .spawn::<_, ()>(move || runtime.block_on(watch))
        .map(drop)
        .map_err(failed)
}

/// Ends the process even if the main thread blocks while it prints its last error.
pub(super) fn exit_soon(code: u8) {
    drop(thread::Builder::new().spawn(move || {
        thread::sleep(EXIT_TIMEOUT);
        process::exit(code.into());
    }));
}

/// A panic in a task ends only that task, so its message must not block the thread.
fn queue_panic_messages() {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        // This panic ends the process, so a queued message might be lost.
        if tokio::task::try_id().is_none() && thread::current().name() == Some("main") {
            exit_soon(101);
            output::flush();
            return previous(panic);
        }
        let mut text = format!("thread '{}' {panic}\n", thread::current().name().unwrap_or("<unnamed>"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &format!("{backtrace}\n");
        }
        STDERR.send(text.as_bytes());
    }));
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::Stdio;

    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    /// Runs the calling test again as a daemon whose output nobody reads. Returns its exit code.
    fn exit_code(main: impl AsyncFnOnce(Stop) -> Result<(), Failure>) -> Option<i32> {
        const INSIDE: &str = "ROO_TEST_AS_DAEMON";
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        if std::env::var_os(INSIDE).is_some() {
            if run(runtime, "info", Duration::ZERO, main).is_err() {
                drop(std::io::stderr().write_all(&vec![b'x'; 2 << 20]));
            }
            process::exit(42);
        }
        runtime.block_on(async {
            let mut command = tokio::process::Command::new(std::env::current_exe().expect("the test program"));
            command.args(["--nocapture", "--exact", thread::current().name()?]).env(INSIDE, "1").kill_on_drop(true);
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
            timeout(Duration::from_secs(120), child.wait()).await.ok()?.ok()?.code()
        })
    }

    #[test]
    fn sigterm_ends_a_process_whose_runtime_hangs() {
        let code = exit_code(async |_| {
            kill_process(getpid(), Signal::TERM).expect("the signal is sent");
            thread::sleep(Duration::MAX);
            Ok(())
        });
        assert_eq!(code, Some(1));
    }

    #[test]
    fn panics_log_lines_and_blocking_tasks_do_not_block_the_process() {
        let code = exit_code(async |_| {
            tokio::task::spawn_blocking(|| thread::sleep(Duration::MAX));
            for _ in 0..4 {
                let text = "x".repeat(1 << 20);
                tracing::error!(text);
                assert!(tokio::spawn(async move { panic!("{text}") }).await.is_err());
            }
            Ok(())
        });
        assert_eq!(code, Some(42));
    }

    #[test]
    fn an_error_that_cannot_be_printed_still_ends_the_process() {
        assert_eq!(exit_code(async |_| Err(Failure::Usage("invalid".to_owned()))), Some(2));
    }
}
