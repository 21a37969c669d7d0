//! Refuses an apply whose routes would not fit into this node's memory. `--store-bytes` cannot tell: a plain route has about
//! a hundred bytes in the store, but several KiB in the route table.

use super::desired;
use super::model::ApplyRequest;
use crate::config::machine;
use crate::features::routes::State;
use crate::store::keys;
use crate::store::write_check::Refusal;

/// What a node takes without routes.
const BASE_BYTES: usize = 16 << 20;
/// What a plain route takes in the store, the route cache and the proxy's table, by a heap profile.
const STORED_ROUTE_BYTES: usize = 5_632;
/// What each route of the file takes in addition, until the apply has ended.
const LISTED_ROUTE_BYTES: usize = 3_584;

/// An apply that adds no route always passes, so that a full node can still change and remove routes.
pub(super) fn check(request: &ApplyRequest, state: &State) -> Result<(), Refusal> {
    let listed = desired::keys_of(request).filter(|key| key.as_str().starts_with(keys::ROUTE_PREFIX));
    let added = listed.filter(|key| state.routes.get(key).is_none()).count();
    if added == 0 {
        return Ok(());
    }

    let routes = state.routes.size() + added;
    let bytes = BASE_BYTES + routes * STORED_ROUTE_BYTES + request.routes.len() * LISTED_ROUTE_BYTES;
    // The rest is for requests, and for the pages of the binary.
    let max = machine::detect().memory / 8 * 7;
    if bytes <= max { Ok(()) } else { Err(Refusal::Memory { routes, bytes, max }) }
}
