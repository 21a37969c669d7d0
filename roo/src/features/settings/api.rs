//! `/roo/v1/settings`: the settings of all nodes, and changes of the stored ones.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use roo_kv::ReadLevel;
use roo_route::policy::REDACTED;
use roo_route::{HostName, HostPattern};

use super::model::{
    ChangeState, NewSettings, NodeProgress, NodeState, OwnSetting, Setting, Settings, SettingsChange, SettingsChanged,
    SettingsNode,
};
use super::record::{Edits, SettingsRecord, edited};
use super::report::{self, Reported};
use super::running::Running;
use super::trial;
use crate::api::audit::Steps;
use crate::api::entry::revision_header;
use crate::api::methods::get;
use crate::api::{Api, ApiError, Endpoints, Json, Rights, api_state};
use crate::config::stored::{CATALOG, Definition};
use crate::features::routes::RouteCache;
use crate::input::json;
use crate::model::{Id, Written};
use crate::opaque::Opaque;
use crate::store::{clock, keys};
use crate::task::spawn_blocking;

const BODY_BYTES_MAX: usize = 128 << 10;
/// Of a value in the list of changes.
const LISTED_BYTES_MAX: usize = 200;

api_state!(SettingsApi { running: Arc<Running>, routes: RouteCache });

pub(crate) fn state(api: &Opaque<Api>, running: &Arc<Running>, routes: &RouteCache) -> Opaque<SettingsApi> {
    Opaque::new(SettingsApi { api: api.clone(), running: running.clone(), routes: routes.clone() })
}

pub(crate) fn endpoints() -> Endpoints<SettingsApi> {
    Endpoints::new().admin("/roo/v1/settings", get(list).post(change)).admin("/roo/v1/settings/changes", get(changes))
}

/// `GET /roo/v1/settings`.
async fn list(State(api): Shared) -> Result<Json<Settings>, ApiError> {
    let record = read(&api).await?;
    let nodes = report::of_all_nodes(&api.store).await;
    let settings = CATALOG.iter().map(|definition| setting(definition, &record, &nodes)).collect();

    let nodes = nodes.into_iter().map(|Reported { id, name, report }| SettingsNode {
        id: Id::of(id),
        name,
        reachable: report.is_some(),
        current: report.as_ref().is_some_and(|report| report.is_current),
        ignored: report.map(|report| report.ignored).unwrap_or_default(),
    });
    Ok(Json(Settings { settings, nodes: nodes.collect() }))
}

/// `GET /roo/v1/settings/changes`.
async fn changes(State(api): Shared) -> Result<Json<Vec<SettingsChange>>, ApiError> {
    Ok(Json(read(&api).await?.changes))
}

/// Without a quorum, it reads this node's copy.
async fn read(api: &SettingsApi) -> Result<SettingsRecord, ApiError> {
    let level = if api.store.is_current() { ReadLevel::Linearizable } else { ReadLevel::Stale };
    Ok(SettingsRecord::load(&api.store, &api.vault, level).await?)
}

fn setting(definition: &Definition, record: &SettingsRecord, nodes: &[Reported]) -> Setting {
    let stored = record.values.get(definition.name).map(|value| shown(definition.name, value));
    let own = nodes.iter().filter_map(|node| {
        let own = node.report.as_ref()?.own.get(definition.name)?;
        let is_relevant = own.value.is_some() || stored.is_some();
        is_relevant.then(|| OwnSetting { node: Id::of(node.id), value: own.value.clone(), source: own.source.clone() })
    });

    Setting {
        name: definition.name.to_owned(),
        heading: definition.heading.to_owned(),
        help: definition.help.to_owned(),
        placeholder: definition.placeholder.to_owned(),
        kind: definition.kind,
        default: definition.default.map(str::to_owned),
        secret: definition.is_secret,
        storable: definition.is_storable(),
        providers: definition.providers.iter().map(ToString::to_string).collect(),
        own: own.collect(),
        stored,
    }
}

fn shown(name: &str, value: &str) -> String {
    if Definition::find(name).is_none_or(|it| it.is_secret) {
        return REDACTED.to_owned();
    }
    report::without_url_credentials(value)
}

/// `POST /roo/v1/settings`. It begins the change, and the nodes do the rest.
async fn change(
    State(api): Shared,
    rights: Rights,
    steps: Option<Extension<Steps>>,
    body: Body,
) -> Result<(HeaderMap, Json<SettingsChanged>), ApiError> {
    let body = api.transit.receive(body, "settings as JSON", BODY_BYTES_MAX).await?;
    let request = json::parse(&body).map_err(|error| bad_setting(format!("invalid settings: {error}")))?;
    let nodes = report::of_all_nodes(&api.store).await;

    // A node's progress, or its settings about labels, can change the record between the read and the write.
    loop {
        let mut record = SettingsRecord::load(&api.store, &api.vault, ReadLevel::Linearizable).await?;
        let mut edits = edits(&request, &record).map_err(bad_setting)?;
        if let Some(steps) = &steps {
            steps.describe(edits.iter().map(audited).collect());
        }
        api.check_put(keys::SETTINGS)?;
        refuse_if_busy(&record)?;

        let mut warnings = overrides(&edits, &nodes);
        edits.retain(|name, value| record.values.get(name) != value.as_ref());
        if edits.is_empty() {
            let written = Written::new(api.store.revision(), warnings);
            return Ok((HeaderMap::new(), Json(SettingsChanged { written, change: None })));
        }
        warnings.extend(check(&api, &record, &edits).await?);
        check_dashboard_host(&api.routes, &edits).map_err(bad_setting)?;

        let mut change = new_change(record.last_id() + 1, &rights, &edits, &nodes);
        let values = edited(&record.values, &edits);
        match trial::on_all_nodes(&api.store, &nodes, values, edits.keys().cloned().collect()).await {
            None => record.begin(change, edits),
            Some(error) => {
                // The nodes that have responded keep the former settings, which ends a failed change for them.
                let responding = change.nodes.iter_mut().zip(&nodes).filter(|(_, node)| node.report.is_some());
                responding.for_each(|(progress, _)| progress.state = NodeState::Done);
                record.refuse(change, error);
            }
        }

        let outcome = api.write(record.to_txn(&api.vault)?).await?;
        if outcome.succeeded {
            let written = Written::new(outcome.revision, warnings);
            let change = record.changes.into_iter().next();
            return Ok((revision_header(outcome.revision), Json(SettingsChanged { written, change })));
        }
    }
}

