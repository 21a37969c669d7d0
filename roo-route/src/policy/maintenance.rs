//! `maintenance`: a paused route.

use std::time::Duration;

use ipnet::IpNet;

use crate::fields;
use crate::view::view;

/// Maintenance mode: requests get 503.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// Text for clients.
    pub message: Option<String>,
    /// The value of `Retry-After`.
    pub retry_after: Option<Duration>,
    /// How long a request waits for the end of the maintenance before it gets the 503. At most 5 minutes.
    pub hold: Option<Duration>,
    /// Clients that are served nevertheless.
    pub allow_clients: Vec<IpNet>,
}

impl Maintenance {
    /// `retry_after`, or else its default.
    pub fn retry_after_or_default(&self) -> Duration {
        self.retry_after.unwrap_or_else(|| fields::default_value("maintenance.retry_after"))
    }
}

view!(Maintenance { message, retry_after, hold, allow_clients });
