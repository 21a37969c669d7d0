//! The operating system process: logging, signals, limits, profiles, inherited sockets and in-place upgrades.

pub(crate) mod allocator;
pub(crate) mod daemon;
pub(crate) mod essential;
pub(crate) mod fd_limit;
pub(crate) mod liveness;
pub(crate) mod local_socket;
mod logging;
pub(crate) mod output;
pub(crate) mod ownership;
pub(crate) mod profile;
pub(crate) mod sd_notify;
pub(crate) mod signals;
pub(crate) mod socket_activation;
pub(crate) mod supervisor;
pub(crate) mod systemd;
pub(crate) mod threads;
pub(crate) mod upgrade;

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::error::Failure;

/// Does the work of this process if a handover has started it in another role than a node's. Such a process has the node's
/// arguments, and a variable names its role.
pub(crate) fn run_role() -> Option<Result<(), Failure>> {
    supervisor::resume().or_else(upgrade::run_intermediate)
}

/// The kernel names a process that was started by the link in `/proc` after that link, so `ps` would show `exe`.
fn restore_name() {
    let program = std::env::args_os().next().unwrap_or_default();
    let _ = std::fs::write("/proc/self/comm", Path::new(&program).file_name().unwrap_or_default().as_encoded_bytes());
}

/// A command for `program` with the name and the arguments of this process.
fn with_own_arguments(program: impl AsRef<OsStr>) -> Command {
    let mut arguments = std::env::args_os();
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_else(|| "roo".into())).args(arguments);
    command
}
