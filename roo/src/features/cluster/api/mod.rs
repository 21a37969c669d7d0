//! The API handlers.

pub(crate) mod backup;
pub(crate) mod legacy;
pub(crate) mod nodes;
pub(crate) mod rescue;
pub(crate) mod status;
pub(crate) mod upgrade;
