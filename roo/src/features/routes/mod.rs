//! Routes: from the store to the proxy. A changed copy of the table is made off to the side and swapped in whole; copies
//! share what is the same in both, so that one change among many costs as much as among few.

pub(crate) mod accepted;
pub(crate) mod api;
pub(crate) mod apply;
pub(crate) mod bypass;
pub(crate) mod change;
pub(crate) mod cli;
pub(crate) mod credentials;
pub(crate) mod dashboard;
pub(crate) mod domains;
pub(crate) mod file;
mod findings;
pub(crate) mod history;
mod host_policies;
pub(crate) mod kept;
pub(crate) mod literals;
mod logins;
mod match_text;
pub(crate) mod model;
mod names;
mod node_settings;
mod overrides;
pub(crate) mod pause;
pub(crate) mod placeholders;
mod prepare;
pub(crate) mod protections;
mod scoped_routes;
pub(crate) mod secrets;
mod state;
pub(crate) mod stopped;
mod stored_routes;
pub(crate) mod suggest;
mod summary;
mod table_builder;
mod targets;
mod validate;
pub(crate) mod value;
mod version;
mod watches;
pub(crate) mod web_root;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use roo_acme::Names;
use roo_kv::{Key, Revision, WatchError};
use roo_route::policy::NamedPolicy;
use roo_route::{HostPattern, Origin, Route, Scheme};
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};

pub(crate) use self::findings::{RouteFinding, SCRIPT};
pub(crate) use self::names::certificate_keys;
pub(crate) use self::overrides::LocalOverrides;
#[cfg(test)]
pub(crate) use self::prepare::validate;
pub(crate) use self::prepare::{Prepared, Writer, prepare};
pub(crate) use self::state::{State, StoredPolicy};
pub(crate) use self::stored_routes::Routes;
use self::table_builder::{Decoder, TableBuilder};
pub(crate) use self::validate::{Invalid, check_policy_size, check_policy_users};
pub(crate) use self::version::Version;
use self::watches::Watches;
use super::Feature;
use crate::api::gate::Exempt;
use crate::api::openapi::bodies;
use crate::config::SettingsFollower;
use crate::context::Context;
use crate::opaque::Opaque;
use crate::process::essential;
use crate::store::loading::Tracked;
use crate::store::vault::Vault;

/// How long the response to a write waits for this node to serve it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a write waits for this node to have the routes that it must be planned against.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(20);
/// Between attempts to decode a stored value that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// This node's copy of the stored routes, by key.
#[derive(Clone)]
pub(crate) struct RouteCache(Opaque<Channels>);

struct Channels {
    pages: watch::Receiver<Option<Routes>>,
    state: watch::Receiver<State>,
    /// See [`RouteCache::turn`].
    turns: Arc<tokio::sync::Mutex<()>>,
    overrides: mpsc::Sender<(LocalOverrides, oneshot::Sender<()>)>,
}

/// One route in the store.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub(crate) revision: Revision,
    /// What it says, with its secrets and without named policies and pauses; or why it can't be understood.
    pub(crate) parsed: Result<(Origin, Route), String>,
    /// Where it is served, if only with 503. `None` if its key is invalid.
    pub(crate) served: Option<Origin>,
}

impl RouteCache {
    /// How many routes there are.
    pub(crate) fn len(&self) -> usize {
        self.0.pages.borrow().as_ref().map_or(0, |routes| routes.size())
    }

    /// The routes now, and a way to wait for other ones.
    pub(crate) fn follow(&self) -> watch::Receiver<Option<Routes>> {
        self.0.pages.clone()
    }

    /// Overrides the stored rules in this node's proxy. Returns once the overrides are applied.
    pub(crate) async fn serve_overrides(&self, rules: LocalOverrides) {
        let (done, is_done) = oneshot::channel();
        // Both fail only after the store has stopped.
        let _ = self.0.overrides.send((rules, done)).await;
        let _ = is_done.await;
    }

    /// What this node serves now.
    pub(crate) fn state(&self) -> State {
        self.0.state.borrow().clone()
    }

    /// What this node serves once it has applied the write to `key` at `revision`, or after [`APPLY_TIMEOUT`].
    pub(crate) async fn state_after(&self, key: &Key, revision: Revision) -> State {
        let mut state = self.0.state.clone();
        let applied = async { state.wait_for(|state| state.revisions.of(key) >= revision).await.is_ok() };
        let _ = tokio::time::timeout(APPLY_TIMEOUT, applied).await;
        self.state()
    }

