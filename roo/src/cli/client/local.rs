//! The node that runs on the machine of the CLI.

use std::collections::BTreeMap;
use std::time::Duration;

use roo_kv::Secret;

use super::ClientArgs;
use crate::config::{self, Process};
use crate::error::Failure;
use crate::process::local_socket::LocalNode;

/// After this many seconds, the CLI reads the files of a node that does not respond.
const TIMEOUT_MAX: u64 = 10;

/// Asks the running node of the data directory that `flags` or the surroundings name. Call it inside of [`super::block_on`].
pub(crate) fn ask_local_node(flags: &BTreeMap<String, String>) -> Option<LocalNode> {
    ask(flags, TIMEOUT_MAX)
}

fn ask(flags: &BTreeMap<String, String>, seconds: u64) -> Option<LocalNode> {
    let timeout = Duration::from_secs(seconds.clamp(1, TIMEOUT_MAX));
    config::local_data_dirs(flags, &Process).iter().find_map(|data_dir| LocalNode::ask(data_dir, timeout))
}

impl ClientArgs {
    /// The running node on this machine, if this user may ask it.
    pub(crate) fn local_node(&self) -> Option<&LocalNode> {
        self.local_node.get_or_init(|| ask(&self.flags(), self.timeout)).as_ref()
    }

    /// The [local node](Self::local_node), unless the command calls another address. Its credentials go nowhere else.
    pub(crate) fn called_local_node(&self) -> Option<&LocalNode> {
        let given = self.given_address().ok()?;
        self.local_node().filter(|node| given.is_none_or(|given| node.is_at(&given.address)))
    }

    /// The secret that `node` uses, or else the one in the settings or the data directory. `--secret` overrides the node.
    pub(crate) fn secret_of(&self, node: Option<&LocalNode>) -> Result<Secret, Failure> {
        match node.filter(|_| self.secret.is_none()) {
            Some(node) => Secret::from_text(&node.secret).map_err(|error| Failure::Failed(error.to_string())),
            None => config::present_secret(&self.flags(), &Process).map_err(Failure::Usage),
        }
    }
}