fn edits(request: &NewSettings, record: &SettingsRecord) -> Result<Edits, String> {
    let mut listed = Vec::new();
    for (name, value) in &request.set {
        let definition = Definition::storable(name)?;
        definition.check(value.trim())?;
        listed.push((definition.name, Some(value.trim().to_owned())));
    }
    for name in &request.unset {
        // Another release may have stored a name that this one does not know.
        let name = if record.values.contains_key(name) { name } else { Definition::storable(name)?.name };
        listed.push((name, None));
    }

    let mut edits = Edits::new();
    for (name, value) in listed {
        if edits.insert(name.to_owned(), value).is_some() {
            return Err(format!("{name} is given twice; give it once"));
        }
    }
    Ok(edits)
}

fn audited((name, value): (&String, &Option<String>)) -> String {
    format!("{} {name}", if value.is_some() { "set" } else { "unset" })
}

fn refuse_if_busy(record: &SettingsRecord) -> Result<(), ApiError> {
    let Some(SettingsChange { id, by, .. }) = record.in_progress() else { return Ok(()) };
    let message = format!("the nodes are still applying change {id} of the settings, by {by}");
    Err(ApiError::new(StatusCode::CONFLICT, "settings-busy", message).hint("try again when it has ended"))
}

/// Returns warnings.
async fn check(api: &SettingsApi, record: &SettingsRecord, edits: &Edits) -> Result<Vec<String>, ApiError> {
    let running = api.running.clone();
    let values = edited(&record.values, edits);
    let names: Vec<String> = edits.keys().cloned().collect();
    let checked = spawn_blocking(move || running.check_values(&values, &names)).await;
    checked.unwrap_or_else(|error| Err(error.to_string())).map_err(bad_setting)
}

/// The dashboard would close the routes of its host on all nodes.
fn check_dashboard_host(routes: &RouteCache, edits: &Edits) -> Result<(), String> {
    let host = edits.get("dashboard-host").and_then(|value| value.as_ref()?.parse::<HostName>().ok());
    let Some(host) = host.map(HostPattern::Exact) else { return Ok(()) };
    // The node's own flag has closed them already.
    if routes.state().is_dashboard_host(&host) {
        return Ok(());
    }

    let all = routes.follow().borrow().clone();
    let mut origins = all.iter().flat_map(|all| all.iter()).filter_map(|(_, stored)| stored.served.as_ref());
    if origins.any(|origin| origin.host == host) {
        return Err(format!(
            "dashboard-host: {host} has a route, which the dashboard would close; choose another name, or run `roo route rm {host} --all` first"
        ));
    }
    Ok(())
}

/// A warning for each edit that some nodes will not follow.
fn overrides(edits: &Edits, nodes: &[Reported]) -> Vec<String> {
    let warnings = edits.keys().filter_map(|name| {
        let own = nodes.iter().filter_map(|node| Some((node, node.report.as_ref()?.own.get(name)?)));
        let places: Vec<String> = own.map(|(node, own)| format!("{} on {}", own.source, node.name)).collect();
        (!places.is_empty()).then(|| format!("{name} is overridden until you remove {}", places.join(", ")))
    });
    warnings.collect()
}

fn new_change(id: u64, rights: &Rights, edits: &Edits, nodes: &[Reported]) -> SettingsChange {
    let set = edits.iter().filter_map(|(name, value)| Some((name.clone(), shortened(shown(name, value.as_ref()?)))));
    let unset = edits.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| name.clone());
    let nodes =
        nodes.iter().map(|it| NodeProgress { id: Id::of(it.id), name: it.name.clone(), state: NodeState::Waiting });

    SettingsChange {
        id,
        time: clock::now().into(),
        by: rights.who.to_string(),
        set: set.collect(),
        unset: unset.collect(),
        state: ChangeState::Applying,
        error: None,
        nodes: nodes.collect(),
    }
}

fn shortened(value: String) -> String {
    if value.len() <= LISTED_BYTES_MAX {
        return value;
    }
    format!("{}…", &value[..value.floor_char_boundary(LISTED_BYTES_MAX)])
}

fn bad_setting(message: String) -> ApiError {
    ApiError::bad_request("bad-setting", message)
}
