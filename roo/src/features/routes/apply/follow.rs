//! `--apply`: applies a file at the start and whenever it changes.
//!
//! During a rolling update, nodes have different files. The cluster therefore records the digest of the current file and
//! of the one that each node had last, and a node applies another file than the current one only if its own has changed.
//!
//! `--apply` recognises a changed file by its hash, and not by its modification time. A Docker config gets the time at
//! which its task started, so an old file can look new.
//!
//! A new node that starts with an old file does not undo a change.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use roo_kv::{Key, ReadLevel, Revision, Txn};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::current::Current;
use super::desired::DesiredState;
use super::plan::put;
use super::{Applier, Caller, Error};
use crate::context::Context;
use crate::context::problems::{Problems, TaskProblem};
use crate::features::routes::apply::model::{Applied, ApplyRequest};
use crate::features::routes::change::checks::Permissions;
use crate::features::routes::file::{self, RouteFile};
use crate::features::routes::history::{self, Author};
use crate::features::routes::{RouteCache, Writer};
use crate::model::check::Check;
use crate::process::essential;
use crate::store::{as_seen, keys};
use crate::task::spawn_blocking;

/// The set that owns the entries of the file.
const SET: &str = "run";
/// Files are polled, since change notifications fail on bind mounts.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Between attempts with a file that could not be applied.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// The most nodes and former files in the record.
const RECORDED_MAX: usize = 256;

/// Fails if the file is invalid by itself. One empty file among others does not keep a node from serving what it has.
pub(crate) fn check(path: &Path) -> Result<(), String> {
    if path == Path::new("-") {
        return Err("standard input cannot be followed; name a file or a directory".to_owned());
    }
    let file = RouteFile::load(&[path.to_owned()])?;
    DesiredState::parse(&file.request()).map(drop).map_err(|problems| file.describe(&problems))
}

/// The file is not applied while `awaits_restore`, since a restore refuses a cluster that has routes. `is_applied` is
/// cancelled once the store has this file, or else an earlier or a later version of it.
pub(crate) fn start(
    context: &Context<'_>,
    routes: &RouteCache,
    awaits_restore: fn() -> bool,
    is_applied: CancellationToken,
) {
    let Some(path) = context.config.apply.clone() else { return };
    let store_bytes = context.settings.live(|settings| settings.store_bytes);
    let applier =
        Applier { store: context.store.clone(), vault: context.vault.clone(), routes: routes.clone(), store_bytes };
    let follower = Follower { applier, problems: context.problems.clone(), path, included: Vec::new(), is_applied };
    let stopping = context.stopping.clone();
    let loading = context.loading.clone();
    essential::spawn_finite(async move {
        // Until then, a new node does not know whether a restore is awaited.
        stopping.run_until_cancelled(loading.wait()).await;
        stopping.run_until_cancelled(follower.run(awaits_restore)).await.unwrap_or_default()
    });
}

struct Follower {
    applier: Applier,
    problems: Problems,
    path: PathBuf,
    included: Vec<PathBuf>,
    is_applied: CancellationToken,
}

/// For each file: its inode, size and change time.
type Stamps = Vec<(PathBuf, Option<(u64, u64, i64, i64)>)>;

