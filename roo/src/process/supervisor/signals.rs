//! The signals of the supervisor. Its main thread blocks them, and takes them one at a time.
//!
//! A blocked signal stays pending during `execve`, so none is lost or ends the process while the supervisor executes the binary
//! again. Threads that already run do not block them, and pass them on to the main thread.

use std::io;

use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

const SIGNALS: [Signal; 7] = [
    Signal::SIGTERM,
    Signal::SIGINT,
    Signal::SIGHUP,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGCHLD,
    Signal::SIGALRM,
];

/// Replaces Tokio's handlers. Call it on the main thread.
#[expect(unsafe_code, reason = "no safe call makes other threads block a signal")]
pub(super) fn take_over() -> io::Result<()> {
    extern "C" fn pass_to_main_thread(signal: libc::c_int) {
        // SAFETY: both calls are async-signal-safe, and take no pointer. The main thread's ID is that of the process, so
        // `tgkill` succeeds and leaves `errno` alone.
        unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), libc::getpid(), signal) };
    }

    SigSet::from_iter(SIGNALS).thread_block()?;
    let action = SigAction::new(SigHandler::Handler(pass_to_main_thread), SaFlags::SA_RESTART, SigSet::empty());
    for signal in SIGNALS {
        // SAFETY: the handler is async-signal-safe, and the former handler is never called.
        unsafe { sigaction(signal, &action) }?;
    }
    Ok(())
}

/// Blocks until a signal arrives.
pub(super) fn next() -> io::Result<Signal> {
    Ok(SigSet::from_iter(SIGNALS).wait()?)
}
