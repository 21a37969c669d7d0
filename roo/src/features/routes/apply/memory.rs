//! Refuses an apply whose routes would not fit into this node's memory. `--store-bytes` cannot tell: a plain route has about
//! a hundred bytes in the store, but several KiB in the route table.

use roo_route::Route;

use super::SOURCE_PREFIX;
use super::desired::{self, DesiredState};
use super::model::ApplyRequest;
use crate::features::routes::State;
use crate::store::keys;
use crate::store::write_check::Refusal;

/// What a node takes without routes.
const BASE_BYTES: usize = 16 << 20;
/// What a plain route takes in the store, the route cache and the proxy's table, by a heap profile.
const STORED_ROUTE_BYTES: usize = 5_632;
/// What each route of the file takes in addition, until the apply has ended.
const LISTED_ROUTE_BYTES: usize = 3_584;
/// An apply that adds no route and changes at most this many always passes, so that a full node can still change and remove
/// routes.
const FEW_CHANGES: usize = 100;

/// `changed` is the number of stored routes that the apply replaces, or 0 before the file is parsed. The node has `memory` bytes.
pub(super) fn check(request: &ApplyRequest, state: &State, changed: usize, memory: usize) -> Result<(), Refusal> {
    let listed = desired::keys_of(request).filter(|key| key.as_str().starts_with(keys::ROUTE_PREFIX));
    let added = listed.filter(|key| state.routes.get(key).is_none()).count();
    if added == 0 && changed <= FEW_CHANGES {
        return Ok(());
    }

    // Until the apply has ended, the node has both versions of a changed route.
    let routes = state.routes.size() + added;
    let bytes = BASE_BYTES + (routes + changed) * STORED_ROUTE_BYTES + request.routes.len() * LISTED_ROUTE_BYTES;
    // The rest is for requests, and for the pages of the binary.
    let max = memory / 8 * 7;
    if bytes <= max { Ok(()) } else { Err(Refusal::Memory { routes, bytes, max }) }
}

/// How many stored routes the apply replaces.
pub(super) fn changed_routes(request: &ApplyRequest, desired: &DesiredState<'_>, state: &State) -> usize {
    let mut changed = 0;
    for (key, (_, _, listed)) in &desired.routes {
        let Some(stored) = state.routes.get(key) else { continue };
        let is_adopted = request.adopt && stored.source().is_none_or(|source| !source.starts_with(SOURCE_PREFIX));
        let is_kept = stored.route().is_some_and(|stored| is_same(stored, &listed.route));
        changed += usize::from(is_adopted || !is_kept);
    }
    changed
}

/// Whether they differ at most in who wrote them.
fn is_same(stored: &Route, listed: &Route) -> bool {
    let mut stored = stored.clone();
    stored.source.clone_from(&listed.source);
    stored.set_scoped(*listed.scoped);
    stored == *listed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ROUTES: usize = 1_200;
    /// Enough to add that many routes in one apply.
    const MEMORY: usize = 32 << 20;

    /// Whether a file passes that lists the first `listed` stored routes, and changes the first `changed`.
    fn fits(listed: usize, changed: usize) -> bool {
        let mut state = State::default();
        for number in 0..ROUTES {
            let key = format!("{}h{number}.test:http", keys::ROUTE_PREFIX);
            state.routes.put(&key, r#"{"to": "http://old:80", "source": "apply:default"}"#);
        }

        let mut request = ApplyRequest::default();
        for number in 0..listed {
            let to = if number < changed { "http://new:80" } else { "http://old:80" };
            request.routes.insert(format!("h{number}.test:http"), json!(to));
        }

        let desired = DesiredState::parse(&request).expect("valid routes");
        assert_eq!(changed_routes(&request, &desired, &state), changed);
        check(&request, &state, changed, MEMORY).is_ok()
    }

    #[test]
    fn a_change_of_all_routes_fits_only_in_parts() {
        assert!(!fits(ROUTES, ROUTES));
        assert!(fits(ROUTES / 3, ROUTES / 3));
    }

    #[test]
    fn a_file_with_no_or_few_changes_fits() {
        assert!(fits(ROUTES, 0));
        assert!(fits(ROUTES, 2 * FEW_CHANGES));
    }
}
