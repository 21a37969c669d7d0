//! A token without admin rights claims no name below another host: it would get a certificate and that host's domain cookies.

use roo_route::{HostName, HostPattern};

use crate::features::routes::State;

/// The nearest name above `name` that a route or a customer domain has, unless `is_own` holds for a host that has it.
pub(super) fn foreign_parent(
    state: &State,
    name: &HostName,
    is_own: impl Fn(&HostPattern) -> bool,
) -> Option<HostName> {
    let text = name.as_str();
    for parent in text.match_indices('.').filter_map(|(at, _)| HostName::parse(&text[at + 1..]).ok()) {
        let patterns = [HostPattern::Exact(parent.clone()), HostPattern::Wildcard(parent.clone())];
        let routed = patterns.iter().filter(|host| state.table.has_host(host));
        let mut hosts = routed.chain(state.table.alias(&parent)).peekable();
        if hosts.peek().is_some() {
            return (!hosts.any(&is_own)).then_some(parent);
        }
    }
    None
}
