//! The settings that come from the original Roo, and the defaults that its stack file relies on.

use std::num::NonZeroU32;
use std::time::Duration;

use roo_route::policy::{Cors, NamedPolicy};
use serde_json::json;

use super::{Reader, bounds, items};
use crate::input::{boolean, quote};

/// How long a browser may cache a preflight: 20 days, as in the original.
const PREFLIGHT_MAX_AGE: &str = "480h";

/// The default of `--dead-after` in the original's stack file. It has no volume, so each task of a rolling update is a
/// new node, which must take over the vote of the old one within the update's delay of 10 s.
pub(super) const DEAD_AFTER: Duration = Duration::from_secs(5);

/// The settings of the original Roo that have no equivalent elsewhere.
#[derive(Clone, Debug)]
pub(crate) struct LegacyConfig {
    /// From `--allow-origin`.
    pub(crate) cors: Option<Cors>,
    /// Whether `cors` is for the API alone.
    pub(crate) ignore_proxy_options: bool,
    pub(crate) daily_limit: Option<NonZeroU32>,
    /// Whether a permission also covers the paths below its context.
    pub(crate) authorize_subpaths: bool,
}

pub(super) fn read(reader: &mut Reader<'_>) -> LegacyConfig {
    let daily_limit = reader.value("proxy-daily-limit", |text| bounds::count(text, 0..=u32::MAX as usize));
    LegacyConfig {
        cors: reader.read("allow-origin", cors).flatten(),
        ignore_proxy_options: reader.value("ignore-proxy-options", boolean),
        daily_limit: daily_limit.try_into().ok().and_then(NonZeroU32::new),
        authorize_subpaths: reader.value("authorize-subpaths", boolean),
    }
}

/// Whether this is a task of the original's stack file: that sets `SWARM_NODE` and `ROO_DNS`, but not `ROO_SWARM`, which
/// the original's image has built in.
pub(super) fn is_original_stack(reader: &mut Reader<'_>, warnings: &mut Vec<String>) -> bool {
    let is_swarm_unset = reader.read("swarm", boolean).is_none();
    let is_set = |name| reader.sources.surroundings.env(name).is_some_and(|text| !text.trim().is_empty());
    let is_original_stack = is_swarm_unset && is_set("SWARM_NODE") && is_set("ROO_DNS");
    if is_original_stack {
        warnings.push(
            "--swarm is on because SWARM_NODE and ROO_DNS are set, as in the stack file of legacy Roo. That file has no \
             volume, so the store can be lost in a restart: mount a named volume at /data, and set ROO_SWARM=true"
                .to_owned(),
        );
    }
    is_original_stack
}

/// Credentials are allowed for listed origins only: browsers refuse them with `*`.
fn cors(text: &str) -> Result<Option<Cors>, String> {
    let origins: Vec<&str> = items(text).collect();
    let cors = json!({ "origins": origins, "credentials": !origins.contains(&"*"), "max_age": PREFLIGHT_MAX_AGE });
    let policy = NamedPolicy::parse(json!({ "cors": cors }).to_string().as_bytes())
        .map_err(|_| format!("invalid value {}: write origins such as https://app.example, or *", quote(text)))?;
    Ok(policy.settings().cors.as_deref().cloned())
}
