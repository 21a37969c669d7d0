//! The commands.

pub(crate) mod host;
pub(crate) mod lobbyctl;
pub(crate) mod service;
