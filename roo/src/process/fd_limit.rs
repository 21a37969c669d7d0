//! How many files and connections the process may have open.

use roo_proxy::Limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Mode;

/// A client's connection has one to its service as well.
const OF_A_CLIENT: u64 = 2;

/// For the store, the other nodes, the API and all the rest.
const OF_THE_NODE: u64 = 1_000;

/// Takes as many as the system allows: what a process begins with is often 1,024, which is for programs that know no more.
/// Warns if that is too few for the clients that may come, which nobody expects where things are tried out.
pub(crate) fn raise(limits: &Limits, mode: Mode) {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    if let Err(error) = &raised {
        tracing::debug!(%error, "cannot raise the open file limit");
    }
    // None means that there is no limit.
    let Some(allowed) = (if raised.is_ok() { maximum } else { current }) else { return };
    let clients = clients_within(allowed);
    if mode == Mode::Run && clients < limits.connections as u64 {
        tracing::warn!(
            allowed,
            "the open file limit allows only about {clients} of {} concurrent clients; raise the limit (`ulimit \
             -Hn`, systemd's LimitNOFILE=, Docker's --ulimit nofile=) or lower --connections",
            limits.connections
        );
    }
}

/// About how many concurrent clients a limit of `files` allows.
pub(crate) fn clients_within(files: u64) -> u64 {
    files.saturating_sub(OF_THE_NODE) / OF_A_CLIENT
}

/// The limit that so many concurrent clients need.
pub(crate) fn needed_for(clients: u64) -> u64 {
    clients.saturating_mul(OF_A_CLIENT).saturating_add(OF_THE_NODE)
}
