//! TLS certificates: loading them into the proxy, importing them, and connecting the ACME issuer to the store.

pub(crate) mod api;
mod certificates;
mod challenges;
pub(crate) mod cli;
pub(crate) mod client_certificates;
mod directory;
pub(crate) mod expiry;
pub(crate) mod import;
mod ledgers;
pub(crate) mod model;
pub(crate) mod on_demand;
pub(crate) mod requests;
pub(crate) mod status;
mod sticky_key;
mod tickets;

use std::sync::Arc;

use roo_acme::{Authority, Clock, Issuer, Names, Settings};
use tokio::sync::{mpsc, watch};

use self::client_certificates::ClientCertificateBook;
use self::on_demand::Visits;
use self::status::CertificateBook;
use super::Feature;
use crate::api::openapi::bodies;
use crate::context::Context;
use crate::store::clock;
use crate::store::vault::Vault;

/// Names asked for in handshakes that wait to be passed on to the issuer.
const NUDGES_MAX: usize = 64;

/// What the other subsystems use of the certificates.
pub(crate) struct Certs {
    pub(crate) certificates: CertificateBook,
    pub(crate) client_certificates: ClientCertificateBook,
    pub(crate) on_demand: Arc<Visits>,
    pub(crate) issuing: Settings,
}

fn log_authority(authority: &Authority) {
    match authority {
        Authority::Acme(cas) => {
            cas.iter().for_each(|ca| tracing::info!(directory = ca.directory, "certificates come from an ACME CA"));
        }
        Authority::Internal => tracing::info!("certificates come from the internal CA"),
        Authority::Off => tracing::info!("no CA is configured, so no certificate is ordered"),
    }
}

/// Starts everything but the issuer, which the caller runs once `wanted`, the names that need a certificate, is complete.
pub(crate) fn start(context: &mut Context<'_>, wanted: watch::Receiver<Names>) -> (Certs, Issuer<Vault>) {
    let Context { config, store, loading, vault, control, shutdown, tasks, .. } = context;
    log_authority(&config.authority);
    let requests = requests::follow(store, vault.clone());
    let certificates = certificates::publish(
        loading,
        vault.clone(),
        control.clone(),
        wanted.clone(),
        requests.clone(),
        config.authority.clone(),
        config.visits_max > 0,
    );
    tasks.spawn(directory::start(
        config.certs_dir.clone(),
        store.clone(),
        vault.clone(),
        &certificates,
        loading.token("certificates"),
        shutdown.clone(),
    ));
    tasks.spawn(certificates.clone().warn_of_ends(shutdown.clone()));
    let client_certificates = client_certificates::publish(loading, vault.clone(), control.clone());
    challenges::publish(store, control.clone());
    tickets::publish(store, vault.clone(), control.clone());
    sticky_key::publish(store, loading, vault.clone(), control.clone());

    let (urgent, nudges) = mpsc::channel(NUDGES_MAX);
    let on_demand = Arc::new(Visits {
        store: store.clone(),
        vault: vault.clone(),
        control: control.clone(),
        authority: certificates.authority(),
        wanted: wanted.clone(),
        have: certificates.inventory(),
        visited: on_demand::follow(store, certificates.inventory(), config.visits_max),
        issuer: urgent,
        resolver: config.acme_resolver,
        new_max: config.visits_max,
        desk: on_demand::Desk::default(),
    });
    tasks.spawn(on_demand.clone().keep(shutdown.clone()));

    let issuing = Settings {
        retire_after: config.retire_after,
        keys: config.keys,
        clock: Clock::new(clock::now).with_jumps(|time| clock::has_skipped(time.as_second())),
        ..Settings::default()
    };
    let issuer = Issuer::new(vault.clone(), config.authority.clone(), wanted, certificates.inventory(), nudges)
        .with_wishes(requests)
        .with_settings(issuing.clone());
    (Certs { certificates, client_certificates, on_demand, issuing }, issuer)
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [model::Import, model::KeyPair, model::Revoke],
        responses: [
            model::Ca, model::Certificate, model::CertificateDeleted, model::CertificateDetails,
            model::ClientCertificate, model::Exported, model::Imported, model::Requested, model::RolledOver,
        ],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
