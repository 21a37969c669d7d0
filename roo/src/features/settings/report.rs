//! What each node tells the others about its settings. Secrets never leave the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roo_kv::{NodeId, ReadLevel, Store};
use roo_route::policy::REDACTED;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::record::SettingsRecord;
use super::running::Running;
use crate::config::stored::Definition;
use crate::context::Context;
use crate::input::without_url_users;

const TOPIC: &str = "settings/1";
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub(super) name: String,
    pub(super) is_current: bool,
    pub(super) own: BTreeMap<String, Own>,
    /// Each stored setting that the node cannot use, with the reason.
    pub(super) ignored: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Own {
    pub(super) value: Option<String>,
    pub(super) source: String,
}

/// A member of the cluster, and its report if it has answered.
pub(super) struct Reported {
    pub(super) id: NodeId,
    /// Its address, if it has not answered.
    pub(super) name: String,
    pub(super) report: Option<Report>,
}

pub(super) fn serve(context: &Context<'_>, running: Arc<Running>) {
    let store = context.store.clone();
    let vault = context.vault.clone();
    context.store.serve_calls(TOPIC, move |_, _| {
        let (store, vault, running) = (store.clone(), vault.clone(), running.clone());
        async move {
            let record =
                SettingsRecord::load(&store, &vault, ReadLevel::Stale).await.map_err(|error| error.to_string())?;
            Ok(Bytes::from(json!(report(&running, &record)).to_string()))
        }
    });
}

pub(super) async fn of_all_nodes(store: &Store) -> Vec<Reported> {
    let members = store.status().members;
    let responses = store.call_all(TOPIC, Bytes::new(), TIMEOUT).await;

    let reported = responses.into_iter().map(|(id, response)| {
        let report: Option<Report> = response.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let address = members.iter().find(|member| member.id == id).map(|member| member.address.clone());
        let name = report.as_ref().map(|report| report.name.clone()).or(address).unwrap_or_else(|| id.to_string());
        Reported { id, name, report }
    });
    let mut reported: Vec<Reported> = reported.collect();

    // Several nodes on one machine have the same name.
    let names: Vec<String> = reported.iter().map(|node| node.name.clone()).collect();
    for node in reported.iter_mut().filter(|node| names.iter().filter(|name| **name == node.name).count() > 1) {
        node.name = format!("{} ({})", node.name, node.id);
    }
    reported.sort_by(|one, other| one.name.cmp(&other.name));
    reported
}

fn report(running: &Running, record: &SettingsRecord) -> Report {
    let own = running.own.values().iter().map(|(name, own)| {
        let value = own.text.as_deref().map(|text| without_secrets(name, text));
        ((*name).to_owned(), Own { value, source: own.source.clone() })
    });
    let applied = running.applied();
    let ignored = applied.ignored.iter().flat_map(|it| it.names.iter().map(|name| (name.clone(), it.reason.clone())));

    Report {
        name: running.node_name.clone(),
        is_current: applied.values == record.target(),
        own: own.collect(),
        ignored: ignored.collect(),
    }
}

/// A node's own value may be a secret although its setting is none: a variable may come from a Docker secret, and a URL or the
/// arguments of a command may have a key.
fn without_secrets(name: &str, text: &str) -> String {
    if Definition::find(name).is_none_or(|it| it.is_secret || !it.providers.is_empty()) {
        return REDACTED.to_owned();
    }
    if let Some((program, _)) = text.split_once(char::is_whitespace).filter(|_| name == "callback") {
        return format!("{program} {REDACTED}");
    }

    without_url_credentials(text)
}

/// Redacts the user, the password and the query of each URL in a list.
pub(super) fn without_url_credentials(text: &str) -> String {
    let items = text.split(',').map(|item| match item.split_once('?') {
        Some((location, _)) if location.contains("://") => format!("{location}?{REDACTED}"),
        _ => item.to_owned(),
    });
    without_url_users(&items.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<(), Report>(TOPIC);
    }
}