impl Follower {
    async fn run(mut self, awaits_restore: fn() -> bool) {
        let (mut polled, mut tried, mut retry_at) = (self.stamps().await, None, None::<Instant>);
        let _ = self.applier.store.status_changes().wait_for(roo_kv::Status::is_ready).await;
        if awaits_restore() {
            tracing::info!(path = %self.path.display(), "--apply: waiting for `roo restore`");
        }
        while awaits_restore() {
            sleep(POLL_INTERVAL).await;
        }
        loop {
            let stamps = self.stamps().await;
            // A file that has changed since the last poll may still be written to.
            let is_due = tried.as_ref() != Some(&stamps) || retry_at.is_some_and(|time| time <= Instant::now());
            if is_due && stamps == polled {
                let error = self.apply(&stamps).await.err();
                (tried, retry_at) = (Some(stamps.clone()), error.is_some().then(|| Instant::now() + RETRY_INTERVAL));
                self.report(error);
            }
            if tried.is_some() && !self.is_applied.is_cancelled() && self.has_stored_entries().await {
                self.is_applied.cancel();
            }
            polled = stamps;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn has_stored_entries(&self) -> bool {
        Current::read(&self.applier.store, self.applier.vault.clone()).await.is_ok_and(|current| current.has_set(SET))
    }

    fn report(&self, error: Option<String>) {
        let Some(error) = error else {
            self.problems.clear(Check::Route, "");
            return;
        };
        let message = format!("cannot apply the file of --apply: {error}");
        let fix = "correct the file; routes stay as they are meanwhile";
        let problem = TaskProblem { hosts: Vec::new(), is_error: true, message, fix };
        if self.problems.set(Check::Route, "", problem.clone()) != Some(problem) {
            tracing::error!(path = %self.path.display(), error, "--apply: cannot apply the file; retrying");
        }
    }

    async fn stamps(&self) -> Stamps {
        let (path, included) = (self.path.clone(), self.included.clone());
        let stamp = |path: PathBuf| {
            let stamp = path.metadata().ok().map(|file| (file.ino(), file.size(), file.ctime(), file.ctime_nsec()));
            (path, stamp)
        };
        let all =
            move || file::list(&path, &file::EXTENSIONS).into_iter().flatten().chain(included).map(stamp).collect();
        spawn_blocking(all).await.unwrap_or_default()
    }

    async fn apply(&mut self, stamps: &Stamps) -> Result<(), String> {
        let paths = [self.path.clone()];
        let file = spawn_blocking(move || RouteFile::load(&paths)).await.map_err(|error| error.to_string())??;
        if self.stamps().await != *stamps {
            return Ok(());
        }
        self.included.clone_from(&file.included);
        file.check_none_empty()?;
        let request = ApplyRequest { name: Some(SET.to_owned()), prune: true, yes: true, ..file.request() };
        match self.apply_unless_replaced(request).await {
            Ok(Some(applied)) => {
                self.log(&applied);
                self.is_applied.cancel();
            }
            Ok(None) => {
                tracing::info!(path = %self.path.display(), "--apply: skipped, since another node has a newer file")
            }
            Err(Error::Invalid(problems) | Error::Conflict(problems)) => return Err(file.describe(&problems)),
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    async fn apply_unless_replaced(&self, request: ApplyRequest) -> Result<Option<Applied>, Error> {
        let content = json!([request.routes, request.policies]).to_string();
        let own = STANDARD_NO_PAD.encode(digest(&SHA256, content.as_bytes()));
        loop {
            let Some(record) = self.register(&own).await? else { return Ok(None) };
            match self.applier.apply(request.clone(), Arc::new(Node { record })).await {
                // Nodes that start together all write the record, and a node that has just started may still load its routes.
                Err(Error::Contended | Error::Loading) => sleep(POLL_INTERVAL).await,
                outcome => return outcome.map(Some),
            }
        }
    }

    /// Records this node's file. Returns the revision of the record, if that file is the current one.
    async fn register(&self, own: &str) -> Result<Option<Revision>, Error> {
        let (Applier { store, vault, .. }, key) = (&self.applier, keys::applied_file());
        loop {
            let entry = store.get(&key, ReadLevel::Linearizable).await?;
            let plain = entry.as_ref().map(|entry| vault.open(&key, &entry.value)).transpose()?;
            let before: AppliedFiles = plain.and_then(|plain| serde_json::from_slice(&plain).ok()).unwrap_or_default();
            let record = before.clone().with(&store.status().node_id.to_string(), own);
            let mut revision = entry.map(|entry| entry.mod_revision);
            if record != before {
                let success = vec![put(key.clone(), vault.seal(&key, json!(record).to_string().as_bytes())?)];
                let txn = Txn { compare: vec![as_seen(&key, revision)], success, failure: Vec::new() };
                let outcome = store.txn(txn).await?;
                if !outcome.succeeded {
                    continue;
                }
                revision = Some(outcome.revision);
            }
            return Ok(revision.filter(|_| record.files.last().is_some_and(|current| current == own)));
        }
    }

    fn log(&self, Applied { changes, unchanged, lost, warnings, revision, .. }: &Applied) {
        let path = self.path.display();
        tracing::info!(%path, changes = changes.len(), unchanged, revision, "--apply: applied the file");
        for warning in lost.iter().chain(warnings) {
            tracing::warn!(%path, "--apply: {warning}");
        }
    }
}

/// Digests of files. They cover secrets, so the record is encrypted.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct AppliedFiles {
    /// The last is the current one.
    files: Vec<String>,
    /// Node IDs, each with the file that it had last.
    nodes: Vec<(String, String)>,
}

impl AppliedFiles {
    /// The record after `node` has read the file `own`.
    fn with(mut self, node: &str, own: &str) -> Self {
        let is_new = match self.nodes.iter().find(|(id, _)| id == node) {
            Some((_, last)) if last == own => return self,
            // This includes a rollback to a former file.
            Some(_) => true,
            None => !self.files.iter().any(|file| file == own),
        };
        if is_new {
            self.files.retain(|file| file != own);
            self.files.push(own.to_owned());
        }
        self.nodes.retain(|(id, _)| id != node);
        self.nodes.push((node.to_owned(), own.to_owned()));
        self.files.drain(..self.files.len().saturating_sub(RECORDED_MAX));
        self.nodes.drain(..self.nodes.len().saturating_sub(RECORDED_MAX));
        self
    }
}

struct Node {
    /// The revision of the [`AppliedFiles`] in which its file is the current one.
    record: Revision,
}

impl Caller for Node {
    fn author(&self) -> Author {
        Author {
            by: Some("--apply".to_owned()),
            address: None,
            via: Some("apply".to_owned()),
            time: Some(history::now()),
        }
    }

    fn permissions(&self) -> &dyn Permissions {
        &Writer::Admin
    }

    /// A new node has the routes from labels first, and serves nothing until its file is applied.
    fn outranks_labels(&self) -> bool {
        true
    }

    fn precondition(&self) -> Option<(Key, Revision)> {
        Some((keys::applied_file(), self.record))
    }
}
