//! Starts a successor as a child of the node's first process, whichever process hands over.
//!
//! Only a parent learns that a process has exited. So a short-lived intermediate process starts the successor and exits, and
//! the first process adopts the orphan.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, test_kill_process, waitpid};

use super::wire::{self, unexpected};
use super::{KEPT_VARIABLE, STEP_TIMEOUT, SUPERVISED, VARIABLE, running_program};
use crate::error::Failure;
use crate::process::systemd::reload::Environment;
use crate::process::{supervisor, with_own_arguments};

/// Names the program that the intermediate process starts.
const PROGRAM_VARIABLE: &str = "STARTED_BY_ROO";

/// Starts `program` with the arguments of this process. Returns its ID, and the socket that is its standard input. Blocks.
pub(super) fn start(program: &OsStr, environment: Option<Environment>) -> io::Result<(Pid, UnixStream)> {
    let (stream, successor_end) = UnixStream::pair()?;
    let (control, intermediate_end) = UnixStream::pair()?;
    wire::send(&control, "start", &[successor_end.as_fd()])?;

    let mut command = with_own_arguments(running_program());
    if let Some(environment) = environment {
        command.env_clear().envs(environment);
    }
    command.env(PROGRAM_VARIABLE, program).env(VARIABLE, SUPERVISED).env_remove(KEPT_VARIABLE);
    command.stdin(OwnedFd::from(intermediate_end));

    supervisor::adopt_orphans(true)?;
    let exited = command.status();
    // A process that still serves reaps no orphans.
    supervisor::adopt_orphans(false)?;
    exited?;
    // It holds the other end of the socket, so a read would not end if the intermediate process wrote nothing.
    drop(command);

    let (line, _) = wire::receive(&control)?;
    if let Some(reason) = line.strip_prefix("failed ") {
        return Err(io::Error::other(reason));
    }
    let successor = line.parse().ok().and_then(Pid::from_raw).ok_or_else(|| unexpected(&line))?;
    Ok((successor, stream))
}

/// Does the work of the intermediate process, if this is one.
pub(in crate::process) fn run_intermediate() -> Option<Result<(), Failure>> {
    let program = std::env::var_os(PROGRAM_VARIABLE)?;
    let started = || {
        let control = wire::standard_input()?;
        let (line, mut descriptors) = wire::receive(&control)?;
        let input = descriptors.pop().ok_or_else(|| unexpected(&line))?;
        let successor = with_own_arguments(&program).env_remove(PROGRAM_VARIABLE).stdin(input).spawn();
        let response = successor.map_or_else(|error| format!("failed {error}"), |child| child.id().to_string());
        wire::send(&control, &response, &[])
    };
    Some(started().map_err(|error| Failure::Failed(format!("cannot start {}: {error}", program.display()))))
}

/// Kills a successor, and waits until it has released the store. Blocks.
pub(super) fn kill(successor: Pid) {
    // It may have ended by itself.
    let _ = kill_process(successor, Signal::KILL);

    let deadline = Instant::now() + STEP_TIMEOUT;
    while test_kill_process(successor).is_ok() && Instant::now() < deadline {
        // This fails unless this is the first process. The supervisor then reaps it.
        let _ = waitpid(Some(successor), WaitOptions::NOHANG);
        std::thread::sleep(Duration::from_millis(10));
    }
}
