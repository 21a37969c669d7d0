//! The life cycle of a cluster: attestation, bootstrap, membership changes and recovery from quorum loss.
//!
//! Roo overrules a node's data only when the evidence leaves no doubt:
//!
//! - `foreign` decides whether a node yields to a rescue, and `fork` compares the node's history with the leader's.
//! - `superseded` moves the losing data to a directory, which a finding names.
//! - If two clusters remain, `conflict` compares them and gives the fix.
//! - A leader that is the only voter overrules no node (`lone_leader`).

pub(crate) mod attest;
pub(crate) mod bootstrap;
mod conflict;
pub(crate) mod diagnostics;
pub(crate) mod foreign;
pub(crate) mod fork;
pub(crate) mod lone_leader;
pub(crate) mod membership;
pub(crate) mod reset;
pub(crate) mod superseded;

use std::sync::Arc;

use diagnostics::Diagnostics;
use membership::rescue::Rescuer;
use membership::{Departure, MembershipManager};

use crate::node::Node;
use crate::peer::Stalls;
use crate::types::membership::VotersMax;

/// The parts of a node that change who belongs to its cluster.
pub(crate) struct Cluster {
    pub(crate) membership: Arc<MembershipManager>,
    pub(crate) departure: Departure,
    pub(crate) rescuer: Rescuer,
    pub(crate) diagnostics: Arc<Diagnostics>,
}

impl Cluster {
    pub(crate) fn new(
        node: &Node,
        stalls: Arc<Stalls>,
        voters_max: VotersMax,
        diagnostics: Arc<Diagnostics>,
    ) -> Arc<Self> {
        let membership = Arc::new(MembershipManager::new(node, stalls, voters_max));
        let departure = Departure::new(node, Arc::clone(&membership));
        Arc::new(Self { membership, departure, rescuer: Rescuer::new(node), diagnostics })
    }
}
