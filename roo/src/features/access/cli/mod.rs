//! The commands.

pub(crate) mod api;
pub(crate) mod secret;
pub(crate) mod session;
pub(crate) mod token;
