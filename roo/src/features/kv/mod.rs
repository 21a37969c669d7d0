//! The key-value API: keys, transactions, leases and watches.

pub(crate) mod api;
pub(crate) mod cli;
