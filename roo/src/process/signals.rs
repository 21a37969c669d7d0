//! SIGTERM and SIGINT: the first asks to stop, the second ends the process at once. SIGUSR1 and SIGHUP: reopen the access log.
//! SIGUSR2: have another process take over.

use rustix::process::{self, getpid, kill_process};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::Failure;
use crate::task;

/// The signals that ask to reopen log files. By default they would end the process.
pub(crate) struct Reopen {
    user: Signal,
    hangup: Signal,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReopenSignal {
    User,
    Hangup,
}

impl Reopen {
    /// Takes the signals over from now on.
    pub(crate) fn listen() -> Result<Self, Failure> {
        Ok(Self { user: listen(SignalKind::user_defined1())?, hangup: listen(SignalKind::hangup())? })
    }

    /// Nothing is lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> ReopenSignal {
        tokio::select! {
            _ = self.user.recv() => ReopenSignal::User,
            _ = self.hangup.recv() => ReopenSignal::Hangup,
        }
    }
}

/// Keeps SIGHUP, SIGUSR1 and SIGUSR2 from ending a node or an agent that does not listen for them yet. A process that is
/// still starting has no log to reopen, and already runs the installed binary.
pub(crate) fn ignore_until_listening() {
    // Tokio's handlers outlive the runtime that has installed them. Any failure here is reported by the later listeners.
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
    let _entered = runtime.enter();
    let _ = (Reopen::listen(), Upgrade::listen());
}

/// Makes SIGHUP stop the process gracefully, unless it runs under `nohup`. Call it before [`Reopen::listen`].
///
/// Only the first one counts: when a terminal closes, both the shell and the kernel may send one.
pub(crate) fn stop_on_hangup() -> Result<(), Failure> {
    if is_hangup_ignored() {
        return Ok(());
    }

    let mut hangup = listen(SignalKind::hangup())?;
    task::spawn(async move {
        hangup.recv().await;
        // A process may always signal itself.
        let _ = kill_process(getpid(), process::Signal::TERM);
    });
    Ok(())
}

/// SIGHUP is the lowest bit of the mask in proc_pid_status(5).
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or_default();
    u128::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1)
}

fn listen(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::Failed(format!("cannot listen for signals: {error}")))
}

/// The signals that ask to stop.
pub(crate) struct Stop {
    terminate: Signal,
    interrupt: Signal,
    was_asked: bool,
}

impl Stop {
    /// Takes the signals over from now on.
    pub(crate) fn listen() -> Result<Self, Failure> {
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            was_asked: false,
        })
    }

    /// Completes when a signal comes. Nothing is lost if the future is dropped.
    pub(crate) async fn asked(&mut self) {
        // systemd and terminals signal all processes, and the supervisor forwards that signal too. So only the supervisor can tell
        // a second signal from the first.
        if self.was_asked && super::supervisor::is_supervised() {
            return std::future::pending().await;
        }

        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
        self.was_asked = true;
    }
}

/// The signal that asks for another process to take over.
pub(crate) struct Upgrade(Signal);

impl Upgrade {
    /// Takes the signal over from now on.
    pub(crate) fn listen() -> Result<Self, Failure> {
        listen(SignalKind::user_defined2()).map(Self)
    }

    /// Completes when a signal comes. Nothing is lost if the future is dropped.
    pub(crate) async fn asked(&mut self) {
        self.0.recv().await;
    }
}
