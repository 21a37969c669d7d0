//! The API handlers.

pub(crate) mod access_log;
pub(crate) mod connections;
pub(crate) mod debug;
pub(crate) mod explain;
pub(crate) mod explain_stream;
pub(crate) mod metrics;
pub(crate) mod monitor;
pub(crate) mod notify;
pub(crate) mod requests;
