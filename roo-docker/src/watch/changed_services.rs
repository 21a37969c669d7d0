//! Collects the services that events name, so that only those are read again.

use std::collections::BTreeSet;
use std::pin::pin;

use futures_util::StreamExt;
use tokio::sync::watch;

use crate::engine::{Engine, EngineError, ListedServices, SERVICES_NAMED_MAX};

/// The IDs of the services that have changed since they were read. `None` stands for all services.
pub(super) struct ChangedServices(watch::Sender<Option<BTreeSet<String>>>);

impl Default for ChangedServices {
    fn default() -> Self {
        Self(watch::Sender::new(Some(BTreeSet::new())))
    }
}

impl ChangedServices {
    /// Takes in the engine's events until the stream ends or makes no sense. A change of a node may concern any service.
    pub(super) async fn listen(&self, engine: &Engine) -> EngineError {
        let mut events = pin!(engine.events());
        loop {
            match events.next().await {
                Some(Ok(service)) => self.0.send_modify(|changed| match (changed.as_mut(), service) {
                    (Some(ids), Some(id)) if ids.len() < SERVICES_NAMED_MAX => drop(ids.insert(id)),
                    _ => *changed = None,
                }),
                Some(Err(error)) => return error,
                None => return engine.without_swarm(EngineError::EventsEnded),
            }
        }
    }

    /// Resolves once any service has changed. Cancel safe.
    pub(super) async fn wait(&self) {
        // The sender is `self`, so the channel is open.
        let _ = self.0.subscribe().wait_for(|changed| changed.as_ref().is_none_or(|ids| !ids.is_empty())).await;
    }

    pub(super) fn has_all(&self) -> bool {
        self.0.borrow().is_none()
    }

    pub(super) fn take(&self) -> Option<BTreeSet<String>> {
        self.0.send_replace(Some(BTreeSet::new()))
    }
}

impl ListedServices {
    /// Whether `newer`, the engine's answer for `ids`, gives Swarm no reason to start or stop a task.
    pub(super) fn has_same_tasks(&self, newer: &Self, ids: &BTreeSet<String>) -> bool {
        // Each change of a service removes the status of its finished update.
        let is_at_rest = |listed: &Self, id| listed.statuses.get(id).is_none_or(|status| status.state == "completed");
        ids.iter().all(|id| {
            self.task_specs.get(id) == newer.task_specs.get(id) && is_at_rest(self, id) && is_at_rest(newer, id)
        })
    }

    /// Takes in the engine's answer for `ids`. A service that it lacks was removed.
    pub(super) fn replace(&mut self, ids: &BTreeSet<String>, newer: Self) {
        let Self { descriptions, statuses, next_images, task_specs } = newer;
        let is_kept = |id: &String| !ids.contains(id) && !task_specs.contains_key(id);

        self.descriptions.retain(|description| is_kept(&description.id));
        self.statuses.retain(|id, _| is_kept(id));
        self.next_images.retain(|id, _| is_kept(id));
        self.task_specs.retain(|id, _| is_kept(id));

        self.descriptions.extend(descriptions);
        self.statuses.extend(statuses);
        self.next_images.extend(next_images);
        self.task_specs.extend(task_specs);
    }
}
