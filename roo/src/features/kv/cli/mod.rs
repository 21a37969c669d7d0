//! The commands.

pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod txn;
pub(crate) mod watch;
