//! Tokens, sessions, the cluster secret and applications' permissions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Time, external};
use crate::input::json::JsonDuration;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Login {
    pub(crate) token: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Password {
    /// One line of 1 to 72 bytes.
    pub(crate) password: String,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct PasswordHash {
    /// bcrypt, for an entry `user:hash` of `auth.basic`.
    pub(crate) hash: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Caller {
    /// The token's name, `root`, `open` without a token, or the user of a single sign-on.
    pub(crate) name: String,
    /// Whether the request has a session.
    pub(crate) login: bool,
    /// Whether the session comes from a single sign-on. It then ends at `/.roo/oidc/logout`.
    pub(crate) sso: bool,
    pub(crate) admin: bool,
    /// Whether every call needs a token.
    pub(crate) api_locked: bool,
    /// Key prefixes; the empty one matches every key.
    pub(crate) read: Vec<String>,
    pub(crate) write: Vec<String>,
    /// Hosts whose routes it may also read and write.
    pub(crate) hosts: Vec<String>,
    /// When the session ends at the latest.
    pub(crate) expires: Option<Time>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SessionsRevoked")]
pub(crate) struct Revoked {
    pub(crate) ok: bool,
    pub(crate) revision: u64,
    /// How many nodes have not confirmed the revocation. They apply it when they catch up.
    pub(crate) unconfirmed: usize,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct LockChange {
    pub(crate) ok: bool,
    pub(crate) revision: u64,
    /// How many nodes have not confirmed the change. They apply it when they catch up.
    pub(crate) unconfirmed: usize,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSecret {
    /// The new secret, encrypted with the current one under the name `com.roo.secret`.
    #[schemars(with = "external::Base64")]
    pub(crate) next: String,
    /// Leave unreachable members behind.
    #[serde(default)]
    pub(crate) force: bool,
}

// Also stored in the record of a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RotationPhase {
    Announced,
    Changing,
    Overlap,
    Finishing,
    Done,
}

/// The progress of a rotation. Secrets appear as fingerprints.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RotationStatus {
    /// The secret that this node uses.
    pub(crate) current: String,
    pub(crate) phase: Option<RotationPhase>,
    pub(crate) from: Option<String>,
    pub(crate) to: Option<String>,
    /// The members that have not reached this phase.
    pub(crate) waiting_for: Vec<String>,
}

// Unknown fields are refused, because a misspelled `Delete` would grant the right.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Permission {
    #[serde(alias = "entity")]
    pub(crate) entity: PermissionName,
    #[serde(alias = "context")]
    pub(crate) context: PermissionName,
    #[serde(alias = "action")]
    pub(crate) action: Option<PermissionName>,
    /// The bits to grant if there is no action, in base64.
    #[serde(alias = "right")]
    pub(crate) right: Option<String>,
    #[serde(alias = "delete", default)]
    pub(crate) delete: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct PermissionCheck {
    #[serde(alias = "user")]
    pub(crate) user: PermissionName,
    /// The user's groups.
    #[serde(alias = "entities")]
    pub(crate) entities: Option<Vec<PermissionName>>,
    #[serde(alias = "resource")]
    pub(crate) resource: PermissionName,
    #[serde(alias = "action")]
    pub(crate) action: Option<PermissionName>,
    /// The bits to check if there is no action, in base64.
    #[serde(alias = "right")]
    pub(crate) right: Option<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub(crate) struct PermissionName {
    #[serde(alias = "val")]
    pub(crate) val: String,
    /// Its kind as a Unicode code point, such as 102 (`f`) for a file.
    #[serde(alias = "rune")]
    pub(crate) rune: u32,
}

impl PermissionName {
    /// Go clients send an empty name for none.
    pub(crate) fn is_set(&self) -> bool {
        !self.val.is_empty()
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewToken {
    #[schemars(extend("pattern" = "^[A-Za-z0-9._-]{1,64}$"))]
    pub(crate) name: String,
    /// Hosts whose routes it may read and write, such as `shop.example` or `*.preview.example`.
    #[serde(default)]
    pub(crate) hosts: Vec<String>,
    /// Sites that it may publish, roll back and remove.
    #[serde(default)]
    pub(crate) sites: Vec<String>,
    /// Key prefixes; the empty one matches every key.
    #[serde(default)]
    pub(crate) read: Vec<String>,
    #[serde(default)]
    pub(crate) write: Vec<String>,
    /// Everything except key export.
    #[serde(default)]
    pub(crate) admin: bool,
    /// Export private keys. Only the root token can grant this.
    #[serde(default)]
    pub(crate) export: bool,
    #[schemars(with = "Option<external::Duration>")]
    pub(crate) ttl: Option<JsonDuration>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct TokenCreated {
    pub(crate) name: String,
    pub(crate) token: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Token {
    pub(crate) name: String,
    pub(crate) hosts: Vec<String>,
    pub(crate) sites: Vec<String>,
    /// Key prefixes, with those of `sites`.
    pub(crate) read: Vec<String>,
    pub(crate) write: Vec<String>,
    pub(crate) admin: bool,
    pub(crate) export: bool,
    pub(crate) created: Time,
    pub(crate) expires: Option<Time>,
    #[schemars(extend("enum" = ["valid", "expired"]))]
    pub(crate) state: String,
}
