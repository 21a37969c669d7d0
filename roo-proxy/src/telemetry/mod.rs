//! Metrics, events, spans and the access log.

pub(crate) mod access_log;
pub(crate) mod event;
pub(crate) mod http3;
pub(crate) mod live;
pub(crate) mod metrics;
pub(crate) mod spans;
