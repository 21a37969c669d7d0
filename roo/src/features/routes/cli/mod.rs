//! The commands.

pub(crate) mod apply;
pub(crate) mod policy;
pub(crate) mod route;
