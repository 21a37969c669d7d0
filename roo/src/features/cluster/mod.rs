//! Membership, status, upgrades, backup and restore.

pub(crate) mod api;
pub(crate) mod cli;
pub(crate) mod model;
pub(crate) mod restore;
