//! How long nothing may move on a connection.

use std::time::Duration;

use roo_route::Route;

use crate::config::Timeouts;

/// For exchanges of one route, or of several that share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Patience {
    pub(crate) body: Duration,
    pub(crate) tunnel: Duration,
}

impl Patience {
    /// As the route says, and where it says nothing the proxy.
    pub(crate) fn of(route: &Route, timeouts: &Timeouts) -> Patience {
        Patience {
            body: route.body_timeout.unwrap_or(timeouts.body),
            tunnel: route.tunnel_timeout.unwrap_or(timeouts.tunnel),
        }
    }

    /// Lets a body stand still for as long as a tunnel.
    pub(crate) fn with_long_pauses(self) -> Patience {
        Patience { body: self.body.max(self.tunnel), ..self }
    }

    /// As patient as the more patient of both.
    pub(crate) fn or(self, other: Patience) -> Patience {
        Patience { body: self.body.max(other.body), tunnel: self.tunnel.max(other.tunnel) }
    }
}
