//! Tokens, the API lock, session revocation and the cluster secret.

pub(crate) mod api;
pub(crate) mod cli;
