//! The bodies of Lobby's, Hound Dog's and the gossip registry's APIs, besides those that `roo_discovery` defines.

use std::collections::{BTreeMap, BTreeSet};

use roo_discovery::ServiceName;
use roo_discovery::gossip::Round;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::Success;

/// A target group for Prometheus, with Lobby's capitalized field names.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct LobbyTargetGroup {
    pub(crate) targets: Vec<String>,
    pub(crate) labels: BTreeMap<String, String>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct ServiceNames {
    #[schemars(with = "Vec<String>")]
    pub(crate) services: BTreeSet<ServiceName>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Endpoint {
    pub(crate) ip: String,
    pub(crate) port: u16,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum Endpoints {
    Named { services: Vec<Endpoint> },
    Bare(Vec<Endpoint>),
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Leader {
    pub(crate) leader: u64,
    pub(crate) member_id: u64,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct ApiVersion {
    pub(crate) version: &'static str,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Application {
    #[schemars(extend("const" = "roo"))]
    pub(crate) app: &'static str,
    pub(crate) version: &'static str,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct NewEvent {
    pub(crate) event_type: String,
    /// A string, by default empty; any other value is sent as its JSON text.
    #[serde(default = "empty_text")]
    pub(crate) event_body: Value,
    /// Send it to all; the default without `services`.
    #[serde(default)]
    #[schemars(extend("type" = ["boolean", "integer", "string", "null"]))]
    pub(crate) broadcast: Value,
    pub(crate) services: Option<Vec<String>>,
}

fn empty_text() -> Value {
    Value::String(String::new())
}

/// What a subscriber receives.
#[derive(Serialize)]
#[serde(tag = "namespace", content = "body", rename_all = "lowercase")]
pub(crate) enum SubscriberMessage<'a> {
    /// Clients read the kind of change from any of three fields.
    Service {
        key_event: &'a str,
        event_type: &'a str,
        r#type: &'a str,
        service: &'a ServiceName,
        services: Vec<Endpoint>,
    },
    Event {
        event_type: &'a str,
        event_body: &'a str,
    },
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct RegisteredAddress {
    /// The first of `app_names`.
    pub(crate) app_name: String,
    pub(crate) app_names: Vec<String>,
    /// Unix seconds.
    pub(crate) last_update: i64,
}

/// A `last_update` is ignored, because the client's clock may be wrong.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("examples" = [{ "address": "10.0.0.7:8080", "app_name": "shop" }]))]
pub(crate) struct NewAddress {
    pub(crate) address: String,
    #[schemars(with = "String")]
    pub(crate) app_name: ServiceName,
}

/// Only `ok` if gossip is off.
#[derive(Serialize, JsonSchema)]
pub(crate) struct GossipRound {
    pub(crate) ok: Success,
    #[serde(flatten)]
    pub(crate) round: Option<Round>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct GossipError {
    pub(crate) error: String,
}
