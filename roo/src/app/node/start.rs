//! The start of a node: one call per subsystem, in the order of their dependencies.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use roo_acme::{Authority, Issuer, Names};
use roo_kv::Store;
use roo_proxy::Proxy;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::bound::Bound;
use super::{Before, Node, level, member_listeners, proxy, rate_usage, trust, upgrade};
use crate::api::{self, Subsystems};
use crate::config::{Config, Mode};
use crate::context::{Context, Tasks};
use crate::error::Failure;
use crate::features::certs::status::CertificateBook;
use crate::features::cluster::restore;
use crate::features::discovery::catalog::CatalogBook;
use crate::features::monitor::Monitor;
use crate::features::routes::{self, RouteBook};
use crate::features::sites::SiteStore;
use crate::features::{certs, discovery};
use crate::metrics::Metrics;
use crate::process::upgrade::Waiting;
use crate::process::{allocator, essential, fd_limit, profile, signals};
use crate::store::rotation::Rotation;
use crate::store::vault::Vault;
use crate::{otlp, store};

/// How long a process that takes over may load routes and certificates.
const LOAD_TIMEOUT: Duration = Duration::from_secs(50);
/// After so long the proxy lets clients in, whether or not the store has told of routes.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

impl Node {
    /// Binds the ports, opens the store and starts everything else over it.
    ///
    /// # Errors
    /// Says which port, flag or file is in the way.
    pub(in crate::app) async fn start(config: Config, mode: Mode, before: Before) -> Result<Self, Failure> {
        let Before { mut handed, mut waiting } = before;
        for warning in &config.warnings {
            tracing::warn!("{warning}");
        }
        let metrics = Metrics::install().map_err(|error| Failure::Failed(format!("cannot set up metrics: {error}")))?;
        let reopen = signals::reopen()?;
        prepare_process(&config, mode).await;
        let stream_sockets = std::mem::take(&mut handed.streams);
        let bound = Bound::bind(&config, handed)?;
        let (listeners, https) = (bound.addresses(), bound.proxy.https());
        let (store, vault) = open_store(&config, bound.raft, waiting.as_mut()).await?;
        let (dashboard, dashboard_address) = bound.dashboard.unzip();
        let own_listeners: Vec<_> =
            [bound.api_address, bound.raft_address].into_iter().chain(dashboard_address).collect();
        let (proxy, events) = proxy::start(&config, &store, bound.proxy, own_listeners.clone())?;
        proxy.control().inherit_stream_sockets(stream_sockets);
        if let Some(export) = &config.otlp {
            otlp::start(export, store.status().node_id.to_string(), &proxy.control())?;
        }
        let (stopping, shutdown) = (CancellationToken::new(), CancellationToken::new());
        let mut context = Context {
            config: &config,
            store,
            vault,
            control: proxy.control(),
            stopping,
            shutdown,
            handover: CancellationToken::new(),
            problems: Default::default(),
            tasks: Tasks::default(),
        };

        member_listeners::start(&mut context, own_listeners, bound.api_address.port());
        let (wanted_sender, wanted) = watch::channel(Names::default());
        let (certs, issuer) = certs::start(&mut context, wanted);
        let routes = routes::publish(&context, certs.on_demand.visited.clone(), wanted_sender, dashboard_address)?;
        let http_port = listeners.iter().find(|(name, _)| *name == "http").map(|(_, address)| address.port());
        let domains = crate::features::domains::CustomerDomains::start(&mut context, &routes, http_port);
        let sites = SiteStore::start(&context);
        let discovery = discovery::start(&mut context, &routes, bound.dns)?;
        let rotation = Rotation::follow(&context.store, context.vault.clone(), context.shutdown.clone());
        rate_usage::start(&mut context);
        let admission = crate::features::bans::start(&mut context);
        let bans = admission.bans.clone();
        essential::spawn(proxy::handle_events(events, certs.on_demand.clone()));
        context.tasks.spawn(proxy::reopen_when_asked(reopen, context.control.clone(), context.shutdown.clone()));

        let caches = Caches {
            routes: routes.clone(),
            sites: sites.clone(),
            admission,
            catalog: discovery.catalog.clone(),
            scaled: discovery.scaled.clone(),
            certificates: certs.certificates.clone(),
            revocations: store::revocations::start(&context.store, &context.control),
            sticky_key_loaded: certs.sticky_key_loaded.clone(),
        };
        start_issuer(&mut context, issuer.with_customers(domains.clone()), caches.clone());
        routes::apply::follow::start(&context, &routes, restore::is_awaited);
        let (upgrades, upgrade_requests) = upgrade::channel();
        let monitor = Monitor::start(&mut context, &routes, &certs, &discovery, &metrics, &listeners);
        let subsystems = Subsystems {
            routes,
            sites,
            certs,
            bans,
            domains,
            discovery,
            rotation,
            metrics,
            monitor,
            listeners: listeners.clone(),
            upgrades,
        };
        api::start(&mut context, bound.api, bound.api_address, dashboard, subsystems)?;
        let is_upgrade = waiting.is_some();
        open_proxy(&proxy, &context.store, caches.clone(), waiting).await?;
        if is_upgrade {
            level::announce_after_handover(&config, context.store.clone());
        }

        let Context { store, vault, stopping, shutdown, handover, tasks, .. } = context;
        Ok(Self {
            mode,
            stop_delay: config.stop_delay,
            drain_timeout: config.drain_timeout,
            upgrade_drain_timeout: config.upgrade_drain_timeout,
            data_dir: config.data_dir,
            listeners,
            store,
            vault,
            proxy,
            https,
            certificates: caches.certificates,
            internal: config.authority == Authority::Internal,
            stopping,
            shutdown,
            handover,
            tasks,
            copies: bound.copies,
            upgrades: upgrade_requests,
        })
    }
}

