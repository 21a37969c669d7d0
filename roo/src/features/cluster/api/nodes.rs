//! `/roo/v1/nodes`: the members of the cluster. Any node passes on what only the leader can do.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::body::Body;
use axum::extract::{Path, Query, State};
use roo_kv::{FeatureLevels, MemberChange, NodeId, Status};
use serde::Deserialize;

use super::Shared;
use crate::api::query::flag;
use crate::api::{ApiError, InQuery, Json};
use crate::features::cluster::backups::Backups;
use crate::features::cluster::model::{Node, NodeDetails, NodeRemoval};
use crate::input;
use crate::model::{DONE, Done, Id};

/// Of a request that names a node or confirms a rescue.
pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;

/// The query parameters of a node's removal.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RemoveQuery {
    /// Remove it although it is up.
    #[serde(default, deserialize_with = "flag")]
    force: bool,
}

/// `GET /roo/v1/nodes`.
pub(crate) async fn list(State(api): Shared) -> Json<Vec<NodeDetails>> {
    let (mut identities, mut backups) = tokio::join!(api.monitor.identities(), Backups::of_all_nodes(&api.store));
    let status = api.store.status();
    let details = status.members.iter().zip(rows(&status, &api.store.feature_levels())).map(|(member, row)| {
        let (name, version) = identities.remove(&member.id).map(|known| (known.name, known.version)).unzip();
        NodeDetails { member: row, name: name.flatten(), version, backup: backups.remove(&member.id) }
    });
    Json(details.collect())
}

/// `DELETE /roo/v1/nodes/{id}`.
pub(crate) async fn remove(
    state: Shared,
    Path(id): Path<String>,
    removal: InQuery<RemoveQuery>,
) -> Result<Json<Done>, ApiError> {
    let Query(RemoveQuery { force }) = removal?;
    change(state, MemberChange::Remove { node: node(&id)?, force }).await
}

/// `POST /roo/v1/nodes/{id}/promote`.
pub(crate) async fn promote(state: Shared, Path(id): Path<String>) -> Result<Json<Done>, ApiError> {
    change(state, MemberChange::Promote { node: node(&id)? }).await
}

/// `POST /roo/v1/nodes/{id}/demote`.
pub(crate) async fn demote(state: Shared, Path(id): Path<String>) -> Result<Json<Done>, ApiError> {
    change(state, MemberChange::Demote { node: node(&id)? }).await
}

/// `POST /roo/v1/nodes/{id}/transfer`: the node leads from now on.
pub(crate) async fn transfer(state: Shared, Path(id): Path<String>) -> Result<Json<Done>, ApiError> {
    change(state, MemberChange::Transfer { to: Some(node(&id)?) }).await
}

/// `POST /roo/v1/nodes/transfer`: any other node leads from now on.
pub(crate) async fn transfer_to_any(state: Shared) -> Result<Json<Done>, ApiError> {
    change(state, MemberChange::Transfer { to: None }).await
}

/// `POST /roo/v1/remove`, the original's path: the body is an id, or `{"node": id, "force": false}`.
pub(crate) async fn remove_named(state: Shared, body: Body) -> Result<Json<Done>, ApiError> {
    let body = state.transit.receive(body, "the body", BODY_BYTES_MAX).await?;
    let unreadable = |cause: String| {
        ApiError::bad_request("bad-body", format!("cannot read the body: {cause}"))
            .hint("send a node id, or {\"node\": \"<id>\", \"force\": false}")
    };
    let text = input::text::decode(&body).map_err(|error| unreadable(error.to_string()))?;
    let named = match text.trim() {
        text if text.starts_with('{') => {
            input::json::parse(text.as_bytes()).map_err(|error| unreadable(error.to_string()))?
        }
        id => NodeRemoval { node: Id::of(id.trim_matches('"')), force: false },
    };
    change(state, MemberChange::Remove { node: node(&named.node.0)?, force: named.force }).await
}

async fn change(State(api): Shared, change: MemberChange) -> Result<Json<Done>, ApiError> {
    match api.store.change_membership(change).await {
        Ok(()) => Ok(Json(DONE)),
        Err(error @ roo_kv::Error::Membership(roo_kv::ChangeError::StillUp { node })) => Err(ApiError::from(error)
            .hint(format!(
                "if you have just stopped it, try again once `roo node ls` no longer shows it as reachable; to remove \
                 a running node, use `roo node remove --force {node}` or `?force=true`"
            ))),
        Err(error) => Err(error.into()),
    }
}

fn node(id: &str) -> Result<NodeId, ApiError> {
    id.parse().map_err(|error: roo_kv::ParseIdError| {
        ApiError::bad_request("bad-id", format!("{} is not a node id: {error}", input::quote(id)))
            .hint("`roo node ls` shows them")
    })
}

/// Since 1970.
pub(crate) fn milliseconds(at: SystemTime) -> Option<u64> {
    u64::try_from(at.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}

/// One object per member.
pub(crate) fn rows(status: &Status, levels: &FeatureLevels) -> Vec<Node> {
    status
        .members
        .iter()
        .map(|member| {
            let role = match (member.leader, member.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            };
            let level = levels.members.iter().find(|known| known.id == member.id).and_then(|known| known.level);
            Node {
                id: Id::of(member.id),
                address: member.address.clone(),
                role: role.to_owned(),
                state: if member.reachable { "reachable" } else { "unreachable" }.to_owned(),
                held: member.held,
                // A follower learns the length of the leader's log some seconds late.
                behind: if member.leader { Some(0) } else { member.behind },
                last_heard: member.last_heard.and_then(milliseconds),
                feature_level: level,
                this: member.id == status.node_id,
            }
        })
        .collect()
}
