//! The commands.

pub(crate) mod backup;
pub(crate) mod healthcheck;
pub(crate) mod node;
pub(crate) mod rescue;
pub(crate) mod status;
pub(crate) mod upgrade;
