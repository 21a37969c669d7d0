//! The protocol between an agent and a node: one JSON message per frame of the WebSocket at `/roo/v1/agent`.
//!
//! The node sends `hello`, all records as `changes`, `synced`, and from then on what happens. The agent sends each of its
//! records once per connection, and then only pings: the node keeps the records alive for as long as it hears from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use roo_discovery::registry::{Cause, Event, Leadership, Scopes};
use roo_discovery::{Record, RecordId};
use roo_proxy::{ScaledService, ServiceUsage};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ToNode {
    /// `ttl` is in seconds.
    Put {
        record: Record,
        ttl: u64,
    },
    Remove(RecordId, Cause),
    /// The agent is stopping, and removes all its records next.
    Stopping,
    /// Answered with `published`.
    Publish(Event),
    /// Answered with `pong`.
    Ping,
    /// From an agent that dispatches: the scaled services in use, with the increases of their totals. Answered with `scaled`
    /// if that list has changed.
    Usage(BTreeMap<String, ServiceUsage>),
    /// From an agent that takes part in the [election](super::election). Answered with `elected`, which repeats `sent`,
    /// unless the store fails.
    Campaign {
        member: u64,
        /// Milliseconds on the agent's clock.
        sent: u64,
    },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ToAgent {
    Hello(Scopes),
    Changes(Vec<Update>),
    /// All records have been sent: any others are gone.
    Synced(Leadership),
    Event(Arc<Event>),
    /// The answer to the oldest unanswered `publish`.
    Published {
        error: Option<String>,
    },
    Pong(Leadership),
    /// All services that are scaled on demand. It is also sent before `synced`.
    Scaled(Vec<ScaledService>),
    /// The services of [another agent that is stopping](super::stopping_agents).
    Awaited(Vec<String>),
    /// The leader among the agents, if one is known.
    Elected {
        leader: Option<u64>,
        sent: u64,
    },
    /// A message was refused. The connection stays open.
    Error(String),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Update {
    Put(Record),
    Remove(RecordId, Cause),
}

pub(crate) fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("strings and numbers always serialize")
}
