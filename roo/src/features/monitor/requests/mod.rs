//! The requests of all nodes, for `roo tail` and `roo top`.

mod endpoint;
pub(crate) mod filter;
pub(super) mod record;
pub(super) mod tail;
pub(super) mod time;
mod top;

use std::sync::Arc;

use super::Monitor;

pub(super) fn serve(monitor: &Arc<Monitor>) {
    tail::serve(monitor);
    top::serve(monitor);
}
