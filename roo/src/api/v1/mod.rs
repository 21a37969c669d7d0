//! The `/roo/v1` API: one file per resource, and their routes grouped by access rule.

use axum::Router;
use axum::routing::{delete, get, options, post, put};

use super::Routes;
use crate::features::access::api::api_lock;
use crate::features::access::api::perm;
use crate::features::access::api::revocations;
use crate::features::access::api::secret;
use crate::features::access::api::tokens;
use crate::features::bans::api as bans;
use crate::features::certs::api::accounts;
use crate::features::certs::api::ca;
use crate::features::certs::api::certs;
use crate::features::certs::api::client_certificates;
use crate::features::cluster::api::backup;
use crate::features::cluster::api::legacy;
use crate::features::cluster::api::nodes;
use crate::features::cluster::api::rescue;
use crate::features::cluster::api::status;
use crate::features::cluster::api::upgrade;
use crate::features::discovery::api::agent;
use crate::features::discovery::api::services;
use crate::features::discovery::api::swarm;
use crate::features::domains::api as domains;
use crate::features::kv::api::kv;
use crate::features::kv::api::lease;
use crate::features::kv::api::txn;
use crate::features::kv::api::watch;
use crate::features::monitor::api::access_log;
use crate::features::monitor::api::connections;
use crate::features::monitor::api::explain;
use crate::features::monitor::api::monitor;
use crate::features::monitor::api::notify;
use crate::features::monitor::api::requests;
use crate::features::routes::api::apply;
use crate::features::routes::api::fields;
use crate::features::routes::api::history;
use crate::features::routes::api::password;
use crate::features::routes::api::pauses;
use crate::features::routes::api::policies;
use crate::features::routes::api::routes;
use crate::features::sites::api as sites;

/// Routes that need no token, unless the API is locked.
pub(crate) fn open() -> Routes {
    Router::new()
        .route("/roo/v1", options(status::options))
        .route("/roo/v1/openapi.json", get(super::openapi::document))
}

/// Routes for any identified caller. Each handler checks the caller's [`Rights`](super::Rights).
pub(crate) fn scoped() -> Routes {
    let instance = get(services::show).put(services::register).patch(services::mark).delete(services::remove);
    Router::new()
        .route("/roo/v1/status", get(status::show))
        .route("/roo/v1/join", post(legacy::join))
        .route("/roo/v1/perm", put(perm::put).post(perm::check))
        .route("/roo/v1/perm/{user}", delete(perm::revoke))
        .route("/roo/v1/routes", get(routes::list))
        .route("/roo/v1/routes/{*rule}", get(routes::show))
        .route("/roo/v1/fields", get(fields::list))
        .route("/roo/v1/validate/{*rule}", post(routes::validate))
        .route("/roo/v1/validate-policy/{name}", post(policies::validate))
        .route("/roo/v1/password-hash", post(password::hash))
        .route("/roo/v1/apply", post(apply::apply))
        .route("/roo/v1/export", get(apply::export))
        .route("/roo/v1/policies", get(policies::list))
        .route("/roo/v1/policies/{name}", get(policies::show).put(policies::put).delete(policies::remove))
        .route("/roo/v1/sites", get(sites::list))
        .route("/roo/v1/sites/{name}", put(sites::publish).delete(sites::remove))
        .route("/roo/v1/sites/{name}/chunks/{hash}", put(sites::upload))
        .route("/roo/v1/sites/{name}/rollback", post(sites::roll_back))
        .route("/roo/v1/domains", get(domains::list))
        .route("/roo/v1/domains/{name}", get(domains::show).put(domains::put).delete(domains::remove))
        .route("/roo/v1/pauses", get(pauses::list))
        .route("/roo/v1/pauses/{*target}", put(pauses::pause).delete(pauses::resume))
        .route("/roo/v1/history", get(history::recent))
        .route("/roo/v1/history/{*rule}", get(history::of_rule))
        .route("/roo/v1/rollback/{*rule}", post(history::rollback))
        .route("/roo/v1/traffic", get(monitor::traffic))
        .route("/roo/v1/traffic/{*rule}", get(monitor::traffic_of_rule))
        .route("/roo/v1/instances/{*rule}", get(monitor::instances))
        .route("/roo/v1/requests", get(requests::tail))
        .route("/roo/v1/top", get(requests::top))
        .route("/roo/v1/attention", get(monitor::attention))
        .route("/roo/v1/explain", get(explain::explain))
        .route("/roo/v1/certs", get(certs::list))
        .route("/roo/v1/certs/{name}", get(certs::show))
        .route("/roo/v1/nodes", get(nodes::list))
        .route("/roo/v1/ca", get(ca::root))
        .route("/roo/v1/ca/facts", get(ca::facts))
        .route("/roo/v1/kvs", get(kv::scan_all))
        .route("/roo/v1/kvs/", get(kv::scan_all))
        .route("/roo/v1/kvs/{*prefix}", get(kv::scan))
        .route("/roo/v1/watch", get(watch::all))
        .route("/roo/v1/watch/", get(watch::all))
        .route("/roo/v1/watch/{*prefix}", get(watch::prefix))
        .route("/roo/v1/services", get(services::list))
        .route("/roo/v1/services/{service}", get(services::instances))
        .route("/roo/v1/services/{service}/{instance}", instance)
        .route("/roo/v1/txn", post(txn::run))
        .route("/roo/v1/leases", get(lease::list).post(lease::grant))
        .route("/roo/v1/leases/{id}", get(lease::show).delete(lease::revoke))
        .route("/roo/v1/leases/{id}/keepalive", post(lease::keep_alive))
}

