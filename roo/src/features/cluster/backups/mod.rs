//! Scheduled backups. Each node with `--backup-dir` writes and rotates its own files, so no lock is needed.
//!
//! A backup outside the schedule, for example after downtime or a jump of the clock, deletes no older backup. Up to
//! three extra files can collect until the next regular backup. `roo secret finish` causes a backup at once, and a
//! second one follows when the rotation has ended.

pub(super) mod container;
mod files;
pub(super) mod foreign;
pub(super) mod secret_file;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use jiff::Timestamp;
use parking_lot::Mutex;
use roo_kv::{NodeId, Revision, Store};
use tokio::time::{Instant, sleep, timeout};

use self::files::Files;
use super::model::status::BackupStatus;
use super::restore;
use crate::config::{BackupSchedule, Live};
use crate::context::Context;
use crate::context::problems::{Problems, TaskProblem};
use crate::features::monitor::calls;
use crate::model::check::Check;
use crate::process::ownership;
use crate::store::loading::Loading;
use crate::store::{clock, rotation};
use crate::task::{self, spawn_blocking};

/// The answer is a [`BackupStatus`]. Nodes without `--backup-dir` do not know the topic.
const LOADING_POLL_INTERVAL: Duration = Duration::from_millis(100);
const TOPIC: &str = "backup-status/1";
const CHECK: Check = Check::Backup;
const FIX: &str = "check that --backup-dir is writable and has free space, and that `roo status` shows `ready`; \
                   Roo retries, and keeps the earlier backups";
const VOLUME_FIX: &str = "mount a volume there, or set ROO_BACKUP_DIR=/backups with the current Compose or stack file";

const TICK: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// A backup that is due and has not failed is late after this time.
const LATE_AFTER: Duration = Duration::from_secs(600);
/// A backup that is off the schedule, as after a jump of the clock, deletes no other until there are this many too many.
const EXTRA_FILES: usize = 3;

pub(crate) struct Backups {
    directory: PathBuf,
    schedule: Live<BackupSchedule>,
    data_dir: PathBuf,
    /// No secret is configured, so the user may have no copy of the one that Roo generated.
    is_secret_generated: bool,
    store: Store,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    newest: Option<Timestamp>,
    due_since: Option<Instant>,
    /// Why the last attempt failed.
    error: Option<String>,
    is_in_container_layer: bool,
    /// [`rotation::finished_at`] as of the last backup, or of the start.
    rotation: Option<Revision>,
}

impl Progress {
    fn age(&self, now: Timestamp) -> Option<Duration> {
        now.duration_since(self.newest?).try_into().ok()
    }

    /// Also true if the clock was set back to before the newest backup.
    fn is_due(&self, now: Timestamp, every: Duration) -> bool {
        self.age(now).is_none_or(|age| age >= every)
    }

    fn why_late(&self) -> Option<String> {
        let waited = self.due_since.map(|since| since.elapsed()).filter(|waited| *waited >= LATE_AFTER);
        self.error.clone().or_else(|| Some(format!("it has been due for {} minutes", waited?.as_secs() / 60)))
    }
}

impl Backups {
    /// `None` without `--backup-dir`.
    pub(crate) fn start(context: &mut Context<'_>) -> Option<Arc<Self>> {
        let backups = Arc::new(Self {
            directory: context.config.backup_dir.clone()?,
            schedule: context.settings.live(|settings| settings.backup),
            data_dir: context.config.data_dir.clone(),
            is_secret_generated: context.config.secret.is_none(),
            store: context.store.clone(),
            progress: Mutex::default(),
        });
        let weak = Arc::downgrade(&backups);
        context.store.serve_calls(TOPIC, move |_, _: Bytes| {
            let status = weak.upgrade().and_then(|backups| postcard::to_vec(&backups.status()).ok());
            std::future::ready(status.map(Bytes::from).ok_or_else(|| "the node is stopping".to_owned()))
        });
        let (own, problems, stopping) = (backups.clone(), context.problems.clone(), context.stopping.clone());
        let loading = context.loading.clone();
        context.tasks.spawn(async move {
            // Separate loops, so that a write that hangs is reported too.
            stopping.run_until_cancelled(futures_util::future::join(own.run(&loading), own.report(&problems))).await;
        });
        Some(backups)
    }

