//! `/roo/v1/accepted`: the findings that an administrator has accepted.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use roo_kv::{Op, OpResult, Revision, TXN_OPS_MAX, Txn};
use serde_json::json;

use super::{MonitorApi, Shared};
use crate::api::audit::Steps;
use crate::api::entry::revision_header;
use crate::api::{ApiError, InPath, Json, Rights};
use crate::features::monitor::accepted::Acceptances;
use crate::features::monitor::finding::Finding;
use crate::features::monitor::model::accepted::{Acceptance, AcceptanceList, NewAcceptances};
use crate::input::{json, quote};
use crate::model::Written;
use crate::store::{clock, keys};

const BODY_BYTES_MAX: usize = 256 << 10;
const REASON_CHARS_MAX: usize = 200;
/// In the error about an unknown ID.
const IDS_NAMED_MAX: usize = 50;
/// How long a write waits until the other nodes have applied it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

type Response = Result<(HeaderMap, Json<Written>), ApiError>;

/// `GET /roo/v1/accepted`.
pub(super) async fn list(State(api): Shared) -> Json<AcceptanceList> {
    Json(AcceptanceList { accepted: Acceptances::read(&api.store).await.into_list() })
}

/// `POST /roo/v1/accepted`. It runs doctor's checks to learn the current IDs, and accepts all of the given IDs or none.
pub(super) async fn accept(
    State(api): Shared,
    rights: Rights,
    steps: Option<Extension<Steps>>,
    body: Body,
) -> Response {
    let body = api.transit.receive(body, "the IDs of findings as JSON", BODY_BYTES_MAX).await?;
    let (ids, reason) = parse(&body)?;
    api.check_put(keys::ACCEPTED_PREFIX)?;

    let findings = api.monitor.all_findings().await;
    let mut puts = Vec::new();
    for id in ids {
        let with_id = findings.iter().filter(|finding| finding.id.as_ref() == Some(&id));
        let worst = with_id.min_by_key(|finding| finding.severity).ok_or_else(|| unknown_finding(&id, &findings))?;
        let key = keys::accepted(&id)?;
        let acceptance = Acceptance {
            severity: worst.severity,
            id,
            message: worst.message.clone(),
            reason: reason.clone(),
            by: rights.name().to_owned(),
            since: format!("{:.0}", clock::now()),
        };
        let mut value = json!(acceptance);
        api.routes.state().bind_acceptance(&acceptance.id, &mut value);
        puts.push(Op::Put { key, value: value.to_string().into(), lease: None });
    }

    let txn = Txn { success: puts, ..Txn::default() };
    steps.iter().for_each(|steps| steps.begin(&txn));
    let revision = api.write(txn).await?.revision;
    written(&api, revision).await
}

/// `DELETE /roo/v1/accepted/{id}`.
pub(super) async fn unaccept(State(api): Shared, path: InPath) -> Response {
    let Path(id) = path?;
    let delete = Op::Delete { key: keys::accepted(&id)? };
    let outcome = api.write(Txn { success: vec![delete], ..Txn::default() }).await?;
    if outcome.results.contains(&OpResult::Delete { existed: true }) {
        return written(&api, outcome.revision).await;
    }

    let accepted = Acceptances::read(&api.store).await.into_list();
    let hint = match listed(accepted.iter().map(|acceptance| acceptance.id.as_str())) {
        Some(ids) => format!("these are accepted: {ids}"),
        None => "no finding is accepted".to_owned(),
    };
    Err(ApiError::not_found(format!("{} is not accepted", quote(&id))).hint(hint))
}

/// The IDs and the reason.
fn parse(body: &[u8]) -> Result<(BTreeSet<String>, String), ApiError> {
    let invalid = |message: String| ApiError::bad_request("bad-acceptance", message);
    let NewAcceptances { ids, reason } =
        json::parse(body).map_err(|error| invalid(format!("invalid acceptance: {error}")))?;

    if !(1..=TXN_OPS_MAX).contains(&ids.len()) {
        return Err(invalid(format!("`ids` has {} items; give 1 to {TXN_OPS_MAX}", ids.len())));
    }
    let reason = reason.unwrap_or_default();
    if reason.chars().count() > REASON_CHARS_MAX || reason.contains(char::is_control) {
        return Err(invalid(format!("the reason must be one line of at most {REASON_CHARS_MAX} characters")));
    }
    Ok((ids.into_iter().collect(), reason))
}

fn unknown_finding(id: &str, findings: &[Finding]) -> ApiError {
    let hint = match listed(findings.iter().filter_map(|finding| finding.id.as_deref())) {
        Some(ids) => format!("the current IDs are: {ids}"),
        None => "no current finding can be accepted".to_owned(),
    };
    ApiError::not_found(format!("no finding that can be accepted has the ID {}; nothing was changed", quote(id)))
        .hint(hint)
}

/// `None` if there are no IDs.
fn listed<'a>(ids: impl Iterator<Item = &'a str>) -> Option<String> {
    let ids: BTreeSet<&str> = ids.collect();
    let mut text = Vec::from_iter(ids.iter().copied().take(IDS_NAMED_MAX)).join(", ");
    if ids.len() > IDS_NAMED_MAX {
        text += &format!(", and {} more", ids.len() - IDS_NAMED_MAX);
    }
    (!ids.is_empty()).then_some(text)
}

/// Waits for the nodes, so that the next `roo doctor` on any of them sees the change.
async fn written(api: &MonitorApi, revision: Revision) -> Response {
    api.store.wait_applied_everywhere(revision, APPLY_TIMEOUT).await;
    Ok((revision_header(revision), Json(Written::new(revision, Vec::new()))))
}
