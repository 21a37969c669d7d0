//! `roo systemd stop`: sends SIGTERM to a node's first process, and waits until it has exited. That process exits last.

use std::time::Duration;
use std::{fs, thread};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::main_process;
use crate::error::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Has no timeout, since systemd ends it after `TimeoutStopSec`.
pub(crate) fn run() -> Result<(), Failure> {
    // systemd also runs this command after the node has exited by itself.
    let Some(process) = main_process() else { return Ok(()) };

    match kill_process(process, Signal::TERM) {
        Ok(()) | Err(Errno::SRCH) => {}
        Err(error) => {
            return Err(Failure::Failed(format!("cannot stop process {}: {error}", process.as_raw_nonzero())));
        }
    }

    while is_running(process) {
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// A zombie has exited. See proc_pid_stat(5).
fn is_running(process: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.as_raw_nonzero())).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, fields)| !fields.starts_with('Z'))
}
