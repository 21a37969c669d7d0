//! The stored settings: one encrypted document with the values, the change that is being applied, and the latest changes.
//!
//! A change reaches [`SettingsRecord::values`] only after all reachable nodes have switched to it. Until then it can be rolled back.

use std::collections::BTreeMap;

use roo_kv::{Op, ReadLevel, Revision, SealError, Store, Txn};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::model::{ChangeState, NodeProgress, NodeState, SettingsChange};
use crate::config::LabelSettings;
use crate::config::stored::Values;
use crate::model::Id;
use crate::store::vault::{ReadError, Vault};
use crate::store::{as_seen, keys};

const CHANGES_MAX: usize = 50;

/// The new value of each name. `None` removes it.
pub(super) type Edits = BTreeMap<String, Option<String>>;

/// The value of [`keys::SETTINGS`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SettingsRecord {
    pub(crate) values: Values,
    /// Those of the newest change, while it is being applied.
    edits: Edits,
    /// Newest first. Only the first can be in progress.
    pub(crate) changes: Vec<SettingsChange>,
    /// `None` if the store has no record.
    #[serde(skip)]
    pub(crate) revision: Option<Revision>,
}

impl SettingsRecord {
    pub(crate) async fn load(store: &Store, vault: &Vault, level: ReadLevel) -> Result<Self, ReadError> {
        // In data of format 9, this key has the settings about labels. It may lose them to the record, so it is read first.
        let label_settings = store.get(&keys::label_settings(), ReadLevel::Stale).await?;

        let key = keys::settings();
        let Some(entry) = store.get(&key, level).await? else {
            let earlier = label_settings.map(|entry| serde_json::from_slice::<LabelSettings>(&entry.value)).transpose();
            let earlier = earlier.map_err(|error| ReadError::unreadable(&keys::label_settings(), error))?;
            let mut record = Self::default();
            earlier.unwrap_or_default().write_to(&mut record.values);
            return Ok(record);
        };

        let plain = vault.open(&key, &entry.value).map_err(|error| ReadError::unreadable(&key, error))?;
        let record: Self = serde_json::from_slice(&plain).map_err(|error| ReadError::unreadable(&key, error))?;
        Ok(Self { revision: Some(entry.mod_revision), ..record })
    }

    /// Writes this record, unless somebody else has written it since it was loaded.
    pub(crate) fn to_txn(&self, vault: &Vault) -> Result<Txn, SealError> {
        let key = keys::settings();
        let value = vault.seal(&key, json!(self).to_string().as_bytes())?;
        let compare = vec![as_seen(&key, self.revision)];
        Ok(Txn { compare, success: vec![Op::Put { key, value, lease: None }], ..Txn::default() })
    }

    /// The values that the nodes should run with now.
    pub(super) fn target(&self) -> Values {
        edited(&self.values, &self.edits)
    }

    /// The names that the change in progress sets or removes. Empty during a rollback.
    pub(super) fn edited_names(&self) -> Vec<String> {
        self.edits.keys().cloned().collect()
    }

    pub(super) fn last_id(&self) -> u64 {
        self.changes.first().map_or(0, |change| change.id)
    }

    pub(super) fn in_progress(&self) -> Option<&SettingsChange> {
        self.changes.first().filter(|change| matches!(change.state, ChangeState::Applying | ChangeState::RollingBack))
    }

    /// The progress of a node. `None` if no change is in progress.
    pub(super) fn state_of(&self, node: &Id) -> Option<NodeState> {
        let listed = self.in_progress()?.nodes.iter().find(|listed| listed.id == *node);
        Some(listed.map_or(NodeState::Waiting, |listed| listed.state))
    }

    pub(super) fn begin(&mut self, change: SettingsChange, edits: Edits) {
        self.edits = edits;
        self.changes.insert(0, change);
        self.changes.truncate(CHANGES_MAX);
    }

    /// Records a change that has failed before any node has used it.
    pub(super) fn refuse(&mut self, change: SettingsChange, error: String) {
        self.begin(SettingsChange { error: Some(error), ..change }, Edits::new());
        self.finish();
    }

    /// Records the progress of a node, which may have joined after the change began.
    pub(super) fn set_progress(&mut self, progress: NodeProgress) {
        let Some(change) = self.changes.first_mut() else { return };
        match change.nodes.iter_mut().find(|listed| listed.id == progress.id) {
            Some(listed) => *listed = progress,
            None => change.nodes.push(progress),
        }
    }

    pub(super) fn roll_back(&mut self, error: String) {
        let Some(change) = self.changes.first_mut() else { return };
        self.edits.clear();
        change.state = ChangeState::RollingBack;
        change.error = Some(error);
        change.nodes.iter_mut().for_each(|node| node.state = NodeState::Waiting);
    }

    /// Ends the change in progress.
    pub(super) fn finish(&mut self) {
        self.values = self.target();
        self.edits.clear();

        let Some(change) = self.changes.first_mut() else { return };
        change.state = if change.error.is_some() { ChangeState::Failed } else { ChangeState::Applied };
        for node in change.nodes.iter_mut().filter(|node| node.state != NodeState::Done) {
            node.state = NodeState::Away;
        }
    }
}

pub(super) fn edited(values: &Values, edits: &Edits) -> Values {
    let mut values = values.clone();
    for (name, value) in edits {
        match value {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    values
}
