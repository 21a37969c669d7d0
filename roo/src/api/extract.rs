//! Path and query parameters. Each is a `Result`, so that a handler can read the body and check the caller's rights
//! before it refuses them with `?`.

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query};

use super::{ApiError, key, query};

pub(crate) type InPath<T = String> = Result<Path<T>, PathRejection>;
pub(crate) type InQuery<T> = Result<Query<T>, QueryRejection>;

impl From<PathRejection> for ApiError {
    fn from(_: PathRejection) -> Self {
        key::unreadable()
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        Self::bad_request("bad-query", query::explain(&rejection.body_text()))
    }
}
