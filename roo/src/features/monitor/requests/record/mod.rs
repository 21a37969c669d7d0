//! The record of failed and slow requests: seven days on each node's disk, outside Raft.
//!
//! Every second, one loop takes the workers' requests into memory, and another appends them to the files. While the disk
//! hangs or is short of space, the requests stay in memory, where a search also finds them. Both places have a size limit,
//! and [`trim`] decides what they lose when they reach it.

mod entry;
mod files;
mod index;
mod left_out;
#[cfg(test)]
mod record_test;
mod search;
mod tasks;
mod trim;

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use roo_proxy::{AddressMask, Control, Recorded, RequestView};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

pub(crate) use self::entry::Micros;
use self::entry::{Body, Head, Kind};
use self::files::Files;
pub(super) use self::left_out::Count;
pub(crate) use self::search::Lookup;
pub(super) use self::search::{Choice, Found, Search};
use self::tasks::TaskNames;
use super::time;
use crate::config::Live;
use crate::context::Context;
use crate::features::discovery::catalog::CatalogCache;
use crate::store::{clock, disk_reserve, free_bytes};
use crate::task::{self, spawn_blocking};

/// How far back a search reaches.
pub(super) const RETENTION: Duration = Duration::from_secs(files::RETENTION as u64);
/// With the unused rest of each file's last block, this stays below 32 MB.
const FILE_BYTES_MAX: u64 = 31_000_000;
const UNSAVED_BYTES_MAX: usize = 512 << 10;
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// While no request is recorded, the names of tasks are refreshed this often.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const EXPIRY_INTERVAL: Duration = Duration::from_mins(10);
/// After this time, a search returns only the requests in memory.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) struct RequestRecord {
    control: Control,
    tasks: Mutex<TaskNames>,
    /// `None` if the record is off. Its existing files can then be searched until they expire.
    mask: Live<Option<AddressMask>>,
    data_dir: PathBuf,
    /// Locked while entries move from `unsaved` to the files, so that a search misses none. A disk that hangs blocks only
    /// the one thread that has this lock.
    files: Arc<tokio::sync::Mutex<Files>>,
    /// Encoded entries.
    unsaved: Mutex<Vec<u8>>,
    /// Why the last save has failed.
    save_error: Mutex<Option<String>>,
}

impl RequestRecord {
    pub(crate) fn start(context: &mut Context<'_>, catalog: CatalogCache) -> Arc<Self> {
        let record = Arc::new(Self::new(context, catalog));
        context.spawn(record.clone().expire());

        let saver = record.clone();
        let store = context.store.clone();
        let shutdown = context.shutdown.clone();
        let handover = context.handover.clone();
        let (reserve_sender, last_reserve) = oneshot::channel::<u64>();
        context.tasks.spawn(async move {
            shutdown.run_until_cancelled(saver.run(|| disk_reserve(store.state_bytes()))).await;

            let reserve = disk_reserve(store.state_bytes());
            saver.collect();
            saver.save(reserve).await;

            // After a handover, this process goes on serving until the new one is ready, and then drains its requests.
            if handover.is_cancelled() {
                task::spawn(async move { saver.run(|| reserve).await });
                let _ = reserve_sender.send(reserve);
            }
        });

        // The process exits as soon as its last request has ended, which is before the next periodic save.
        let saver = record.clone();
        context.after_drain.add(async move {
            if let Ok(reserve) = last_reserve.await {
                saver.collect();
                saver.save(reserve).await;
            }
        });
        record
    }

    fn new(context: &Context<'_>, catalog: CatalogCache) -> Self {
        let config = context.config;
        let files = Files::new(config.data_dir.join("requests"), FILE_BYTES_MAX);
        Self {
            control: context.control.clone(),
            tasks: Mutex::new(TaskNames::new(catalog)),
            mask: context.settings.live(|settings| settings.request_record),
            data_dir: config.data_dir.clone(),
            files: Arc::new(tokio::sync::Mutex::new(files)),
            unsaved: Mutex::default(),
            save_error: Mutex::default(),
        }
    }

    /// Never returns. `reserve` gives the free disk space that the store needs.
    async fn run(self: &Arc<Self>, reserve: impl Fn() -> u64) {
        let collecting = async {
            loop {
                self.next_pass().await;
                self.collect();
            }
        };
        let saving = async {
            loop {
                self.next_pass().await;
                self.collect();
                self.save(reserve()).await;
                if self.save_error.lock().is_some() {
                    sleep(RETRY_INTERVAL).await;
                }
            }
        };
        tokio::join!(collecting, saving);
    }

    /// Waits for the next tick of [`SAVE_INTERVAL`] if there is something to save by then, or else of [`IDLE_INTERVAL`].
    async fn next_pass(&self) {
        let has_requests = poll_fn(|context| {
            // In this order, requests that a search is just collecting are in one of the two.
            let is_queued = self.control.poll_recorded(context).is_ready();
            if is_queued || !self.unsaved.lock().is_empty() { Poll::Ready(()) } else { Poll::Pending }
        });

        tokio::select! {
            () = task::tick(IDLE_INTERVAL) => return,
            () = has_requests => {}
        }

        // A task that has just crashed is still in the catalog.
        self.collect();
        task::tick(SAVE_INTERVAL).await;
    }

