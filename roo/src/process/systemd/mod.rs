//! `ExecReload` and `ExecStop` of the systemd unit. systemd names the node's first process in `MAINPID`.

pub(crate) mod reload;
pub(crate) mod stop;

use rustix::process::Pid;

const MAIN_PID: &str = "MAINPID";

/// `None` in a shell, and once the node has exited.
fn main_process() -> Option<Pid> {
    let id: u32 = std::env::var(MAIN_PID).ok()?.parse().ok()?;
    Pid::from_raw(id.try_into().ok()?)
}