    /// What this node serves once `is_current` holds of it. `None` after [`CATCH_UP_TIMEOUT`].
    pub(crate) async fn state_when(&self, is_current: impl FnMut(&State) -> bool) -> Option<State> {
        let mut state = self.0.state.clone();
        let current = async { state.wait_for(is_current).await.ok().map(|state| State::clone(&state)) };
        tokio::time::timeout(CATCH_UP_TIMEOUT, current).await.ok()?
    }

    /// Held during an apply, and during a write that changes a guard. Each of those outdates the plans of all others.
    pub(crate) async fn turn(&self) -> OwnedMutexGuard<()> {
        self.0.turns.clone().lock_owned().await
    }

    /// As [`RouteCache::turn`]; `None` if another write has the turn.
    pub(crate) fn try_turn(&self) -> Option<OwnedMutexGuard<()>> {
        self.0.turns.clone().try_lock_owned().ok()
    }

    /// The https origins that are served with a certificate stored under `name`, as the name of a host or a wildcard: its own,
    /// or else those of the wildcard above it.
    pub(crate) fn served_by(&self, name: &HostPattern) -> Vec<String> {
        let covered = |host: &HostPattern| match (name, host) {
            (_, host) if name == host => true,
            (HostPattern::Exact(name), host) if host.is_any() => name.as_str() == roo_proxy::CATCH_ALL_CERTIFICATE,
            (HostPattern::Wildcard(_), HostPattern::Exact(host)) => name.matches(host),
            _ => false,
        };
        let above = |host: &HostPattern| matches!(name, HostPattern::Exact(name) if host.matches(name));
        if let HostPattern::Exact(name) = name
            && let Some(host) = self.0.state.borrow().table.alias(name)
        {
            return vec![format!("{host}:https")];
        }
        let origins = self.origins(|_| true);
        let of = |served: &dyn Fn(&HostPattern) -> bool| -> Vec<String> {
            let https = origins.iter().filter(|origin| origin.scheme == Scheme::Https && served(&origin.host));
            https.map(Origin::to_string).collect()
        };
        Some(of(&covered)).filter(|own| !own.is_empty()).unwrap_or_else(|| of(&above))
    }

    /// The HTTP origins that have a rule that is served and `shown`.
    pub(crate) fn origins(&self, shown: impl Fn(&Key) -> bool) -> Vec<Origin> {
        let is_stream = |key: &Key| key.as_str().ends_with(":tcp") || key.as_str().ends_with(":udp");
        let page = self.0.pages.borrow().clone();
        let routes = page.iter().flat_map(|routes| routes.iter()).filter(|(key, _)| shown(key) && !is_stream(key));
        let mut origins: Vec<Origin> = routes.filter_map(|(_, stored)| stored.served.clone()).collect();
        origins.dedup();
        origins
    }
}

/// Keeps the proxy's route table and the set of names that want a certificate as the store has them: those with a route, and
/// of the `visited` ones those below a wildcard with a route. Also records the history of routes. Ends when the store does.
pub(crate) fn publish(
    context: &Context<'_>,
    visited: watch::Receiver<BTreeSet<String>>,
    wanted: watch::Sender<Names>,
    dashboard: Option<SocketAddr>,
) -> RouteCache {
    let (page_sender, pages) = watch::channel(None);
    let (state_sender, state) = watch::channel(State::default());
    let control = context.control.clone();
    let send = move |builder: &TableBuilder, names_changed: bool| {
        // Under the state's lock, so that the API lists every route that a request has reached.
        state_sender.send_modify(|state| {
            control.set_routes(builder.state.table.clone());
            // Before it is told that all is loaded.
            if names_changed {
                wanted.send_replace(builder.names.clone());
            }
            *state = builder.state.clone();
            state.summary = Arc::default();
        });
        page_sender.send_replace(Some(builder.state.routes.clone()));
    };

    let mut builder = TableBuilder::new(context.vault.clone());
    builder.state.unix_upstreams = context.config.unix_upstreams.as_slice().into();
    builder.state.control = Some(context.control.clone());
    builder.state.store = Some(context.store.clone());
    builder.state.table.set_https_ports(context.control.https_ports());
    builder.dashboard.listener = dashboard;

    let watches = context.loading.track("routes", Watches::new(&context.store, TableBuilder::PREFIXES));
    let (overrides, override_updates) = mpsc::channel(1);
    essential::spawn(follow(
        (context.store.clone(), context.vault.clone()),
        context.settings.follow(),
        watches,
        builder,
        visited,
        override_updates,
        send,
    ));
    history::start(context);
    credentials::start_encrypting(context);
    scoped_routes::start_marking(context);
    RouteCache(Opaque::new(Channels { pages, state, turns: Arc::default(), overrides }))
}

