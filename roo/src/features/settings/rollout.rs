//! Keeps this node at the stored settings, and writes its [progress] into the record.
//!
//! A node starts with the settings in its own copy of the store. A new node has none, a node that was away has old ones, and a
//! restore brings others. This task is one of the caches that the proxy and the issuer wait for, so neither runs with those.

use std::sync::Arc;
use std::time::Duration;

use roo_kv::{ReadLevel, Revision, Role, Store};
use tokio::time::{Instant, sleep};

use super::progress::{self, Member, OwnState};
use super::record::SettingsRecord;
use super::switch::Switch;
use crate::config::stored::Values;
use crate::context::Context;
use crate::context::problems::{Problems, TaskProblem};
use crate::model::Id;
use crate::model::check::Check;
use crate::store::keys;
use crate::store::loading::Tracked;
use crate::store::vault::{ReadError, Vault};

/// While a change is in progress, for the timeouts and for a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

const PROBLEM_SUBJECT: &str = "settings";

struct Rollout {
    store: Store,
    vault: Arc<Vault>,
    problems: Problems,
    switch: Arc<Switch>,
    /// The record's revision, and since when this node has seen it as the leader.
    idle: (Option<Revision>, Instant),
}

pub(super) fn start(context: &mut Context<'_>, switch: Arc<Switch>) {
    let rollout = Rollout {
        store: context.store.clone(),
        vault: context.vault.clone(),
        problems: context.problems.clone(),
        switch,
        idle: (None, Instant::now()),
    };
    context.spawn(rollout.run(context.loading.watch("settings", keys::SETTINGS)));
}

impl Rollout {
    /// Runs until the store stops.
    async fn run(mut self, mut changes: Tracked) {
        let mut pause: Option<Duration> = None;
        loop {
            tokio::select! {
                batch = changes.next_all() => if batch.is_err() { return },
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }

            pause = match self.step().await {
                Ok(pause) => pause,
                Err(ReadError::Store(_)) => Some(POLL_INTERVAL),
                Err(error @ ReadError::Unreadable { .. }) => {
                    let fix = "start it with the cluster's secret, and with the release of the other nodes";
                    self.set_problem(format!("does not follow the stored settings: {error}"), fix);
                    Some(RETRY_INTERVAL)
                }
            };
        }
    }

    /// Returns when to step again, even if the record stays the same.
    async fn step(&mut self) -> Result<Option<Duration>, ReadError> {
        let record = SettingsRecord::load(&self.store, &self.vault, ReadLevel::Stale).await?;
        let failure = self.switch_to(record.target(), record.edited_names()).await.err();

        if record.in_progress().is_none() {
            self.report_problems(failure.as_deref());
            return Ok(failure.map(|_| RETRY_INTERVAL));
        }
        if failure.is_some() {
            // A node that returns during a change must not serve with even older values. A failure is reported after the rollback.
            let _ = self.switch_to(record.values.clone(), Vec::new()).await;
        }
        self.write_progress(&record, failure.as_deref()).await?;
        Ok(Some(POLL_INTERVAL))
    }

    async fn switch_to(&self, values: Values, edited: Vec<String>) -> Result<(), String> {
        if self.switch.running.applied().values == values {
            return Ok(());
        }

        let prepared = self.switch.prepare(values, edited).await?;
        self.switch.commit(prepared).await;
        tracing::info!("applied the stored settings");
        self.report_problems(None);
        Ok(())
    }

    /// The write fails if another node has written the record meanwhile. The watch then causes the next step.
    async fn write_progress(&mut self, record: &SettingsRecord, failure: Option<&str>) -> Result<(), ReadError> {
        let status = self.store.status();
        let has_quorum = status.is_ready() && self.store.is_current();
        if !has_quorum || status.role != Role::Leader || self.idle.0 != record.revision {
            self.idle = (record.revision, Instant::now());
        }
        if !has_quorum {
            return Ok(());
        }

        let members = status.members.iter().map(|it| Member { id: Id::of(it.id), is_reachable: it.reachable });
        let own = OwnState {
            id: Id::of(status.node_id),
            name: &self.switch.running.node_name,
            failure,
            idle: self.idle.1.elapsed(),
        };
        let Some(next) = progress::next_record(record, &Vec::from_iter(members), &own) else { return Ok(()) };

        let txn = next.to_txn(&self.vault).map_err(|error| ReadError::unreadable(&keys::settings(), error))?;
        self.store.txn(txn).await?;
        Ok(())
    }

    fn report_problems(&self, failure: Option<&str>) {
        if let Some(reason) = failure {
            self.set_problem(format!("runs with outdated settings: {reason}"), "restart the node");
        } else if let Some(ignored) = &self.switch.running.applied().ignored {
            let names = Vec::from_iter(ignored.names.iter().map(String::as_str)).join(", ");
            let fix = "change them with `roo config set` or `roo config unset`, or correct the node and restart it";
            self.set_problem(format!("ignores the stored {names}: {}", ignored.reason), fix);
        } else {
            self.problems.clear(Check::Node, PROBLEM_SUBJECT);
        }
    }

    fn set_problem(&self, message: String, fix: &'static str) {
        let problem = TaskProblem { is_error: true, message, fix, ..TaskProblem::default() };
        if self.problems.set(Check::Node, PROBLEM_SUBJECT, problem.clone()).as_ref() != Some(&problem) {
            tracing::error!("this node {}; {fix}", problem.message);
        }
    }
}
