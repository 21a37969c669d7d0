//! The settings that the cluster stores, and how a change of them reaches the nodes.
//!
//! A change takes effect in the running processes, in three steps:
//!
//! 1. The node that is called has every node build what the new values need ([`trial`]). If one cannot, the change ends there.
//! 2. It writes the change into the [`record`].
//! 3. Each node [switches](switch) to the new values, and notes that in the record ([`rollout`]). The last one ends the change.
//!
//! [`running`] combines the stored values with the node's own, and [`progress`] decides what a node writes into the record.

pub(crate) mod api;
pub(crate) mod cli;
pub(crate) mod model;
mod progress;
pub(crate) mod record;
mod report;
mod rollout;
pub(crate) mod running;
pub(crate) mod switch;
mod trial;

use std::sync::Arc;

use self::switch::Switch;
use super::Feature;
use crate::api::openapi::bodies;
use crate::context::Context;

/// Keeps the node at the stored settings. The proxy waits until the node has the current ones.
pub(crate) fn start(context: &mut Context<'_>, switch: &Arc<Switch>) {
    report::serve(context, switch.running.clone());
    trial::serve(context, switch.clone());
    rollout::start(context, switch.clone());
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [model::NewSettings],
        responses: [model::Settings, model::SettingsChanged, model::SettingsChange],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
