//! The start of a node: one call per subsystem, in the order of their dependencies.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use roo_acme::Names;
use roo_kv::{ReadLevel, Store};
use roo_proxy::{Control, Proxy};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::bound::{Bound, dashboard_socket};
use super::first_start::{self, Opening};
use super::local_cli::LocalCli;
use super::{Before, Node, draining, level, member_listeners, proxy, rate_usage, secret_check, trust, upgrade};
use crate::api::{self, Api, ApiRouter};
use crate::config::stored::OwnSettings;
use crate::config::{Config, Mode, Resolved, SettingsWatch};
use crate::context::{AfterDrain, Context, Tasks};
use crate::error::Failure;
use crate::features::cluster::forgotten_volume::ForgottenVolumes;
use crate::features::cluster::{self, restore};
use crate::features::monitor::{self, Monitor};
use crate::features::settings::record::SettingsRecord;
use crate::features::settings::running::Running;
use crate::features::settings::switch::Switch;
use crate::features::sites::{self, SiteStore};
use crate::features::{access, bans, cache, certs, dashboard, discovery, domains, kv, routes, settings};
use crate::metrics::Metrics;
use crate::process::threads::ThreadReserve;
use crate::process::upgrade::{Request, Waiting};
use crate::process::{allocator, essential, fd_limit, ownership, profile, signals};
use crate::store::loading::Loading;
use crate::store::rotation::Rotation;
use crate::store::vault::Vault;
use crate::{store, task};

/// How long a process that takes over may load routes and certificates.
const LOAD_TIMEOUT: Duration = Duration::from_secs(50);
/// How long it waits for a leader if the node has no state that may be served.
const REFILL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it waits for its first health checks. The previous process follows no change of routes meanwhile.
const FIRST_CHECKS_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Binds the ports, opens the store and starts everything else over it. `resolved` was read from `own` alone.
    ///
    /// # Errors
    /// Says which port, flag or file is in the way.
    pub(in crate::app) async fn start(
        resolved: Resolved,
        own: OwnSettings,
        mode: Mode,
        before: Before,
    ) -> Result<Self, Failure> {
        let Before { mut handed, mut waiting, reloads } = before;
        let Resolved { fixed: config, storable, warnings } = resolved;
        let (metrics, reopen) = prepare_process(&config, &warnings).await?;

        let stream_sockets = std::mem::take(&mut handed.streams);
        let cli_socket = handed.cli.take();
        let bound = Bound::bind(&config, handed)?;
        let (dashboard, dashboard_address) = dashboard_socket().ok().unzip();
        let addresses = Addresses::of(&bound, dashboard_address);

        // Before the store: in an upgrade, the previous process can go on as it is if this one lacks a thread.
        let (proxy, events) = proxy::start(&config, &storable, bound.proxy, addresses.internal())?;
        proxy.control().inherit_stream_sockets(stream_sockets);

        let is_first_start = !config.data_dir.join(super::first_start::DATA).exists();
        let forgotten = ForgottenVolumes::find(&config, is_first_start).await;
        let wait = restore::PendingWait::of_setting(config.await_restore);

        let marker = first_start::mark(&config);
        let opened = open_store(&config, bound.raft, waiting.as_mut()).await;
        let (store, vault) = opened.map_err(|failure| with_ownership_fix(failure, &config))?;
        let local_cli = LocalCli::start(&config, cli_socket, addresses.api, store.keyring().clone());

        let running = Running::new(own, &config, storable, warnings);
        let switch = Switch::new(running, proxy.control(), store.status().node_id, mode);
        apply_own_copy(&switch, &store, &vault).await?;

        let mut context = new_context(&config, switch.watch().clone(), store, vault, proxy.control());
        let is_successor = waiting.is_some();
        context.loading.set_taking_over(is_successor);
        forgotten.start(&mut context, &wait);
        settings::start(&mut context, &switch);
        let (subsystems, issuer) = Subsystems::start(&mut context, &addresses, bound.dns)?;
        essential::spawn(proxy::handle_events(events, subsystems.certs.on_demand.clone()));
        context.tasks.spawn(proxy::reopen_on_signal(reopen, context.control.clone(), context.shutdown.clone()));
        store::renewals::start(
            &context.store,
            &context.control,
            context.settings.live(|settings| settings.store_bytes),
        );
        store::revocations::start(&context.store, &context.loading, &context.control);

        let (upgrades, upgrade_requests) = upgrade::channel();
        let router = subsystems.api_router(&mut context, &metrics, &addresses.listeners, &upgrades, &switch.running);
        let is_applied = CancellationToken::new();
        let opening = Opening::new(&context, wait.clone(), marker, is_applied.clone());
        let outdated = cluster::watch_node_health(&mut context, &subsystems.routes, opening.is_checked.clone());
        api::start(&mut context, bound.api, addresses.api, dashboard, router)?;

        start_issuer(&mut context, issuer, &subsystems, wait);
        routes::apply::follow::start(&context, &subsystems.routes, restore::is_awaited, is_applied);
        open_proxy(&proxy, &context, opening, subsystems.discovery.scaled.clone(), waiting).await?;
        draining::forward_bans(&mut context, is_successor);

        let Context { settings, store, loading, vault, stopping, shutdown, handover, tasks, after_drain, .. } = context;
        Ok(Self {
            mode,
            stop_delay: config.stop_delay,
            drain_timeout: config.drain_timeout,
            data_dir: config.data_dir,
            listeners: addresses.listeners,
            store,
            vault,
            proxy: Some(proxy),
            closed_ports: None,
            outdated,
            https: addresses.https,
            certificates: subsystems.certs.certificates,
            loading,
            stopping,
            shutdown,
            handover,
            tasks,
            after_drain,
            copies: bound.copies,
            local_cli,
            upgrades: upgrade_requests,
            settings,
            reloads,
        })
    }
}

