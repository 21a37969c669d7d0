//! The API handlers.

pub(crate) mod accounts;
pub(crate) mod ca;
pub(crate) mod certs;
pub(crate) mod client_certificates;
