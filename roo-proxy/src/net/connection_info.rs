//! What the connection list shows of a client's connection.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::sync::Arc;

use roo_route::Scheme;
use tokio::time::Instant;

/// The details of a client's connection that are not in its [`Activity`](super::deadline::Activity).
#[derive(Debug)]
pub(crate) struct ConnectionInfo {
    pub(crate) peer: SocketAddr,
    pub(crate) scheme: Scheme,
    pub(crate) since: Instant,
    pub(crate) protocol: Cell<Option<&'static str>>,
    pub(crate) tls: Cell<Option<&'static str>>,
    pub(crate) requests: Cell<u64>,
    /// The last route, by its id and its origin.
    pub(crate) route: RefCell<(u64, Option<Arc<str>>)>,
}

impl ConnectionInfo {
    pub(crate) fn new(peer: SocketAddr, scheme: Scheme) -> ConnectionInfo {
        ConnectionInfo {
            peer,
            scheme,
            since: Instant::now(),
            protocol: Cell::new(None),
            tls: Cell::new(None),
            requests: Cell::new(0),
            route: RefCell::default(),
        }
    }

    /// Records the route of a request. It is usually that of the previous request.
    pub(crate) fn routed(&self, id: u64, origin: &Arc<str>) {
        if self.route.borrow().0 != id {
            self.route.replace((id, Some(origin.clone())));
        }
    }
}
