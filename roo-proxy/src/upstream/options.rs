//! How a route treats instances that are busy or failing.

use std::sync::Arc;

use super::queue::Queue;
use crate::fields::keys;
use crate::route::RouteDocument;

/// By default everything is off.
#[derive(Default)]
pub(crate) struct Options {
    pub(crate) detects_stalls: bool,
    pub(crate) retries_status: bool,
    pub(crate) waits_for_restart: bool,
    pub(crate) instance_limit: Option<u32>,
    pub(crate) queue: Option<Arc<Queue>>,
}

impl Options {
    pub(crate) fn of(route: &RouteDocument) -> Options {
        let queue = |timeout| Arc::new(Queue::new(timeout, route.get(keys::QUEUE_SIZE) as usize));
        Options {
            detects_stalls: !route.get(keys::IGNORE_STALLS) && route.ejection.failures > 0,
            retries_status: !route.get(keys::NO_STATUS_RETRY),
            waits_for_restart: !route.get(keys::FAIL_FAST),
            instance_limit: route.get(keys::MAX_IN_FLIGHT_PER_INSTANCE),
            queue: route.get(keys::QUEUE_TIMEOUT).map(queue),
        }
    }
}
