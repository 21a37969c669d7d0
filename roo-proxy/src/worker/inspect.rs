//! Answers queries about the connections of a worker.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use super::Worker;
use crate::net::connection_info::ConnectionInfo;
use crate::net::deadline::{Activity, Phase};
use crate::telemetry::live::{RequestFilter, RequestSample, TailBatch};
use crate::upstream::address::Address;
use crate::upstream::backlog::CloseRequest;

/// A client's connection.
#[derive(Clone, Debug, Serialize)]
pub struct ConnectionView {
    /// The client's end.
    pub peer: SocketAddr,
    /// `http` or `https`.
    pub listener: &'static str,
    /// `HTTP/1.1`, `HTTP/2` or `HTTP/3`; nothing before the handshake has settled it.
    pub protocol: Option<&'static str>,
    /// The version of TLS, if there is any.
    pub tls: Option<&'static str>,
    /// `handshake`, `idle`, `head`, `upstream`, `body`, `tunnel` or `closing`: what it is at, or waits for.
    pub state: &'static str,
    /// Seconds since it was accepted.
    pub age_seconds: u64,
    /// Requests so far.
    pub requests: u64,
    /// Requests under way.
    pub active: u32,
    /// Bytes on the wire, those of TLS included.
    pub received_bytes: u64,
    /// As `received_bytes`, the other way.
    pub sent_bytes: u64,
    /// The origin of the last request that had a route.
    pub route: Option<Arc<str>>,
    /// The worker that serves it.
    pub worker: usize,
}

/// A query from the control side for a worker's state, or a request from a worker.
pub(crate) enum WorkerQuery {
    Connections { limit: usize, reply: oneshot::Sender<Vec<ConnectionView>> },
    Idle { reply: oneshot::Sender<HashMap<Address, usize>> },
    CloseIdle { address: Address, request: CloseRequest },
    Ping { reply: oneshot::Sender<()> },
    FlushAccessLog { reply: oneshot::Sender<()> },
    RefreshSettings { reply: oneshot::Sender<()> },
    ClientAddresses { reply: oneshot::Sender<Vec<IpAddr>> },
    RetireClients { reply: oneshot::Sender<()> },
    HasRetiredTransfer { reply: oneshot::Sender<bool> },
    Tail { tail: u64, filter: RequestFilter, reply: oneshot::Sender<TailBatch> },
    Samples { reply: oneshot::Sender<Vec<Arc<RequestSample>>> },
}

/// Inquiries that wait for one worker.
pub(crate) const INQUIRIES_MAX: usize = 4;

/// Answers as long as anybody may ask.
pub(crate) async fn answer(worker: Rc<Worker>, mut queries: mpsc::Receiver<WorkerQuery>) {
    while let Some(query) = queries.recv().await {
        worker.suspension.request_sweep();

        // Whoever asked may have stopped waiting.
        match query {
            WorkerQuery::Connections { limit, reply } => drop(reply.send(connections(&worker, limit))),
            WorkerQuery::Idle { reply } => drop(reply.send(worker.pool.idle())),
            WorkerQuery::CloseIdle { address, request } => worker.pool.close_one(address, request),
            WorkerQuery::Ping { reply } => drop(reply),
            WorkerQuery::FlushAccessLog { reply } => {
                if let Some(journal) = &*worker.journal.borrow() {
                    journal.flush(reply);
                }
            }
            WorkerQuery::RefreshSettings { reply } => {
                worker.refresh_settings();
                drop(reply);
            }
            WorkerQuery::ClientAddresses { reply } => drop(reply.send(worker.ban_watchers.addresses())),
            WorkerQuery::RetireClients { reply } => {
                each_http_client(&worker, Activity::retire);
                drop(reply);
            }
            WorkerQuery::HasRetiredTransfer { reply } => drop(reply.send(has_retired_transfer(&worker))),
            WorkerQuery::Tail { tail, filter, reply } => drop(reply.send(worker.live.read(tail, &filter))),
            WorkerQuery::Samples { reply } => drop(reply.send(worker.live.reservoir.samples())),
        }
    }
}

/// Connections to upstreams and those of TCP routes have no [`ConnectionInfo`].
fn each_http_client(worker: &Worker, mut act: impl FnMut(&Activity)) {
    worker.sweep.each(|activity| {
        if activity.info().is_some() {
            act(activity);
        }
    });
}

fn has_retired_transfer(worker: &Worker) -> bool {
    let mut is_found = false;
    each_http_client(worker, |activity| {
        is_found |= activity.is_draining() && (activity.exchanges() > 0 || activity.phase() == Phase::Tunnel);
    });
    is_found
}

fn connections(worker: &Worker, limit: usize) -> Vec<ConnectionView> {
    let mut views = Vec::new();
    worker.sweep.each(|activity| {
        if let Some(info) = activity.info()
            && views.len() < limit
        {
            views.push(connection(worker, activity, info));
        }
    });
    views
}

fn connection(worker: &Worker, activity: &Activity, info: &ConnectionInfo) -> ConnectionView {
    let state = match activity.phase() {
        Phase::Untimed if info.protocol.get().is_none() => "handshake",
        Phase::Untimed => "closing",
        Phase::Idle => "idle",
        Phase::Head => "head",
        Phase::Exchange | Phase::Response if activity.waits_for_upstream() => "upstream",
        Phase::Exchange | Phase::Response => "body",
        Phase::Tunnel => "tunnel",
    };
    let (received_bytes, sent_bytes) = activity.bytes();
    ConnectionView {
        peer: info.peer,
        listener: info.scheme.as_str(),
        protocol: info.protocol.get(),
        tls: info.tls.get(),
        state,
        age_seconds: info.since.elapsed().as_secs(),
        requests: info.requests.get(),
        active: activity.exchanges(),
        received_bytes,
        sent_bytes,
        route: info.route.borrow().1.clone(),
        worker: worker.index,
    }
}