    /// The status of each node that has `--backup-dir` and answers.
    pub(crate) async fn of_all_nodes(store: &Store) -> HashMap<NodeId, BackupStatus> {
        calls::ask_all(store, TOPIC, &(), calls::TIMEOUT).await.by_node()
    }

    pub(crate) fn status(&self) -> BackupStatus {
        let progress = self.progress.lock();
        BackupStatus {
            age_seconds: progress.age(clock::now()).map(|age| age.as_secs()),
            every_seconds: self.schedule.get().every.as_secs(),
            late: progress.why_late().is_some(),
        }
    }

    async fn run(&self, loading: &Loading) {
        // Until the node is loaded, `restore::is_awaited` may still become true.
        while !loading.has_loaded() {
            sleep(LOADING_POLL_INTERVAL).await;
        }
        // The first backup is written as soon as the store is ready.
        let mut status = self.store.status_changes();
        let _ =
            timeout(TICK, async { status.wait_for(|it| it.is_ready() && !restore::is_awaited()).await.is_ok() }).await;
        loop {
            if let Err(error) = self.back_up_if_due().await {
                let error = self.explain(&error).await;
                if self.progress.lock().error.replace(error.clone()).is_none() {
                    tracing::error!(directory = %self.directory.display(), error, "the backup failed; retrying");
                }
                sleep(RETRY_INTERVAL.min(self.schedule.get().every)).await;
            }
            task::tick(TICK).await;
        }
    }

    /// The error's message, with the fix if the directory belongs to another user.
    async fn explain(&self, error: &io::Error) -> String {
        let message = error.to_string();
        if error.kind() != io::ErrorKind::PermissionDenied {
            return message;
        }

        let directory = self.directory.clone();
        let explained = spawn_blocking(move || ownership::with_fix(message, &directory));
        explained.await.unwrap_or_else(|_| error.to_string())
    }

    async fn back_up_if_due(&self) -> io::Result<()> {
        let now = clock::now();
        // The earlier backups need a secret that the user is about to discard.
        let rotation = rotation::finished_at(&self.store).await.ok();
        let is_rotated = rotation.is_some_and(|at| at > *self.progress.lock().rotation.get_or_insert(at));
        let is_due = || is_rotated || self.progress.lock().is_due(now, self.schedule.get().every);
        if !is_due() {
            return Ok(());
        }

        self.progress.lock().due_since.get_or_insert_with(Instant::now);
        let status = self.store.status();
        let Some(cluster) = status.cluster_id else { return Ok(()) };
        let files = Files::new(&self.directory, cluster, status.node_id);

        // A restart or a corrected clock continues the schedule. If the directory cannot be read, the write reports that.
        let listed = files.clone();
        let newest = spawn_blocking(move || listed.times(now).ok()?.pop()).await?;
        let newest = newest.or(self.progress.lock().newest);
        self.progress.lock().newest = newest;

        if is_due() {
            // A second backup within one second would overwrite the first.
            let is_taken = newest.is_some_and(|newest| newest.as_second() == now.as_second());
            if status.leader.is_none() || restore::is_awaited() || is_taken {
                return Ok(());
            }

            let due_at =
                newest.filter(|newest| *newest <= now).and_then(|it| it.checked_add(self.schedule.get().every).ok());
            let is_on_schedule = due_at.is_some_and(|at| at <= now && !clock::has_skipped(at.as_second()));
            self.back_up(files, now, self.schedule.get().keep + if is_on_schedule { 0 } else { EXTRA_FILES }).await?;
            let mut progress = self.progress.lock();
            progress.newest = Some(now);
            progress.rotation = rotation.or(progress.rotation);
        }

        let directory = self.directory.clone();
        let data_dir = self.data_dir.clone();
        let is_in_layer = spawn_blocking(move || container::is_in_own_layer(&directory, &data_dir)).await?;
        let mut progress = self.progress.lock();
        progress.is_in_container_layer = is_in_layer;
        progress.due_since = None;
        progress.error = None;
        Ok(())
    }

