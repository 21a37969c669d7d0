//! The operating system process: logging, signals, limits, profiles, inherited sockets and in-place upgrades.

pub(crate) mod allocator;
pub(crate) mod daemon;
pub(crate) mod essential;
pub(crate) mod fd_limit;
pub(crate) mod liveness;
mod logging;
pub(crate) mod output;
pub(crate) mod ownership;
pub(crate) mod profile;
pub(crate) mod sd_notify;
pub(crate) mod signals;
pub(crate) mod socket_activation;
pub(crate) mod systemd;
pub(crate) mod upgrade;