async fn follow(
    (store, vault): (roo_kv::Store, Arc<Vault>),
    mut settings: SettingsFollower,
    mut watches: Tracked<Watches<4>>,
    mut builder: TableBuilder,
    mut visited: watch::Receiver<BTreeSet<String>>,
    mut overrides: mpsc::Receiver<(LocalOverrides, oneshot::Sender<()>)>,
    send: impl Fn(&TableBuilder, bool),
) -> Result<(), WatchError> {
    let batches = watches.next_all().await?;
    builder.set_settings(&*settings.next().await);
    builder.apply_all(batches);
    send(&builder, !builder.names.is_empty());

    let (pending, pending_changes) = watch::channel(builder.kept.pending().clone());
    let (removed_sender, mut removed) = mpsc::channel(1);
    tokio::spawn(kept::write_pending(store, vault, pending_changes, removed_sender));

    let mut retry = tokio::time::interval(RETRY_INTERVAL);
    retry.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let names_changed;
        tokio::select! {
            biased;
            changed = settings.next() => {
                names_changed = builder.set_settings(&changed);
                if !names_changed {
                    continue;
                }
            }
            Ok(()) = visited.changed() => {
                names_changed = builder.set_visited(visited.borrow_and_update().clone());
                if !names_changed {
                    continue;
                }
            }
            Some((rules, done)) = overrides.recv() => {
                let names_changed = builder.set_overrides(rules);
                send(&builder, names_changed);
                let _ = done.send(());
                continue;
            }
            Some(key) = removed.recv() => {
                names_changed = builder.release(&[key]);
            }
            _ = retry.tick(), if builder.has_failed() => {
                if !builder.retry() {
                    continue;
                }
                names_changed = true;
            }
            batches = watches.next_all() => {
                names_changed = builder.apply_all(batches?);
            }
        }
        send(&builder, names_changed);
        if *pending.borrow() != *builder.kept.pending() {
            pending.send_replace(builder.kept.pending().clone());
        }
    }
}

#[cfg(test)]
impl RouteCache {
    /// One that follows `store`, and has no proxy.
    fn without_proxy(store: &roo_kv::Store, vault: Arc<Vault>) -> Self {
        let (sender, state) = watch::channel(State::default());
        let mut watches = Watches::new(store, TableBuilder::PREFIXES);
        tokio::spawn(async move {
            let mut builder = TableBuilder::new(vault);
            while let Ok(batches) = watches.next().await {
                builder.apply_all(batches);
                sender.send_replace(builder.state.clone());
            }
        });
        Self::of_state(state)
    }

    /// One that has only `state`.
    fn of_state(state: watch::Receiver<State>) -> Self {
        let overrides = mpsc::channel(1).0;
        Self(Opaque::new(Channels { pages: watch::channel(None).1, state, turns: Arc::default(), overrides }))
    }
}

impl Decoder for Arc<Vault> {
    fn route(&self, key: &Key, value: &[u8]) -> Result<Route, String> {
        value::decode(self, key, value)
    }

    fn policy(&self, key: &Key, value: &[u8]) -> Result<NamedPolicy, String> {
        value::decode_policy(self, key, value)
    }
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [apply::model::ApplyRequest],
        responses: [
            apply::model::Applied, apply::model::RouteExport, model::Pause, model::PauseChanged, model::Policy,
            model::PolicyChanged, model::PolicyDetails, model::RolledBack, model::Route, model::RouteDetails,
            model::RouteField, model::Validation, model::PolicyValidation, model::Version, model::Copied,
            model::RouteHost, model::RecordedChange,
        ],
    },
    examples: cli::EXAMPLES,
    exemptions: &[
        (Exempt::FromHold, &["/roo/v1/fields", "/roo/v1/password-hash"]),
        (Exempt::FromLeader, &["/roo/v1/validate", "/roo/v1/validate-policy", "/roo/v1/password-hash"]),
    ],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
