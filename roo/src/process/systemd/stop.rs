//! `roo systemd stop`: sends SIGTERM to all processes of a node, and waits until they have drained.
//!
//! After a handover from 0.12.0, the main process is not systemd's child, and its predecessor may still have open requests. On
//! cgroup v1 in a container, systemd waits for none of them before it sends SIGKILL.

use std::time::Duration;
use std::{fs, thread};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::main_process;
use crate::error::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the processes of one node have in common: a handover passes both on.
#[derive(PartialEq, Eq)]
struct Identity {
    command_line: Vec<u8>,
    cgroup: Vec<u8>,
}

impl Identity {
    /// `None` if the process has exited. A zombie has an empty command line.
    fn of(process: Pid) -> Option<Self> {
        let read = |file: &str| fs::read(format!("/proc/{}/{file}", process.as_raw_nonzero())).ok();
        Some(Self { command_line: read("cmdline").filter(|line| !line.is_empty())?, cgroup: read("cgroup")? })
    }

    fn is_of(&self, process: Pid) -> bool {
        Self::of(process).as_ref() == Some(self)
    }
}

/// Has no timeout, since systemd ends it after `TimeoutStopSec`.
pub(crate) fn run() -> Result<(), Failure> {
    // systemd also runs this command after the node has exited by itself.
    let Some(node) = main_process().and_then(Identity::of) else { return Ok(()) };

    let entries =
        fs::read_dir("/proc").map_err(|error| Failure::Failed(format!("cannot list the processes: {error}")))?;
    let all = entries.flatten().filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    let processes: Vec<Pid> = all.filter(|process| node.is_of(*process)).collect();

    for process in &processes {
        match kill_process(*process, Signal::TERM) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => {
                return Err(Failure::Failed(format!("cannot stop process {}: {error}", process.as_raw_nonzero())));
            }
        }
    }

    while processes.iter().any(|process| node.is_of(*process)) {
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
