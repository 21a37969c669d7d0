//! The API on port 6299: its server, authentication, audit log and handlers.

pub(crate) mod api_ca;
pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod condition;
pub(crate) mod entry;
pub(crate) mod error;
mod gate;
pub(crate) mod health;
pub(crate) mod json;
pub(crate) mod key;
pub(crate) mod openapi;
pub(crate) mod query;
pub(crate) mod router;
pub(crate) mod server;
pub(crate) mod state;
pub(crate) mod v1;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

pub(crate) use self::audit::AuditLog;
pub(crate) use self::auth::Policy;
pub(crate) use self::auth::attempts::Attempts;
pub(crate) use self::auth::lock::ApiLock;
pub(crate) use self::auth::rights::{Rights, Scope};
pub(crate) use self::auth::token_cache::TokenBook;
pub(crate) use self::error::ApiError;
pub(crate) use self::json::Json;
pub(crate) use self::router::router;
pub(crate) use self::server::body_budget::Transit;
pub(crate) use self::server::service::Responder;
pub(crate) use self::server::tls::ApiTls;
pub(crate) use self::state::{Api, Shared, WATCHERS_MAX};
use crate::context::Context;
use crate::error::Failure;
use crate::features::bans::bans::BanBook;
use crate::features::certs::Certs;
use crate::features::dashboard::Dashboard;
use crate::features::discovery::Discovery;
use crate::features::discovery::api::compat::Compat;
use crate::features::monitor::Monitor;
use crate::features::routes::RouteBook;
use crate::metrics::Metrics;
use crate::process::upgrade;
use crate::store::rotation::Rotation;

/// A group of routes, before the router gives it an access rule.
pub(crate) type Routes = Router<Arc<Api>>;

/// The subsystems that the API exposes.
pub(crate) struct Subsystems {
    pub(crate) routes: RouteBook,
    pub(crate) sites: crate::features::sites::SiteStore,
    pub(crate) certs: Certs,
    pub(crate) bans: BanBook,
    pub(crate) domains: Arc<crate::features::domains::CustomerDomains>,
    pub(crate) discovery: Discovery,
    pub(crate) rotation: Rotation,
    pub(crate) metrics: Metrics,
    pub(crate) monitor: Arc<Monitor>,
    /// The node's listeners, by name.
    pub(crate) listeners: Vec<(&'static str, SocketAddr)>,
    /// Asks for another process to take over.
    pub(crate) upgrades: mpsc::Sender<upgrade::Request>,
}

/// Serves the API on `listener`, which is bound to `address`, and the requests to `--dashboard-host` on `dashboard`.
pub(crate) fn start(
    context: &mut Context<'_>,
    listener: TcpListener,
    address: SocketAddr,
    dashboard: Option<TcpListener>,
    subsystems: Subsystems,
) -> Result<(), Failure> {
    let tls = context.config.api_tls.then(|| ApiTls::new(context.store.clone(), address)).transpose();
    let tls = tls.map_err(|error| Failure::Failed(format!("cannot create a certificate for the API: {error}")))?;
    if let Some(tls) = tls.clone() {
        context.tasks.spawn(tls.keep(context.shutdown.clone()));
    }
    let api = Arc::new(state(context, subsystems));
    if let Some(listener) = dashboard {
        let responder = Responder::for_dashboard_host(router(Arc::clone(&api)), Arc::clone(&api));
        context.tasks.spawn(server::serve(listener, server::Server::new(responder, None), context.shutdown.clone()));
    }
    context.tasks.spawn(serve(listener, api, tls, context.shutdown.clone()));
    Ok(())
}

fn state(context: &Context<'_>, subsystems: Subsystems) -> Api {
    let Context { config, store, vault, control, stopping, shutdown, .. } = context;
    let Subsystems { routes, sites, certs, bans, domains, discovery, rotation, metrics, monitor, listeners, upgrades } =
        subsystems;
    let transit = Arc::new(Transit::beside(config.store_bytes));
    Api {
        store: store.clone(),
        loading: context.loading.clone(),
        store_bytes: config.store_bytes,
        compat: Compat { dialects: discovery.dialects, transit: transit.clone(), shutdown: shutdown.clone() },
        transit,
        vault: vault.clone(),
        control: control.clone(),
        routes,
        sites,
        bans,
        domains,
        catalog: discovery.catalog,
        registrar: discovery.registrar,
        certificates: certs.certificates,
        authority: config.authority.clone(),
        issuing: certs.issuing,
        client_certificates: certs.client_certificates,
        swarm: discovery.swarm,
        scaled: discovery.scaled,
        metrics,
        monitor,
        policy: Policy {
            token: config.token.clone(),
            keyring: Arc::clone(store.keyring()),
            enforced: config.secret.is_some() || config.token.is_some(),
            tokens: TokenBook::follow(&context.loading, vault.clone()),
            attempts: Attempts::default(),
        },
        lock: ApiLock::start(store, &config.data_dir, config.api_locked),
        dashboard: Dashboard::start(&context.loading, control.clone(), config.dashboard_login.clone()),
        rotation,
        audit: AuditLog::start(&config.audit),
        legacy: crate::features::cluster::api::legacy::Legacy::start(config.legacy.clone(), store),
        debug: config.debug,
        watchers: Arc::new(Semaphore::new(WATCHERS_MAX)),
        listeners,
        stopping: stopping.clone(),
        upgrades,
    }
}

/// Serves the API on `listener`, over TLS if there is a certificate, until `shutdown`, then lets open requests finish.
async fn serve(listener: TcpListener, api: Arc<Api>, tls: Option<ApiTls>, shutdown: CancellationToken) {
    let tls = tls.map(|certificate| {
        let refusal = Responder::new(Router::new().fallback(error::tls_needed), None);
        server::Tls { certificate, refusal }
    });
    let responder = Responder::new(router(Arc::clone(&api)), Some(api));
    server::serve(listener, server::Server::new(responder, tls), shutdown).await;
}
