//! The API handlers.

pub(crate) mod api_lock;
pub(crate) mod perm;
pub(crate) mod revocations;
pub(crate) mod secret;
pub(crate) mod tokens;
