//! A worker: one thread, one event loop, its own sockets and pool.

pub(crate) mod admission;
pub(crate) mod awaited_services;
pub(crate) mod cache;
pub(crate) mod client;
pub(crate) mod domains;
mod essential;
pub(crate) mod http3;
pub(crate) mod inspect;
pub(crate) mod login;
mod own_listeners;
pub(crate) mod probes;
pub(crate) mod rate;
pub(crate) mod renewals;
pub(crate) mod request_permit;
pub(crate) mod request_record;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod shared;
pub(crate) mod stream_ports;
pub(crate) mod sweeping;
pub(crate) mod versioned;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::SystemTime;

use roo_util::LogThrottle;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use crate::message::failure::Failure;
use crate::message::header_cache::HeaderCache;
use crate::net::budget::admission::must_wait;
use crate::net::buffer::Buffers;
use crate::net::deadline::Sweep;
use crate::router::Entry;
use crate::telemetry::access_log::Journal;
use crate::telemetry::event::Event;
use crate::telemetry::live::LiveRequests;
use crate::telemetry::metrics::Measures;
use crate::telemetry::spans;
use crate::tls::Configs;
use crate::upstream::connection::{Connection, UpstreamStream};
use crate::upstream::http2::Links;
use crate::upstream::pool::Pool;
use crate::upstream::resolver::{NameCache, Names};
use inspect::WorkerQuery;
use own_listeners::OwnListeners;
use shared::Shared;
use shared::Stop;

/// What the tasks of one worker share. Never leaves its thread.
pub(crate) struct Worker {
    pub(crate) index: usize,
    pub(crate) shared: Arc<Shared>,
    pub(crate) tls: Arc<Configs>,
    pub(crate) stop: Stop,
    pub(crate) sweep: Sweep,
    pub(crate) pool: Pool,
    pub(crate) links: Rc<Links>,
    pub(crate) buffers: Buffers,
    pub(crate) header_cache: HeaderCache,
    /// The time as responses tell it, as of the last tick.
    pub(crate) date: RefCell<String>,
    pub(crate) names: NameCache,
    pub(crate) own_listeners: OwnListeners,
    /// The version of the fixed answers in which there was none.
    pub(crate) no_replies: Cell<Option<u64>>,
    pub(crate) measures: Measures,
    /// The access log, if there is one.
    pub(crate) journal: RefCell<Option<Journal>>,
    pub(crate) spans: spans::Batch,
    pub(crate) live: LiveRequests,
    /// Held once by each connection being turned away.
    pub(crate) turned_away: Rc<()>,
    /// When a request came last in a drain.
    pub(crate) asked_last: Cell<Option<Instant>>,
    /// For the warnings about malformed HTTP/2 requests.
    pub(crate) protocol_error_log: LogThrottle,
    pub(crate) ban_watchers: admission::banned::Watchers,
    settings: settings::WorkerSettings,
    suspension: sweeping::Suspension,
    open_clients: client::OpenClients,
    /// How many clients there were.
    clients: Cell<u64>,
    /// The tasks that a drain waits for: connections and tunnels.
    pub(crate) tracker: TaskTracker,
}

/// The arguments for starting a worker. They can be sent to its thread.
pub(crate) struct WorkerParams {
    pub(crate) index: usize,
    pub(crate) shared: Arc<Shared>,
    pub(crate) tls: Arc<Configs>,
    pub(crate) stop: Stop,
    pub(crate) names: Arc<Names>,
    pub(crate) queries: mpsc::Receiver<WorkerQuery>,
}

impl Worker {
    /// The worker, and what it will be asked.
    pub(crate) fn new(seed: WorkerParams) -> (Rc<Worker>, mpsc::Receiver<WorkerQuery>) {
        let WorkerParams { index, shared, tls, stop, names, queries } = seed;
        shared.budget.install();
        shared.worker_limits.install();

        let pool = Pool::new(shared.settings.load().limits.idle_upstream_connections);
        let worker = Rc::new(Worker {
            index,
            tls,
            stop,
            sweep: Sweep::new(),
            pool,
            links: Rc::default(),
            buffers: Buffers::default(),
            header_cache: HeaderCache::default(),
            date: RefCell::new(date()),
            names: NameCache::new(names),
            own_listeners: OwnListeners::default(),
            no_replies: Cell::new(None),
            measures: Measures::new(),
            journal: RefCell::default(),
            spans: spans::Batch::default(),
            live: LiveRequests::new(),
            turned_away: Rc::new(()),
            asked_last: Cell::new(None),
            protocol_error_log: LogThrottle::default(),
            ban_watchers: Default::default(),
            settings: Default::default(),
            suspension: Default::default(),
            open_clients: Default::default(),
            clients: Cell::new(0),
            tracker: TaskTracker::new(),
            shared,
        });
        worker.refresh_settings();
        (worker, queries)
    }

    /// Emits an event for a failure that a destination has caused.
    pub(crate) fn report_failure(&self, entry: &Entry, destination: &Arc<str>, failure: Failure) {
        if !failure.is_upstream() {
            return;
        }
        let (origin, reason) = (entry.origin.clone(), failure.reason());
        let is_new =
            self.shared.events.tell(Event::UpstreamFailed { origin, destination: destination.clone(), reason });
        if is_new && let Failure::InvalidResponse { why } = failure {
            tracing::warn!(route = %entry.origin, %destination, cause = why, "refused an invalid response from an upstream");
        }
    }

    /// Gives back what others can use of an upstream's connection, and all of it if its exchange is complete in both
    /// directions.
    #[inline(always)]
    pub(crate) fn release(&self, mut connection: Box<Connection>, is_complete: bool) {
        if is_complete && let UpstreamStream::FastCgi(exchange) = connection.stream {
            connection.input.clear();
            self.buffers.give(connection.input);
            return exchange.finish();
        }
        if connection.input.is_empty() {
            self.buffers.give(std::mem::take(&mut connection.input));
            // A fixed receive buffer would slow down later responses, long after memory was short. While the budget
            // is full, the next request needs a small buffer too.
            if is_complete && (must_wait() || connection.make_buffer_automatic()) {
                self.pool.put(connection);
            }
        }
    }

    /// The id of another client's connection.
    pub(crate) fn next_client(&self) -> u64 {
        self.clients.set(self.clients.get() + 1);
        self.clients.get()
    }

    /// The count of requests under way on this worker.
    pub(crate) fn requests(&self) -> &AtomicUsize {
        &self.shared.counts.requests[self.index].0
    }
}

/// Now, as `Date` has it (RFC 9110 §5.6.7).
pub(crate) fn date() -> String {
    httpdate::fmt_http_date(SystemTime::now())
}
