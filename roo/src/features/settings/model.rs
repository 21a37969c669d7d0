//! Settings, and the changes of the stored ones.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::config::stored::Kind;
use crate::model::{Id, Time, Written};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Settings {
    /// All settings in the order of `roo run --help`, and then the variables of the DNS providers.
    pub(crate) settings: Vec<Setting>,
    pub(crate) nodes: Vec<SettingsNode>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) heading: String,
    pub(crate) help: String,
    /// What stands for the value in the help, such as `URL`.
    pub(crate) placeholder: String,
    pub(crate) kind: Kind,
    /// A value, or a description.
    pub(crate) default: Option<String>,
    /// Its values are shown as `<redacted>`.
    pub(crate) secret: bool,
    pub(crate) storable: bool,
    /// The values of `acme-dns` that read this variable. Empty for a setting.
    pub(crate) providers: Vec<String>,
    /// The stored value, without the credentials in its URLs. A change replaces it when it has been applied.
    pub(crate) stored: Option<String>,
    /// The nodes whose own flag, variable or file wins over the stored value.
    pub(crate) own: Vec<OwnSetting>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct OwnSetting {
    pub(crate) node: Id,
    /// `null` if `source` is another setting that decides this one too.
    pub(crate) value: Option<String>,
    /// The flag, the variable or the file.
    pub(crate) source: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SettingsNode {
    pub(crate) id: Id,
    /// Its address, if it is not reachable.
    pub(crate) name: String,
    pub(crate) reachable: bool,
    /// Whether it runs with the stored settings.
    pub(crate) current: bool,
    /// The stored settings that it cannot use, each with the reason.
    pub(crate) ignored: BTreeMap<String, String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NewSettings {
    /// The values to store, written as for the flags.
    pub(crate) set: BTreeMap<String, String>,
    /// The names to remove.
    pub(crate) unset: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SettingsChanged {
    #[serde(flatten)]
    pub(crate) written: Written,
    /// `null` if the cluster has these settings already.
    pub(crate) change: Option<SettingsChange>,
}

// It is also stored, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SettingsChange {
    /// Counts from 1.
    pub(crate) id: u64,
    pub(crate) time: Time,
    /// The name of a token or a user.
    pub(crate) by: String,
    /// Secrets are redacted, and long values are shortened.
    pub(crate) set: BTreeMap<String, String>,
    pub(crate) unset: Vec<String>,
    pub(crate) state: ChangeState,
    /// Why it is rolled back.
    pub(crate) error: Option<String>,
    /// A rollback starts again with all of them waiting.
    pub(crate) nodes: Vec<NodeProgress>,
}

/// `applying` ends as `applied`, or turns into `rolling-back`, which ends as `failed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SettingsChangeState")]
pub(crate) enum ChangeState {
    Applying,
    Applied,
    RollingBack,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SettingsProgress")]
pub(crate) struct NodeProgress {
    pub(crate) id: Id,
    pub(crate) name: String,
    pub(crate) state: NodeState,
}

/// A node that is `away` takes the settings when it returns. Only a node of 0.13.0 is ever `handing-over`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SettingsNodeState")]
pub(crate) enum NodeState {
    Waiting,
    HandingOver,
    Done,
    Away,
}
