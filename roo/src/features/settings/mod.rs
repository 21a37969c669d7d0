//! The settings that the cluster stores, and how a change of them reaches the nodes.
//!
//! A process reads the stored settings once, at its start. To apply a change, each node hands over to a new process.
//!
//! - [`record`] is what the store holds: the values, and the change that is being applied.
//! - [`running`] is what this process has made of them.
//! - [`gate`] keeps a node that has started with outdated values from serving.
//! - [`rollout`] hands over when it is this node's turn, and ends a change.

pub(crate) mod api;
pub(crate) mod cli;
mod gate;
pub(crate) mod model;
pub(crate) mod record;
mod report;
mod rollout;
pub(crate) mod running;

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use self::running::Running;
use super::Feature;
use crate::api::openapi::bodies;
use crate::config::stored::Values;
use crate::context::Context;

/// Asks the node to go on as a new process with other stored settings.
pub(crate) enum Request {
    /// The proxy has not opened yet, so the process can execute itself again.
    Restart(Values),
    Handover(Handover),
}

pub(crate) struct Handover {
    pub(crate) values: Values,
    /// Gets the reason if this process keeps running.
    pub(crate) refusal: oneshot::Sender<String>,
}

/// The stored settings in a starting node.
pub(crate) struct StoredSettings {
    pub(crate) running: Arc<Running>,
    requests: mpsc::Sender<Request>,
    /// To be cancelled when the proxy opens.
    pub(crate) is_open: CancellationToken,
}

impl StoredSettings {
    /// `is_successor`: this process takes over from one that has chosen its settings.
    pub(crate) fn start(
        context: &mut Context<'_>,
        running: &Arc<Running>,
        is_successor: bool,
    ) -> (Self, mpsc::Receiver<Request>) {
        let (requests, receiver) = mpsc::channel(1);
        let settings = Self { running: running.clone(), requests, is_open: CancellationToken::new() };
        gate::start(context, &settings, is_successor);
        report::serve(context, running.clone());
        (settings, receiver)
    }

    /// Begins to apply changes. Call it when the start can no longer fail, since it tells the other nodes that it has succeeded.
    pub(crate) fn follow(self, context: &mut Context<'_>) {
        let rollout = rollout::Rollout::new(context, self.running, self.requests);
        context.spawn(rollout.run(context.loading.clone()));
    }
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [model::NewSettings],
        responses: [model::Settings, model::SettingsChanged, model::Change],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