/// Adds the `chown` command to a failure that is caused by the owner of the data directory.
fn with_ownership_fix(failure: Failure, config: &Config) -> Failure {
    match failure {
        Failure::Failed(message) => Failure::Failed(ownership::with_fix(message, &config.data_dir)),
        failure => failure,
    }
}

/// The addresses of the bound sockets.
struct Addresses {
    listeners: Vec<(&'static str, SocketAddr)>,
    https: SocketAddr,
    api: SocketAddr,
    raft: SocketAddr,
    dashboard: Option<SocketAddr>,
}

impl Addresses {
    fn of(bound: &Bound, dashboard: Option<SocketAddr>) -> Self {
        Self {
            listeners: bound.addresses(),
            https: bound.proxy.https(),
            api: bound.api_address,
            raft: bound.raft_address,
            dashboard,
        }
    }

    fn internal(&self) -> Vec<SocketAddr> {
        [self.api, self.raft].into_iter().chain(self.dashboard).collect()
    }

    fn http_port(&self) -> Option<u16> {
        self.listeners.iter().find(|(name, _)| *name == "http").map(|(_, address)| address.port())
    }
}

/// The running subsystems that the API is built on.
struct Subsystems {
    certs: certs::Certs,
    routes: routes::RouteCache,
    domains: Arc<domains::CustomerDomains>,
    sites: SiteStore,
    discovery: discovery::Discovery,
    rotation: Rotation,
    bans: bans::enforce::BanCache,
}

impl Subsystems {
    /// Also returns the issuer, which does not run yet.
    fn start(
        context: &mut Context<'_>,
        addresses: &Addresses,
        dns: Option<discovery::dns::DnsSockets>,
    ) -> Result<(Self, certs::IssuerInputs), Failure> {
        roo_proxy::set_session_clock(store::clock::since_epoch);
        essential::spawn(store::clock::follow(context.store.clone()));
        super::buffers::start(context);
        member_listeners::start(context, addresses.internal(), addresses.api.port());

        let (wanted_sender, wanted) = watch::channel(Names::default());
        let (certs, issuer) = certs::start(context, wanted);
        let routes = routes::publish(context, certs.on_demand.visited.clone(), wanted_sender, addresses.dashboard);
        let domains = domains::CustomerDomains::start(context, &routes, addresses.http_port());
        let sites = SiteStore::start(context);
        let discovery = discovery::start(context, &routes, dns)?;
        let rotation = Rotation::follow(&context.store, context.vault.clone(), context.shutdown.clone());
        rate_usage::start(context);
        let bans = bans::start(context);
        cache::start(context);

        Ok((Self { certs, routes, domains, sites, discovery, rotation, bans }, issuer))
    }

