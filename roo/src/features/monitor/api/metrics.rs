//! `/metrics`: the Prometheus text format.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use metrics::{Key, gauge};
use roo_acme::Attempts;
use roo_kv::Role;
use tokio::sync::Semaphore;

use super::{MonitorApi, Shared};
use crate::api::{Rights, WATCHERS_MAX};
use crate::features::discovery::docker::scale::Status;
use crate::features::monitor::accepted::Acceptances;
use crate::metrics::help::gauge_header;
use crate::store::keys;
use crate::task::spawn_blocking;

/// Scrapes use one thread, outside the runtime that applies route changes.
static RENDERING: Semaphore = Semaphore::const_new(1);

/// `GET /metrics`.
pub(crate) async fn render(State(api): Shared, rights: Rights) -> impl IntoResponse {
    let status = api.store.status();
    gauge!("roo_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    gauge!("roo_raft_term").set(status.term as f64);
    gauge!("roo_raft_is_leader").set(f64::from(u8::from(status.role == Role::Leader)));
    gauge!("roo_raft_commit_index").set(status.committed.unwrap_or(0) as f64);
    gauge!("roo_raft_applied_index").set(status.applied.unwrap_or(0) as f64);
    gauge!("roo_store_revision").set(status.revision.0 as f64);

    let levels = api.store.feature_levels();
    gauge!("roo_cluster_feature_level").set(levels.cluster);
    if let Some(own) = levels.members.iter().find(|member| member.id == status.node_id).and_then(|own| own.level) {
        gauge!("roo_node_feature_level").set(own);
    }

    gauge!("roo_routes").set(api.routes.len() as f64);
    gauge!("roo_api_watches").set((WATCHERS_MAX - api.watchers.available_permits()) as f64);
    gauge!("roo_api_locked").set(f64::from(u8::from(api.lock.is_locked())));
    gauge!("roo_tls_certs_ending").set(api.certificates.ending() as f64);
    let accepted = Acceptances::read(&api.store).await;
    let rejected = api.swarm.as_ref().map(|swarm| swarm.rejected(|problem| accepted.covers_label(problem)));
    if let Some(rejected) = &rejected {
        gauge!("roo_config_rejected_labels").set(rejected.len() as f64);
    }

    let mut failed = api.certificates.failed(&api.vault).await;
    for (state, count) in api.certificates.states(&failed) {
        gauge!("roo_tls_certs", "state" => state).set(count as f64);
    }

    let mut certificates = api.certificates.not_after();
    let mut rejected = rejected.unwrap_or_default();
    certificates.retain(|(name, _)| rights.may_list_certificate(name));
    failed.retain(|name, _| rights.may_list_certificate(name));
    rejected.retain(|(service, _)| rights.may_list_service(service));

    let metrics = api.metrics.clone();
    let scaled = of_scaled_services(&api, &rights);
    let expiring = api.monitor.expiry_gauge(&rights).await;
    let permit = RENDERING.acquire().await;
    let text = spawn_blocking(move || {
        let _permit = permit;
        let recorded = metrics.render_where(|key| is_listed(&rights, key));
        recorded + &of_names(certificates, &failed, &rejected) + &scaled + &expiring
    });
    let text = text.await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR);
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text)
}

/// A series belongs to its route, or else to its service. One with neither describes the node.
fn is_listed(rights: &Rights, key: &Key) -> bool {
    let label = |name: &str| key.labels().find(|label| label.key() == name).map(|label| label.value());
    !rights.limits_lists
        || match label("route") {
            Some(route) => rights.may_list(&format!("{}{route}", keys::ROUTE_PREFIX)),
            None => label("service").is_none_or(|service| rights.may_list_service(service)),
        }
}

/// The gauges of the services that are scaled now.
fn of_scaled_services(api: &MonitorApi, rights: &Rights) -> String {
    let service = |name: &str| format!("service=\"{}\"", escaped(name));
    let (mut all, mut usage) = (api.scaled.services(), api.control.scaled_usage());
    all.retain(|name, _| rights.may_list_service(name));
    usage.retain(|(name, _)| rights.may_list_service(name));
    let with_state = |status: &Status| format!("{},state=\"{}\"", service(&status.service), escaped(&status.state));
    [
        gauge_text("roo_scale_state", all.values().map(|status| (with_state(status), 1))),
        gauge_text("roo_scale_replicas", all.iter().map(|(name, status)| (service(name), status.replicas))),
        gauge_text("roo_scale_in_flight", all.iter().map(|(name, status)| (service(name), status.in_flight))),
        gauge_text("roo_scale_held_requests", usage.iter().map(|(name, usage)| (service(name), usage.held))),
    ]
    .concat()
}

/// When certificates end, what keeps names from getting one, and which labels of which services are `rejected`. Not from the
/// recorder, which would tell for ever of what is gone.
fn of_names(
    certificates: Vec<(String, i64)>,
    failed: &BTreeMap<String, Attempts>,
    rejected: &[(String, String)],
) -> String {
    let rejected: BTreeSet<&(String, String)> = rejected.iter().collect();
    let of_service = |(service, label): &(String, String)| {
        (format!("service=\"{}\",label=\"{}\"", escaped(service), escaped(label)), 1)
    };
    let name = |name: &str| format!("name=\"{name}\"");
    let with_error =
        |of: &str, attempts: &Attempts| format!("{},error=\"{}\"", name(of), escaped(&attempts.last_error));
    let retried = failed.iter().filter(|(_, attempts)| !attempts.revocation);
    [
        gauge_text("roo_config_rejected_label", rejected.into_iter().map(of_service)),
        gauge_text("roo_tls_cert_not_after_seconds", certificates.iter().map(|(of, not_after)| (name(of), *not_after))),
        gauge_text("roo_tls_cert_failures", failed.iter().map(|(of, attempts)| (name(of), attempts.failures))),
        gauge_text("roo_tls_cert_next_try_seconds", retried.map(|(of, a)| (name(of), a.next_at.as_second()))),
        gauge_text(
            "roo_tls_cert_last_error_seconds",
            failed.iter().map(|(of, a)| (with_error(of, a), a.last_at.as_second())),
        ),
    ]
    .concat()
}

/// A gauge with a line for each pair of labels and value. Empty without any.
fn gauge_text(name: &str, values: impl Iterator<Item = (String, impl std::fmt::Display)>) -> String {
    let lines: String = values.map(|(labels, value)| format!("{name}{{{labels}}} {value}\n")).collect();
    if lines.is_empty() { lines } else { gauge_header(name) + &lines }
}

/// The beginning of a text as the value of a label.
fn escaped(text: &str) -> String {
    let cut: String = text.chars().take(ERROR_CHARS_MAX).collect();
    cut.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

/// Of an error; `roo cert show` tells all of it.
const ERROR_CHARS_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_from_elsewhere_can_not_end_its_label() {
        assert_eq!(escaped("said \"no\" \\ \n"), r#"said \"no\" \\ \n"#);
        assert_eq!(escaped(&"\u{fc}".repeat(1_000)).chars().count(), ERROR_CHARS_MAX);
    }
}
