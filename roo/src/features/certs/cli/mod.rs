//! The commands.

pub(crate) mod ca;
pub(crate) mod cert;
