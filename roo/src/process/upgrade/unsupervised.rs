//! Lets systemd notice a crash of a process that has taken over from 0.12.0.
//!
//! That release stays the parent of its successor while it drains, and never reaps it. So a watcher kills the draining process
//! if the successor has exited. systemd then adopts the zombie, and restarts the unit.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Signal, getppid, kill_process};

use super::running_program;
use crate::error::Failure;
use crate::process::with_own_arguments;

/// Has the IDs of the successor and of its predecessor.
const VARIABLE: &str = "WATCHED_BY_ROO";
const INTERVAL: Duration = Duration::from_millis(500);

/// Starts the watcher, which a stop of the unit ends like the node's other processes.
pub(super) fn start_watcher() {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }

    let Some(predecessor) = getppid() else { return };
    let mut command = tokio::process::Command::from(with_own_arguments(running_program()));
    command.env(VARIABLE, format!("{} {}", std::process::id(), predecessor.as_raw_nonzero())).stdin(Stdio::null());
    match command.spawn() {
        Ok(mut watcher) => drop(crate::task::spawn(async move { watcher.wait().await })),
        Err(error) => tracing::warn!(%error, "systemd will not notice a crash while the previous process drains"),
    }
}

/// Does the work of the watcher, if this is one.
pub(in crate::process) fn run_watcher() -> Option<Result<(), Failure>> {
    let processes = std::env::var(VARIABLE).ok()?;
    let (successor, predecessor) = processes.split_once(' ')?;

    while let Some((state, parent)) = state_and_parent(successor).filter(|(_, parent)| parent == predecessor) {
        if state == "Z" {
            let parent = parent.parse().ok().and_then(rustix::process::Pid::from_raw);
            // It may have exited meanwhile.
            let _ = parent.map(|parent| kill_process(parent, Signal::KILL));
            break;
        }
        std::thread::sleep(INTERVAL);
    }
    Some(Ok(()))
}

/// See proc_pid_stat(5).
fn state_and_parent(process: &str) -> Option<(String, String)> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').map(str::to_owned);
    Some((fields.next()?, fields.next()?))
}
