//! The commands.

pub(crate) mod connections;
pub(crate) mod doctor;
pub(crate) mod explain;
pub(crate) mod notify;
pub(crate) mod requests;
