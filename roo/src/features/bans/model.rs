//! Bans.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::input::json::JsonDuration;
use crate::model::{Time, Written, external};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewBan {
    /// An address, or a network in CIDR notation.
    pub(crate) network: String,
    /// Without it, the ban holds until it is removed.
    #[serde(rename = "for")]
    #[schemars(with = "Option<external::Duration>")]
    pub(crate) duration: Option<JsonDuration>,
    pub(crate) reason: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Ban {
    /// An address, or a network in CIDR notation.
    pub(crate) network: String,
    #[schemars(extend("enum" = ["manual", "automatic", "crowdsec"]))]
    pub(crate) cause: String,
    /// Set if the ban is from this route only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) route: Option<String>,
    /// The token of a manual ban, or the rule of an automatic one.
    pub(crate) by: String,
    /// For CrowdSec, the scenario.
    pub(crate) reason: String,
    pub(crate) since: Option<Time>,
    pub(crate) until: Option<Time>,
}

impl fmt::Display for Ban {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ban of {}", self.cause, self.network)?;
        if let Some(route) = &self.route {
            write!(f, " from {route}")?;
        } else if !self.by.is_empty() {
            write!(f, " by {}", self.by)?;
        }
        match &self.until {
            Some(until) => write!(f, " until {until}")?,
            None => write!(f, " until it is removed")?,
        }
        if self.reason.is_empty() { Ok(()) } else { write!(f, " ({})", self.reason) }
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BanList {
    /// Manual, then automatic ones, then those of CrowdSec; each with the newest first.
    pub(crate) bans: Vec<Ban>,
    /// How many match, also beyond the limit.
    pub(crate) total: usize,
    /// The caller's address, if a ban of the queried `network` would affect it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own_address: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BanAdded {
    #[serde(flatten)]
    pub(crate) written: Written,
    pub(crate) ban: Ban,
}
