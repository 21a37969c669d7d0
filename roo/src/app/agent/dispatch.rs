//! The proxy of an agent with `--dispatch`: one worker, and no listener but that one.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use roo_discovery::registry::Registry;
use roo_proxy::{Control, Event, Events, LatencyLimits, Limits, Listeners, Proxy, Relays};
use tokio::sync::oneshot;

use crate::config::machine;
use crate::error::Failure;
use crate::features::discovery::catalog;
use crate::process::{essential, fd_limit, liveness};
use crate::task;

/// How long connections wait for the cluster's services at startup.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
const LOAD_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Starts the proxy and keeps its services current. `api` is the agent's other listener, which is never an upstream.
pub(super) fn start(
    address: SocketAddr,
    api: Option<SocketAddr>,
    registry: Registry,
    defaults: LatencyLimits,
    relays: &Relays,
) -> Result<Proxy, Failure> {
    let listeners = TcpListener::bind(address).and_then(Listeners::only_dispatch).map_err(|error| {
        Failure::Failed(format!("cannot listen on {address}: {error}; choose another address with --dispatch"))
    })?;
    let address = listeners.dispatch().unwrap_or(address);
    let config = roo_proxy::Config {
        limits: fd_limit::capped(&Limits::default()),
        machine: machine::detect(),
        opens_later: true,
        other_listeners: api.into_iter().collect(),
        ..Default::default()
    };
    let (proxy, events) =
        Proxy::start(listeners, config).map_err(|error| Failure::Failed(format!("cannot start the proxy: {error}")))?;
    proxy.control().set_relays(relays.sources.clone(), relays.direct_ports.clone());
    essential::spawn(liveness::watch(proxy.control()));
    let (loaded, is_loaded) = oneshot::channel();
    essential::spawn(publish(registry, proxy.control(), defaults, loaded));
    task::spawn(proxy.open_after(async { drop(tokio::time::timeout(OPEN_WITHIN, is_loaded).await) }));
    task::spawn(log_events(events));
    tracing::info!(listener = "dispatch", %address, "listening");
    Ok(proxy)
}

async fn publish(registry: Registry, control: Control, defaults: LatencyLimits, loaded: oneshot::Sender<()>) {
    let mut changes = registry.changes();
    let update = || {
        let is_loading = !registry.is_loaded();
        control.set_services(catalog::agent_table(&registry.snapshot(), defaults).with_loading(is_loading));
    };
    update();
    while !registry.is_loaded() {
        if tokio::time::timeout(LOAD_POLL_INTERVAL, changes.changed()).await.is_ok() {
            update();
        }
    }
    update();
    let _ = loaded.send(());
    while changes.changed().await.is_ok() {
        update();
    }
}

async fn log_events(mut events: Events) {
    while let Some(event) = events.next().await {
        match event {
            Event::UpstreamForbidden { origin, address, why, .. } => {
                tracing::warn!(route = %origin, address, why, "refused to connect to a forbidden upstream address");
            }
            other => tracing::debug!(?other, "proxy event"),
        }
    }
}
