//! The state of the whole cluster, for the dashboard and `roo doctor`: traffic, instance health and problems.
//!
//! Each node keeps its own figures. The node that is asked calls all others and merges their answers, so nothing
//! here needs a quorum.
//!
//! The charts, `roo doctor`, `roo tail` and `roo top` all work that way. For the last two, each worker thread keeps a
//! sample of its requests and one queue per reader (`telemetry::live` in `roo-proxy`), and each node keeps a record of its
//! failed and slow requests (`requests::record`).

pub(crate) mod accepted;
pub(crate) mod api;
pub(crate) mod attention;
pub(crate) mod calls;
mod certificate_fix;
pub(crate) mod cli;
mod connections;
mod data;
mod deployments;
pub(crate) mod doctor;
mod duplicates;
mod expiry;
pub(crate) mod finding;
pub(crate) mod foreign_backups;
pub(crate) mod forgotten_settings;
pub(crate) mod health;
mod identity;
mod idle;
pub(crate) mod model;
mod mutes;
mod notify;
mod overload;
mod problems;
pub(crate) mod readiness;
mod reporting_nodes;
pub(crate) mod requests;
mod root_check;
mod saved;
pub(crate) mod status;
pub(crate) mod traffic;
pub(crate) mod volumes;
mod waits;

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use roo_kv::Store;
use roo_proxy::{Control, ProblemCandidates};
use serde::{Deserialize, Serialize};

use super::Feature;
use crate::api::auth::hosts::Hosts;
use crate::api::gate::Exempt;
use crate::api::openapi::bodies;
use crate::api::{Api, Rights};
use crate::config::{StorableConfig, machine};
use crate::context::Context;
use crate::context::problems::Problems;
use crate::features::certs::Certs;
use crate::features::certs::status::CertificateBook;
use crate::features::discovery::Discovery;
use crate::features::discovery::docker::{SwarmState, scale};
use crate::features::routes::RouteCache;
use crate::metrics::Metrics;
use crate::store::vault::Vault;
use crate::store::{clock, keys};

/// Answers the calls of other nodes, and asks them.
pub(crate) struct Monitor {
    store: Store,
    vault: Arc<Vault>,
    api_lock: Arc<crate::api::auth::lock::ApiLock>,
    control: Control,
    pub(crate) routes: RouteCache,
    problems: Problems,
    problem_candidates: Mutex<ProblemCandidates>,
    overloads: Mutex<overload::OwnOverloads>,
    pub(crate) certificates: CertificateBook,
    expiry: expiry::Sources,
    swarm: Option<SwarmState>,
    scaled: scale::ScalerStatus,
    traffic: Mutex<traffic::Recorder>,
    archive: traffic::archive::Archive,
    record: Arc<requests::record::RequestRecord>,
    settings: doctor::Settings,
    name: String,
    notifier: notify::NotifierState,
    absences: Mutex<traffic::archive::Absences>,
    unused_volumes: Mutex<Vec<roo_docker::UnusedVolume>>,
    former_settings: Mutex<forgotten_settings::FormerSettings>,
}

