//! The API handlers.

pub(crate) mod agent;
pub(crate) mod compat;
pub(crate) mod latency;
pub(crate) mod services;
pub(crate) mod socket;
pub(crate) mod swarm;
