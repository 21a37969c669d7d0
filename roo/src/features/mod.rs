//! The features: one folder each.

pub(crate) mod access;
pub(crate) mod bans;
pub(crate) mod certs;
pub(crate) mod cluster;
pub(crate) mod dashboard;
pub(crate) mod discovery;
pub(crate) mod domains;
pub(crate) mod kv;
pub(crate) mod monitor;
pub(crate) mod routes;
pub(crate) mod sites;
