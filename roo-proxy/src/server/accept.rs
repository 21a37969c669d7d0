//! Starts the tasks of a worker, and accepts its connections.

use std::io;
use std::net::UdpSocket;
use std::rc::Rc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use roo_route::Scheme;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;

use super::{connection, http3, starting, stream};
use crate::forward::health;
use crate::net::descriptors::outside_reserve;
use crate::net::fairness::AcceptPacer;
use crate::net::keepalive;
use crate::worker::admission::banned;
use crate::worker::client::ConnectionPermit;
use crate::worker::inspect::{self, WorkerQuery};
use crate::worker::{Worker, sweeping};

/// A socket to accept from, and when to stop that.
pub(crate) struct Door<L = std::net::TcpListener> {
    pub(crate) scheme: Scheme,
    pub(crate) listener: L,
    /// Before the drain, if it is closed earlier.
    pub(crate) closed: CancellationToken,
}

/// The sockets of one worker: those that it begins with, and those of ports that are opened later.
pub(crate) struct Doors {
    pub(crate) first: Vec<Door>,
    pub(crate) more: UnboundedReceiver<Door>,
    pub(crate) http3: Vec<UdpSocket>,
}

/// Serves the sockets until drained or cut. Must run on a `LocalRuntime`.
pub(crate) async fn run(
    (worker, queries): (Rc<Worker>, mpsc::Receiver<WorkerQuery>),
    first: Vec<Door<TcpListener>>,
    more: UnboundedReceiver<Door>,
    http3: Vec<UdpSocket>,
) {
    let sweeping = tokio::task::spawn_local(worker.stop.essential(sweeping::run(worker.clone())));
    let answering = tokio::task::spawn_local(worker.stop.essential(inspect::answer(worker.clone(), queries)));
    let banning = tokio::task::spawn_local(worker.stop.essential(banned::wake_watchers(worker.clone())));

    let probing =
        (worker.index == 0).then(|| tokio::task::spawn_local(worker.stop.essential(health::run(worker.clone()))));
    let connecting = (worker.index == 0)
        .then(|| tokio::task::spawn_local(worker.stop.essential(crate::forward::readiness::run(worker.clone()))));
    let asking = (worker.index == 0).then(|| tokio::task::spawn_local(crate::forward::domains::run(worker.clone())));

    let has_http3 = !http3.is_empty();
    let serving = async {
        let draining = async {
            worker.stop.drain.cancelled().await;
            worker.sweep.drain();
        };
        tokio::join!(
            accept_all(&worker, first, more),
            stream::listen(&worker),
            http3::listen(&worker, http3),
            draining
        );
        worker.tracker.close();
        worker.tracker.wait().await;
    };

    tokio::select! {
        () = serving => {}
        // The kernel ends TCP connections, but QUIC clients must be told.
        () = worker.stop.cut.cancelled() => if has_http3 {
            tokio::time::sleep(http3::CLOSE_TIMEOUT).await;
        },
    }

    sweeping.abort();
    answering.abort();
    banning.abort();
    asking.inspect(JoinHandle::abort);
    probing.inspect(JoinHandle::abort);
    connecting.inspect(JoinHandle::abort);
}

/// Registers a socket with the event loop that it is called on.
pub(crate) fn register(door: Door) -> io::Result<Door<TcpListener>> {
    let Door { scheme, listener, closed } = door;
    keepalive::set_for_clients(&listener);
    Ok(Door { scheme, listener: TcpListener::from_std(listener)?, closed })
}

/// Accepts from all sockets, those that come later as well, until the drain.
async fn accept_all(worker: &Rc<Worker>, first: Vec<Door<TcpListener>>, mut more: UnboundedReceiver<Door>) {
    tokio::select! {
        () = worker.stop.opened.cancelled() => {}
        () = starting::serve(worker, &first) => {}
        // Whoever waits then is another process's.
        () = worker.stop.drain.cancelled() => return,
    }
    let mut accepting: FuturesUnordered<_> = first.into_iter().map(|door| accept(worker, door)).collect();
    loop {
        tokio::select! {
            biased;
            () = worker.stop.drain.cancelled() => break,
            Some(door) = more.recv() => match register(door) {
                Ok(door) => accepting.push(accept(worker, door)),
                Err(fault) => tracing::error!(%fault, "a worker cannot listen on an additional port"),
            },
            Some(()) = accepting.next() => {}
        }
    }
    while accepting.next().await.is_some() {}
}

/// Accepts until closed or the drain, then takes what the kernel has already let in: closing the socket would
/// reset it.
async fn accept(worker: &Rc<Worker>, door: Door<TcpListener>) {
    let Door { scheme, listener, closed } = door;
    let mut pacer = AcceptPacer::new(scheme == Scheme::Https);
    let mut keepalive = keepalive::OfListener::default();
    loop {
        let accepted = tokio::select! {
            biased;
            () = worker.stop.drain.cancelled() => break,
            () = closed.cancelled() => break,
            accepted = listener.accept() => accepted.and_then(|(socket, peer)| Ok((outside_reserve(socket)?, peer))),
        };
        match accepted {
            Ok((socket, peer)) => {
                keepalive.follow(&listener, &socket);
                start(worker, scheme, socket, peer);
            }
            Err(fault) if is_of_one_connection(&fault) => {}
            Err(fault) => {
                tracing::warn!(listener = %scheme, %fault, "cannot accept connections; retrying");
                tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
            }
        }
        pacer = pacer.with_connection_limit(worker.limits().connections);
        pacer.accepted().await;
    }
    // The task's budget would end it long before the queue does.
    for _ in 0..QUEUED_MAX {
        let Some(Ok((socket, peer))) = unconstrained(listener.accept()).now_or_never() else { break };
        start(worker, scheme, socket, peer);
    }
}

/// Connections that are taken at the end: as many as wait for a socket. A copy of it elsewhere may take more.
const QUEUED_MAX: usize = 4_096;

/// Descriptors may be out; others' connections will free some.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(50);

pub(super) fn is_of_one_connection(fault: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(fault.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset)
}

/// Each connection is a task of its own: a panic ends that one alone.
pub(super) fn start(worker: &Rc<Worker>, scheme: Scheme, socket: TcpStream, peer: std::net::SocketAddr) {
    match ConnectionPermit::admit(worker, scheme) {
        Some(open) => {
            worker.tracker.spawn_local(connection::serve(worker.clone(), open, socket, peer));
        }
        None if scheme == Scheme::Http => reject_overloaded(worker, socket),
        None => {}
    }
}

/// In a flood most connections are closed without a response: rejecting must cost less than serving.
fn reject_overloaded(worker: &Rc<Worker>, socket: TcpStream) {
    let turned = worker.turned_away.clone();
    if Rc::strong_count(&turned) <= TURNED_AWAY_MAX {
        tokio::task::spawn_local(async move {
            connection::reject_overloaded(socket).await;
            drop(turned);
        });
    }
}

/// Connections being told at the same time, per worker, that there are too many.
const TURNED_AWAY_MAX: usize = 64;
