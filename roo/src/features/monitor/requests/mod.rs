//! The requests of all nodes, for `roo tail` and `roo top`.

pub(crate) mod filter;
mod tail;
mod top;

use std::sync::Arc;

use super::Monitor;

pub(super) fn serve(monitor: &Arc<Monitor>) {
    tail::serve(monitor);
    top::serve(monitor);
}