    async fn back_up(&self, files: Files, now: Timestamp, keep: usize) -> io::Result<()> {
        let (header, chunks) = self.store.backup().await.map_err(io::Error::other)?;
        let (data_dir, state_bytes) = (self.data_dir.clone(), self.store.state_bytes());
        let directory = self.directory.clone();
        let (runtime, mut chunks) = (tokio::runtime::Handle::current(), Box::pin(chunks));
        let generated = self.is_secret_generated.then(|| self.store.keyring().secrets().current().clone());
        spawn_blocking(move || {
            files.prepare(&data_dir, state_bytes)?;
            let omits_secret = generated.is_some() && secret_file::is_unwanted(&files.path(now))?;
            let secret = generated.as_ref().filter(|_| !omits_secret);
            let path = files.write(now, secret, std::iter::from_fn(|| runtime.block_on(chunks.next())))?;

            tracing::info!(file = %path.display(), revision = header.revision.0, "wrote a backup");
            if secret.is_some() {
                let file = secret_file::path(&path);
                tracing::info!(file = %file.display(), "wrote the generated secret beside the backup; keep both private");
            } else if omits_secret {
                tracing::warn!(
                    "the backup needs the generated secret, which Roo does not add to a directory that has backups without \
                     it; save the output of `roo secret show`, or move those backups elsewhere"
                );
            }

            if let Err(error) = files.rotate(now, keep) {
                let error = ownership::with_fix(error.to_string(), &directory);
                tracing::warn!(directory = %directory.display(), error, "cannot remove an old backup");
            }
            Ok(())
        })
        .await?
    }

    /// Keeps the metrics and the problem current.
    async fn report(&self, problems: &Problems) {
        let node = self.store.status().node_id.to_string();
        loop {
            if let Some(age) = self.status().age_seconds {
                metrics::gauge!("roo_backup_age_seconds").set(age as f64);
            }
            let cause = self.progress.lock().why_late();
            metrics::gauge!("roo_backup_late").set(u8::from(cause.is_some()));
            if let Some(cause) = cause {
                let message = format!("is late with its backup to {}: {cause}", self.directory.display());
                problems.set(CHECK, &node, TaskProblem { is_error: true, message, fix: FIX, ..TaskProblem::default() });
            } else if self.progress.lock().is_in_container_layer {
                let directory = self.directory.display();
                let message = format!("writes its backups to {directory}, which is deleted with its container");
                problems.set(
                    CHECK,
                    &node,
                    TaskProblem { is_error: true, message, fix: VOLUME_FIX, ..TaskProblem::default() },
                );
            } else {
                problems.clear(CHECK, &node);
            }
            task::tick(TICK).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_after_the_interval_and_after_the_clock_was_set_back() {
        let (now, day) = (Timestamp::now(), Duration::from_hours(24));
        let progress = Progress { newest: Some(now), ..Progress::default() };
        assert_eq!([now + day / 2, now + day, now - day].map(|time| progress.is_due(time, day)), [false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_that_hangs_becomes_late() {
        let progress = Progress { due_since: Some(Instant::now()), ..Progress::default() };
        assert_eq!(progress.why_late(), None);
        tokio::time::advance(LATE_AFTER).await;
        assert_eq!(progress.why_late().as_deref(), Some("it has been due for 10 minutes"));
    }

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<(), BackupStatus>(TOPIC);
    }
}
