//! The API handlers.

pub(crate) mod apply;
pub(crate) mod fields;
pub(crate) mod history;
pub(crate) mod password;
pub(crate) mod pauses;
pub(crate) mod policies;
pub(crate) mod route_write;
pub(crate) mod routes;
