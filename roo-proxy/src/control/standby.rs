//! The standbys that would not serve their route's visitors.

use std::sync::Arc;

use tokio::time::Instant;

use super::Control;
use super::selected_rules::SelectedRules;
use crate::router::Entry;

/// Why a standby does not replace the instances of `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandbyProblem {
    /// The standby has no healthy instance. It has the error of the first instance and the fix, if they are known.
    Down(Option<(String, String)>),
    /// No instance of `to` is healthy, but one accepts connections. Failed responses never switch to the standby.
    Unused,
}

impl Control {
    /// The rules whose standby has a problem. `is_in_container` is as for [`Control::instance_errors`].
    pub fn standby_problems(&self, rules: &SelectedRules, is_in_container: bool) -> Vec<(Arc<str>, StandbyProblem)> {
        let problem = |entry: &Arc<Entry>| Some((entry.origin.clone(), self.standby_problem(entry, is_in_container)?));
        rules.entries().filter_map(problem).collect()
    }

    fn standby_problem(&self, entry: &Entry, is_in_container: bool) -> Option<StandbyProblem> {
        let standby = entry.standby.as_deref().filter(|standby| standby.may_connect())?;
        if self.failure_of(standby) == Some(true) {
            return Some(StandbyProblem::Down(self.first_instance_error(standby, is_in_container)));
        }

        let group = entry.upstreams.group().clone()?;
        let now = Instant::now();
        let is_reachable = group.members.iter().any(|member| member.takes() && !member.instance.is_unreachable(now));
        (is_reachable && self.failure_of(entry) == Some(true)).then_some(StandbyProblem::Unused)
    }
}