impl Monitor {
    pub(crate) fn start(
        context: &mut Context<'_>,
        api: &Api,
        routes: &RouteCache,
        certs: &Certs,
        discovery: &Discovery,
        metrics: &Metrics,
        listeners: &[(&'static str, SocketAddr)],
    ) -> Arc<Self> {
        let monitor = Arc::new(Self {
            name: context.config.discovery.lobby.hostname.as_ref().map_or_else(machine::name, ToString::to_string),
            notifier: notify::NotifierState::new(context.settings.live(|settings| settings.notify.clone())),
            absences: Mutex::default(),
            unused_volumes: Mutex::default(),
            former_settings: Mutex::default(),
            store: context.store.clone(),
            vault: context.vault.clone(),
            api_lock: api.lock.clone(),
            control: context.control.clone(),
            routes: routes.clone(),
            problems: context.problems.clone(),
            problem_candidates: Mutex::default(),
            overloads: Mutex::default(),
            certificates: certs.certificates.clone(),
            expiry: expiry::Sources::new(api, certs),
            scaled: discovery.scaled.clone(),
            swarm: discovery.swarm.clone(),
            traffic: Mutex::new(traffic::Recorder::new(
                metrics.clone(),
                context.store.clone(),
                context.settings.live(StorableConfig::dashboard_rule),
            )),
            archive: traffic::archive::Archive::new(&context.config.data_dir),
            record: requests::record::RequestRecord::start(context, discovery.catalog.clone()),
            settings: doctor::Settings::new(context.config, context.settings.clone(), listeners),
        });

        saved::restore_and_keep(context, &monitor);
        monitor.control.enable_route_checks();
        traffic::serve(&monitor);
        traffic::archive::start(context, &monitor);
        health::serve(&monitor);
        status::serve(&monitor);
        doctor::serve(&monitor);
        monitor.presume_relays();
        context.spawn(doctor::read_published_ports(monitor.clone()));
        context.spawn(crate::features::routes::accepted::end_with_routes(monitor.store.clone(), monitor.vault.clone()));
        connections::serve(&monitor);
        readiness::serve(&monitor);
        root_check::serve(&monitor);
        deployments::start(context, &monitor);
        identity::serve(&monitor);
        requests::serve(&monitor);
        notify::serve(&monitor);
        notify::start(context, &monitor);
        overload::start(context, &monitor);

        let periodic = futures_util::future::join4(
            status::learn_from_other_nodes(monitor.clone()),
            traffic::record(monitor.clone()),
            identity::refresh(monitor.clone()),
            connections::connect_to_idle(monitor.clone()),
        );
        context.spawn(periodic);
        if context.config.swarm {
            context.spawn(volumes::follow(monitor.clone(), context.config.docker.clone()));
        }
        monitor
    }

    /// The rule of `--dashboard-host`. Its polling would fill the lists of requests.
    fn dashboard_rule(&self) -> Option<String> {
        self.settings.storable().dashboard_rule()
    }
}

/// Unix milliseconds.
fn now_millis() -> u64 {
    clock::since_epoch().as_millis() as u64
}

/// The routes that a question is about.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Selection {
    All,
    /// The rules that start with one of these.
    Prefixes(Vec<String>),
    Rule(String),
    /// As `Prefixes`, and the rules of these hosts.
    PrefixesAndHosts(Vec<String>, Hosts),
}

impl Selection {
    /// The routes that the caller may read.
    pub(crate) fn readable(rights: &Rights) -> Self {
        match rights.read.prefixes() {
            Some(prefixes) if !prefixes.iter().any(|prefix| keys::ROUTE_PREFIX.starts_with(prefix.as_str())) => {
                let of_rules = prefixes.iter().filter_map(|prefix| prefix.strip_prefix(keys::ROUTE_PREFIX));
                let of_rules = of_rules.map(str::to_owned).collect();
                match rights.hosts.is_empty() {
                    true => Self::Prefixes(of_rules),
                    false => Self::PrefixesAndHosts(of_rules, rights.hosts.clone()),
                }
            }
            _ => Self::All,
        }
    }

    fn includes(&self, rule: &str) -> bool {
        let has_prefix = |prefixes: &[String]| prefixes.iter().any(|prefix| rule.starts_with(prefix.as_str()));
        match self {
            Self::All => true,
            Self::Prefixes(prefixes) => has_prefix(prefixes),
            Self::Rule(own) => own == rule,
            Self::PrefixesAndHosts(prefixes, hosts) => has_prefix(prefixes) || hosts.has_rule(rule),
        }
    }
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml"), include_str!("diagnostics.yaml")],
    schemas: bodies! {
        requests: [model::accepted::NewAcceptances, model::mutes::NewMute],
        responses: [
            model::diagnostics::Connection, model::diagnostics::Upstream, model::explain::Explanation,
            crate::model::traffic::RouteHealth, crate::model::traffic::Traffic, model::requests::LiveRequests,
            overload::RouteLimitCounts,
            model::requests::Top, doctor::Diagnosis, finding::Findings, model::history::TrafficHistory,
            crate::model::readiness::Readiness, api::monitor::CheckList, model::accepted::AcceptanceList,
            crate::model::deployment::Deployment, crate::model::deployment::RouteDeployments,
            model::mutes::Mute, model::mutes::MuteAdded,
        ],
    },
    examples: cli::EXAMPLES,
    exemptions: &[
        (
            Exempt::FromHold,
            &[
                "/roo/v1/doctor",
                "/roo/v1/attention",
                "/roo/v1/checks",
                "/roo/v1/connections",
                "/roo/v1/access-log",
                "/metrics",
                "/debug",
            ],
        ),
        (Exempt::Always, &["/debug/barrier"]),
        (Exempt::FromLeader, &["/roo/v1/access-log"]),
        (Exempt::FromPrefix, &["/metrics", "/debug/pprof"]),
        (Exempt::FromBearer, &["/debug/pprof"]),
    ],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