async fn prepare_process(config: &Config, mode: Mode) {
    if config.debug {
        profile::start_heap().await;
    }
    fd_limit::raise(&config.limits, mode);
}

/// Opens the store with the cluster's secret. In an upgrade, it first waits for the previous process to close the store.
async fn open_store(
    config: &Config,
    listener: TcpListener,
    waiting: Option<&mut Waiting>,
) -> Result<(Store, Arc<Vault>), Failure> {
    let secret = trust::secret(config)?;
    let former = trust::Former::find(config)?;
    let level = level::at_start(config, waiting.is_some());
    if let Some(waiting) = waiting {
        waiting.store().await?;
    }
    let store =
        allocator::without_decay(store::start(config, listener, secret, trust::orchestrator(config), level)).await?;
    let internal = config.authority == Authority::Internal;
    let vault = Arc::new(Vault::new(store.clone(), former.as_ref().map(trust::Former::sealer), internal));
    if store.keyring().was_given_an_outdated_one() && config.secret.is_some() {
        tracing::warn!(
            data_dir = %config.data_dir.display(),
            "the secret that was given has been replaced; this node uses the new one from its data directory. Configure \
             the new one: `roo secret show --data-dir` prints it"
        );
    }
    if let Some(former) = former {
        former.replace(&store, vault.clone());
    }
    Ok((store, vault))
}

/// Runs the issuer once the routes are loaded. Before that, every certificate would seem unused.
fn start_issuer(context: &mut Context<'_>, issuer: Issuer<Vault>, caches: Caches) {
    let restored =
        context.config.await_restore.then(|| restore::hold_orders(context.store.clone(), caches.certificates.clone()));
    let may_begin = async move {
        caches.wait_loaded().await;
        if let Some(restored) = restored {
            restored.await;
        }
    };
    let shutdown = context.shutdown.clone();
    context.tasks.spawn(async move {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = may_begin => issuer.run(shutdown.clone()).await,
        }
    });
}

/// Lets the proxy accept connections once it can route them, so that clients in the backlog get no 404.
async fn open_proxy(proxy: &Proxy, store: &Store, caches: Caches, waiting: Option<Waiting>) -> Result<(), Failure> {
    if let Some(waiting) = waiting {
        // In an upgrade the previous process serves until this one is ready.
        let late = |_| {
            Failure::Failed(format!("the routes were not loaded from the store within {} s", LOAD_TIMEOUT.as_secs()))
        };
        tokio::time::timeout(LOAD_TIMEOUT, caches.wait_loaded()).await.map_err(late)?;
        caches.scaled.load().await;
        allocator::purge().await;
        proxy.open();
        return waiting.ready().await;
    }
    let mut status = store.status_changes();
    let loaded = async move {
        caches.wait_loaded().await;
        // A node without routes may be about to join a cluster that has some.
        if caches.routes.len() == 0 {
            drop(status.wait_for(roo_kv::Status::is_ready).await);
            caches.wait_loaded().await;
        }
        caches.scaled.load().await;
        // Loading has decrypted and parsed everything into temporary copies.
        allocator::purge().await;
    };
    tokio::spawn(proxy.open_after(async move { drop(tokio::time::timeout(OPEN_WITHIN, loaded).await) }));
    Ok(())
}

/// What the proxy needs from the store before it serves requests.
#[derive(Clone)]
struct Caches {
    routes: RouteBook,
    sites: SiteStore,
    admission: crate::features::bans::Admission,
    catalog: CatalogBook,
    scaled: discovery::docker::scale::Board,
    certificates: CertificateBook,
    revocations: store::revocations::Loaded,
    sticky_key_loaded: watch::Receiver<bool>,
}

impl Caches {
    async fn wait_loaded(&self) {
        while !(self.routes.is_loaded()
            && self.sites.is_loaded()
            && self.catalog.is_loaded()
            && self.admission.is_loaded()
            && self.certificates.is_loaded()
            && self.revocations.borrow().is_some()
            && *self.sticky_key_loaded.borrow())
        {
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}
