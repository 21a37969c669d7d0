//! The state that all handlers share.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use super::audit::AuditLog;
use super::auth::Policy;
use super::auth::lock::ApiLock;
use super::server::body_budget::Transit;
use crate::features::bans::bans::BanBook;
use crate::features::certs::client_certificates::ClientCertificateBook;
use crate::features::certs::status::CertificateBook;
use crate::features::cluster::api::legacy::Legacy;
use crate::features::dashboard::Dashboard;
use crate::features::discovery::api::compat::Compat;
use crate::features::discovery::catalog::CatalogBook;
use crate::features::discovery::docker::SwarmBook;
use crate::features::discovery::registrar::Registrar;
use crate::features::monitor::Monitor;
use crate::features::routes::RouteBook;
use crate::metrics::Metrics;
use crate::process::upgrade;
use crate::store::rotation::Rotation;
use crate::store::vault::Vault;

/// What the handlers work on. Everything in it is cheap to clone or shared.
pub(crate) struct Api {
    pub(crate) store: roo_kv::Store,
    pub(crate) loading: crate::store::loading::Loading,
    /// How far callers may fill it.
    pub(crate) store_bytes: usize,
    pub(crate) transit: Arc<Transit>,
    pub(crate) compat: Compat,
    pub(crate) vault: Arc<Vault>,
    pub(crate) control: roo_proxy::Control,
    pub(crate) routes: RouteBook,
    pub(crate) sites: crate::features::sites::SiteStore,
    pub(crate) bans: BanBook,
    pub(crate) domains: Arc<crate::features::domains::CustomerDomains>,
    pub(crate) catalog: CatalogBook,
    pub(crate) registrar: Registrar,
    pub(crate) certificates: CertificateBook,
    /// Who signs certificates, and how it is asked.
    pub(crate) authority: roo_acme::Authority,
    pub(crate) issuing: roo_acme::Settings,
    pub(crate) client_certificates: ClientCertificateBook,
    pub(crate) swarm: Option<SwarmBook>,
    pub(crate) scaled: crate::features::discovery::docker::scale::Board,
    pub(crate) metrics: Metrics,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) policy: Policy,
    pub(crate) lock: Arc<ApiLock>,
    pub(crate) dashboard: Dashboard,
    pub(crate) rotation: Rotation,
    pub(crate) audit: AuditLog,
    pub(crate) legacy: Legacy,
    pub(crate) debug: bool,
    /// Places for watchers.
    pub(crate) watchers: Arc<Semaphore>,
    /// The listeners, by name, for the status page.
    pub(crate) listeners: Vec<(&'static str, SocketAddr)>,
    /// Cancelled when the node begins to stop: it is not ready from then on.
    pub(crate) stopping: CancellationToken,
    /// Asks for another process to take over.
    pub(crate) upgrades: mpsc::Sender<upgrade::Request>,
}

/// How many watches of the store a node serves at a time. Each is a connection with its buffers; what it is sent is shared.
pub(crate) const WATCHERS_MAX: usize = 16_384;

pub(crate) type Shared = axum::extract::State<Arc<Api>>;
