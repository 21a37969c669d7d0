//! The proxy's threads, each with an event loop of its own.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};

use tokio::runtime::{Builder, Handle, LocalOptions, LocalRuntime};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::accept::{self, Doors};
use crate::upstream::resolver::{self, Names};
use crate::worker::shared::Stop;
use crate::worker::{Worker, WorkerParams};

/// Starts a worker. The receiver resolves when its thread is at its end.
pub(crate) fn start_worker(seed: WorkerParams, doors: Doors) -> Result<oneshot::Receiver<()>, StartError> {
    let (alive, ended) = oneshot::channel();
    let blocking_threads = seed.shared.worker_limits.blocking_threads;
    spawn(&format!("roo-proxy-{}", seed.index), blocking_threads, move |runtime, started| {
        let _alive = Alive { _sender: alive, stop: seed.stop.clone() };
        let registered = {
            let _context = runtime.enter();
            doors.first.into_iter().map(accept::register).collect::<io::Result<Vec<_>>>()
        };
        let first = match registered {
            Ok(first) => first,
            Err(fault) => return drop(started.send(Err(fault))),
        };
        let _ = started.send(Ok(()));
        runtime.block_on(async { accept::run(Worker::new(seed), first, doors.more, doors.http3).await });
        // With its tasks the worker goes, and with it the last lines of its log: before anybody is told.
        drop(runtime);
    })?;
    Ok(ended)
}

/// Tells the proxy when its worker's thread is at its end, and that this was not meant to be if it was not.
struct Alive {
    _sender: oneshot::Sender<()>,
    stop: Stop,
}

impl Drop for Alive {
    fn drop(&mut self) {
        if !self.stop.drain.is_cancelled() {
            tracing::error!("a proxy worker stopped unexpectedly");
            self.stop.failed.cancel();
        }
    }
}

/// Starts the thread on which upstream names are kept fresh. It ends with `cut`.
pub(crate) fn start_names(
    server: Option<SocketAddr>,
    blocking_threads: usize,
    cut: CancellationToken,
) -> Result<Arc<Names>, StartError> {
    spawn("roo-names", blocking_threads, move |runtime, started| {
        let handle = Handle::clone(runtime.handle());
        runtime.block_on(async move {
            let resolver = match resolver::resolver(server) {
                Ok(resolver) => resolver,
                Err(fault) => return drop(started.send(Err(io::Error::other(fault)))),
            };
            let _ = started.send(Ok(Arc::new(Names::new(resolver, handle))));
            cut.cancelled().await;
        });
    })
}

/// Runs `main` on a new thread with an event loop, and waits until it says that it has started.
fn spawn<T, F>(name: &str, blocking_threads: usize, main: F) -> Result<T, StartError>
where
    T: Send + 'static,
    F: FnOnce(LocalRuntime, SyncSender<io::Result<T>>) + Send + 'static,
{
    let (started, outcome) = sync_channel(1);
    let mut builder = Builder::new_current_thread();
    builder.enable_all().max_blocking_threads(blocking_threads);
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || match builder.build_local(LocalOptions::default()) {
            Ok(runtime) => main(runtime, started),
            Err(fault) => drop(started.send(Err(fault))),
        })
        .map_err(|source| StartError::Thread { source })?;
    match outcome.recv() {
        Ok(result) => result.map_err(|source| StartError::Runtime { source }),
        Err(_) => Err(StartError::Runtime { source: io::Error::other("the thread exited during startup") }),
    }
}

/// A proxy that could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The system refused a thread.
    #[error("cannot start a worker thread: {source}")]
    Thread {
        /// The system's reason.
        source: io::Error,
    },
    /// The system refused an event loop or a socket's registration with it.
    #[error("cannot start a worker's event loop: {source}")]
    Runtime {
        /// The system's reason.
        source: io::Error,
    },
    /// The system gave no more descriptors.
    #[error("cannot copy a listening socket: {source}")]
    Socket {
        /// The system's reason.
        source: io::Error,
    },
    /// TLS could not be set up.
    #[error("cannot set up TLS: {source}")]
    Tls {
        /// The reason.
        source: rustls::Error,
    },
}