/// The socket of agents, for any identified caller. It needs the node's state as a request extension.
pub(crate) fn agents() -> Routes {
    Router::new().route("/roo/v1/agent", get(agent::connect))
}

/// Routes for administrators.
pub(crate) fn admin() -> Routes {
    Router::new()
        .route("/roo/v1/swarm", get(swarm::show).post(swarm::rescan))
        .route("/roo/v1/access-log/reopen", post(access_log::reopen))
        .route("/roo/v1/notify/test", post(notify::test))
        .route("/roo/v1/doctor", get(monitor::doctor))
        .route("/roo/v1/connections", get(connections::connections))
        .route("/roo/v1/upstreams", get(connections::upstreams))
        .route("/roo/v1/api-lock", put(api_lock::lock).delete(api_lock::unlock))
        .route("/roo/v1/revocations/{user}", put(revocations::add))
        .route("/roo/v1/bans", get(bans::list).post(bans::add))
        .route("/roo/v1/bans/{*network}", delete(bans::remove))
        .route("/roo/v1/tokens", get(tokens::list).post(tokens::add))
        .route("/roo/v1/tokens/{name}", delete(tokens::remove))
        .route("/roo/v1/certs", put(certs::import))
        .route("/roo/v1/certs/{name}", delete(certs::remove))
        .route("/roo/v1/certs/{name}/renew", post(certs::renew))
        .route("/roo/v1/certs/{name}/revoke", post(certs::revoke))
        .route("/roo/v1/accounts/rollover", post(accounts::roll_over))
        .route("/roo/v1/client-certificates", get(client_certificates::list))
        .route("/roo/v1/client-certificates/{name}", put(client_certificates::put).delete(client_certificates::remove))
        .route("/roo/v1/secret", get(secret::show).post(secret::change))
        .route("/roo/v1/secret/finish", post(secret::finish))
        .route("/roo/v1/nodes/{id}", delete(nodes::remove))
        .route("/roo/v1/nodes/{id}/promote", post(nodes::promote))
        .route("/roo/v1/nodes/{id}/demote", post(nodes::demote))
        .route("/roo/v1/nodes/{id}/transfer", post(nodes::transfer))
        .route("/roo/v1/nodes/transfer", post(nodes::transfer_to_any))
        .route("/roo/v1/remove", post(nodes::remove_named))
        .route("/roo/v1/rescue", post(rescue::rescue))
        .route("/roo/v1/upgrade", post(upgrade::upgrade))
        .route("/roo/v1/backup", get(backup::take))
        .route("/roo/v1/restore", post(backup::restore))
}

/// Routes that return private keys.
pub(crate) fn export() -> Routes {
    Router::new().route("/roo/v1/certs/{name}/export", get(certs::export))
}
