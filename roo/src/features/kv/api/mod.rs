//! The API handlers.

pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod txn;
mod visible;
pub(crate) mod watch;

use crate::api::Endpoints;
use crate::api::methods::{get, post};
use crate::features::routes::api::RoutesApi;

pub(crate) fn endpoints() -> Endpoints<RoutesApi> {
    Endpoints::new()
        .scoped("/roo/v1/kvs", get(kv::scan_all))
        .scoped("/roo/v1/kvs/", get(kv::scan_all))
        .scoped("/roo/v1/kvs/{*prefix}", get(kv::scan))
        .scoped("/roo/v1/watch", get(watch::all))
        .scoped("/roo/v1/watch/", get(watch::all))
        .scoped("/roo/v1/watch/{*prefix}", get(watch::prefix))
        .scoped("/roo/v1/txn", post(txn::run))
        .scoped("/roo/v1/leases", get(lease::list).post(lease::grant))
        .scoped("/roo/v1/leases/{id}", get(lease::show).delete(lease::revoke))
        .scoped("/roo/v1/leases/{id}/keepalive", post(lease::keep_alive))
}