    /// Takes the workers' requests into memory.
    fn collect(&self) {
        let mut unsaved = self.unsaved.lock();
        let items = self.control.take_recorded();
        let Some(mask) = self.mask.get() else { return };
        let mut tasks = self.tasks.lock();
        tasks.refresh();

        for item in items {
            encode(&mut unsaved, &item, mask, &tasks);
            if unsaved.len() > UNSAVED_BYTES_MAX {
                *unsaved = trim::in_memory(&unsaved, UNSAVED_BYTES_MAX / 4 * 3).unwrap_or_default();
            }
        }
    }

    async fn save(self: &Arc<Self>, reserve: u64) {
        // Waiting for the lock also means waiting for an earlier save, which matters when the node stops.
        let files = self.files.clone().lock_owned().await;
        if self.unsaved.lock().is_empty() {
            return;
        }

        let record = self.clone();
        let saved = spawn_blocking(move || record.write(&files, reserve)).await;
        let error = saved.unwrap_or_else(|error| Err(error.into())).err().map(|error| error.to_string());

        let previous = std::mem::replace(&mut *self.save_error.lock(), error.clone());
        if let (None, Some(error)) = (previous, error) {
            tracing::warn!(%error, "cannot write the record of failed and slow requests");
        }
    }

    fn write(&self, files: &Files, reserve: u64) -> io::Result<()> {
        // Asking the file system comes first: if it hangs, the entries are still in memory for searches.
        let free = free_bytes(&self.data_dir)?;
        if free < reserve + UNSAVED_BYTES_MAX as u64 {
            return Err(io::Error::other("the store needs the remaining disk space"));
        }

        let entries = std::mem::take(&mut *self.unsaved.lock());
        files.append(&entries, Timestamp::now().as_second()).inspect_err(|_| {
            self.unsaved.lock().splice(..0, entries.iter().copied());
        })
    }

    /// Deletes expired files. Never returns.
    async fn expire(self: Arc<Self>) {
        loop {
            task::tick(EXPIRY_INTERVAL).await;
            let due = clock::deletable_from()..=clock::now().as_second();
            let files = self.files.clone().lock_owned().await;
            if let Ok(Err(error)) = spawn_blocking(move || files.expire(|expiry| due.contains(&expiry))).await {
                tracing::warn!(%error, "cannot delete expired files from the record of failed and slow requests");
            }
        }
    }

    /// Runs a search that `begin` creates. It includes all requests that have ended before this call.
    pub(super) async fn search(self: &Arc<Self>, begin: impl Fn() -> Search) -> Found {
        self.collect();
        let on_disk = async {
            let mut files = self.files.clone().lock_owned().await;
            let record = self.clone();
            let mut search = begin();
            spawn_blocking(move || {
                search.read_files(&mut files);
                record.finish_in_memory(search)
            })
            .await
        };
        if let Ok(Ok(found)) = timeout(SEARCH_TIMEOUT, on_disk).await {
            return found;
        }

        let mut search = begin();
        let seconds = SEARCH_TIMEOUT.as_secs();
        search.warn(format!("could not read its record within {seconds} s, so requests are missing"));
        self.finish_in_memory(search)
    }

    fn finish_in_memory(&self, mut search: Search) -> Found {
        let unsaved = self.unsaved.lock().clone();
        // Reading from memory cannot fail.
        let _ = search.read(&unsaved[..]);

        if self.mask.get().is_none() {
            search.warn("records no requests, because it runs with --request-record=false".to_owned());
        }
        if let Some(error) = &*self.save_error.lock() {
            search.warn(format!("keeps its newest requests only in memory, because it cannot write them: {error}"));
        }
        search.finish()
    }
}

fn encode(out: &mut Vec<u8>, item: &Recorded, mask: AddressMask, tasks: &TaskNames) {
    match item {
        Recorded::Request(view) => {
            let kind = Kind { rule: view.rule.as_deref(), status: view.status, cause: view.cause };
            let head = Head { time: time::of_system(view.time), kind, request_id: &view.request_id };
            entry::append_with_task(out, &head, &Body::Request(stored_request(view, mask)), tasks.of(view).as_deref());
        }
        Recorded::LeftOut(left_out) => {
            let kind = Kind { rule: left_out.rule.as_deref(), status: left_out.status, cause: left_out.cause };
            let head = Head { time: time::of_system(left_out.last), kind, request_id: "" };
            entry::append(out, &head, &Body::LeftOut { first: time::of_system(left_out.first), count: left_out.count });
        }
    }
}

fn stored_request(view: &RequestView, mask: AddressMask) -> entry::Request<'_> {
    let client = mask.network(view.client);
    entry::Request {
        client: (client.addr(), client.prefix_len()),
        method: &view.method,
        host: &view.host,
        path: &view.path,
        root_cause: view.root_cause,
        upstream: view.upstream.as_deref(),
        instance: view.instance.as_deref(),
        duration_us: view.duration.as_micros() as u64,
        first_byte_us: view.first_byte.map(|time| time.as_micros() as u64),
        wait: view.wait.map(|(reason, time)| (reason, time.as_micros() as u64)),
        retries: view.retries,
        sent_bytes: view.sent_bytes,
        cache: view.cache,
    }
}