    /// Starts the monitor and the API's background tasks, and mounts the endpoints of all features.
    fn api_router(
        &self,
        context: &mut Context<'_>,
        metrics: &Metrics,
        listeners: &[(&'static str, SocketAddr)],
        upgrades: &mpsc::Sender<Request>,
        running: &Arc<Running>,
    ) -> ApiRouter {
        let Self { certs, routes, domains, sites, discovery, rotation, bans } = self;
        let api = &Api::start(context, crate::features::ALL.iter().map(|feature| feature.exemptions).collect());
        let monitor = Monitor::start(context, api, routes, certs, discovery, metrics, listeners);
        monitor::forgotten_settings::start(context, &monitor, running);

        let routes_api = routes::api::state(api, context, routes);
        let domains_api = domains::api::state(api, domains, routes, certs);
        let discovery_api = discovery::api::state(api, context, discovery);
        let monitor_api = monitor::api::state(api, context, &monitor, metrics, bans, &domains_api);
        let cluster_api = cluster::api::state(api, context, &monitor, discovery, listeners, upgrades);

        ApiRouter::new(api, dashboard::page)
            .mount(routes::api::endpoints(), &routes_api)
            .mount(sites::api::endpoints(), &sites::api::state(api, context, sites, routes))
            .mount(kv::api::endpoints(), &routes_api)
            .scoped_direct(|uri| kv::api::kv::key_in(uri).is_some(), kv::api::kv::answer, &routes_api)
            .mount(certs::api::endpoints(), &certs::api::state(api, certs, routes))
            .mount(domains::api::endpoints(), &domains_api)
            .mount(bans::api::endpoints(), &bans::api::state(api, context, bans))
            .mount(cache::api::endpoints(), &cache::api::state(api, context))
            .mount(access::api::endpoints(), &access::api::state(api, rotation))
            .mount(settings::api::endpoints(), &settings::api::state(api, running, routes))
            .mount(discovery::api::endpoints(), &discovery_api)
            .scoped_dialects(discovery::api::compat::apis(&discovery_api.compat, true))
            .mount(monitor::api::endpoints(), &monitor_api)
            .mount(cluster::api::endpoints(), &cluster_api)
            .mount(dashboard::endpoints(), api)
    }
}

/// Logs the configuration's warnings, and applies the node's own settings that affect the whole process.
async fn prepare_process(config: &Config, warnings: &[String]) -> Result<(Metrics, signals::Reopen), Failure> {
    for warning in warnings {
        tracing::warn!("{warning}");
    }

    let metrics = Metrics::install().map_err(|error| Failure::Failed(format!("cannot set up metrics: {error}")))?;
    config.outgoing.install();
    let reopen = signals::Reopen::listen()?;

    if config.debug == crate::config::DebugMode::Profiles {
        profile::start().await;
    }
    fd_limit::raise_and_reserve();
    Ok((metrics, reopen))
}

/// Applies the stored settings in this node's copy of the store. If that is outdated, the rollout corrects it before the node serves.
async fn apply_own_copy(switch: &Arc<Switch>, store: &Store, vault: &Vault) -> Result<(), Failure> {
    // The rollout reports a record that cannot be read.
    let values = SettingsRecord::load(store, vault, ReadLevel::Stale).await.unwrap_or_default().values;
    let prepared = switch.prepare(values, Vec::new()).await.map_err(Failure::Failed)?;
    switch.commit(prepared).await;
    Ok(())
}

fn new_context(
    config: &Config,
    settings: SettingsWatch,
    store: Store,
    vault: Arc<Vault>,
    control: Control,
) -> Context<'_> {
    Context {
        config,
        settings,
        loading: Loading::new(&store),
        store,
        vault,
        control,
        stopping: CancellationToken::new(),
        shutdown: CancellationToken::new(),
        handover: CancellationToken::new(),
        problems: Default::default(),
        tasks: Tasks::default(),
        after_drain: AfterDrain::default(),
    }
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
        let reserve = ThreadReserve::new(draining::RESERVED_THREADS);
        let _reserve = reserve.map_err(|error| Failure::Failed(upgrade::no_threads(&error)))?;
        waiting.store().await?;
    }
    let store =
        allocator::without_decay(store::start(config, listener, secret, trust::orchestrator(config), level)).await?;
    let vault = Arc::new(Vault::new(store.clone(), former.as_ref().map(trust::Former::sealer), false));
    secret_check::check(config, &store, &vault, former.is_some()).await?;
    if store.keyring().was_given_an_outdated_one() && config.secret.is_some() {
        tracing::warn!(
            data_dir = %config.data_dir.display(),
            "the secret that was given has been replaced; this node uses the new one from its data directory. Configure \
             the new one: `roo secret show` prints it"
        );
    }
    if let Some(former) = former {
        former.replace(&store, vault.clone());
    }
    Ok((store, vault))
}

/// Runs the issuer once the routes are loaded. Before that, every certificate would seem unused.
fn start_issuer(
    context: &mut Context<'_>,
    issuer: certs::IssuerInputs,
    subsystems: &Subsystems,
    wait: restore::PendingWait,
) {
    let may_begin = CancellationToken::new();
    issuer.start(context, subsystems.domains.clone(), may_begin.clone());

    let certificates = subsystems.certs.certificates.clone();
    let problems = context.problems.clone();
    let loading = context.loading.clone();
    let store = context.store.clone();
    context.spawn(async move {
        loading.wait().await;
        store::clock::poll(&store).await;
        if let Some(wait) = wait.get() {
            restore::hold_orders(&store, &certificates, &problems, wait).await;
            // The backup may have brought other settings, such as another CA.
            loading.catch_up().await;
        }
        may_begin.cancel();
    });
}

/// Lets the proxy accept connections once all caches are loaded. In an upgrade, it also completes the handover.
async fn open_proxy(
    proxy: &Proxy,
    context: &Context<'_>,
    opening: Opening,
    scaled: discovery::docker::scale::ScalerStatus,
    waiting: Option<Waiting>,
) -> Result<(), Failure> {
    // In an upgrade, the previous process serves the clients of these sockets.
    if waiting.is_none() {
        proxy.announce_start();
    }

    let is_stalled = opening.is_stalled.clone();
    let control = context.control.clone();
    let is_successor = waiting.is_some();
    let opened = task::spawn(proxy.open_after(async move {
        opening.wait().await;
        scaled.load().await;
        // Loading has decrypted and parsed everything into temporary copies.
        allocator::purge();
        // The previous process knows which instances are unhealthy, and serves meanwhile.
        if is_successor {
            control.await_first_health_checks(FIRST_CHECKS_TIMEOUT).await;
        }
    }));

    let Some(waiting) = waiting else { return Ok(()) };
    let opened = is_stalled.run_until_cancelled(opened);
    // In an upgrade the previous process serves until this one is ready, from a state that is no newer than the stored one.
    if !context.store.serve_own_state() {
        drop(tokio::time::timeout(REFILL_TIMEOUT, opened).await);
    } else if tokio::time::timeout(LOAD_TIMEOUT, opened).await.is_err() {
        return Err(Failure::Failed(format!(
            "the routes were not loaded from the store within {} s",
            LOAD_TIMEOUT.as_secs()
        )));
    }

    waiting.ready().await?;
    context.loading.set_taking_over(false);
    level::announce_after_handover(context.config, context.store.clone());
    Ok(())
}
