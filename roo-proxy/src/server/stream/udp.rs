//! UDP sessions: the datagrams of one client address and port go to one instance, through a socket of their own.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roo_route::Transport;
use roo_util::LogThrottle;
use rustix::io::Errno;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::closed;
use super::record::{Direction, Record, UDP_SESSIONS_DEFAULT, count_drop, open_connections};
use super::udp_queue::Queue;
use super::udp_socket::{Flow, PortSocket};
use crate::codec::proxy_protocol::Ends;
use crate::forward::pick::Picked;
use crate::forward::report::record_connect_error;
use crate::forward::{stream, wake};
use crate::message::failure::Failure;
use crate::router::Entry;
use crate::telemetry::access_log::End;
use crate::upstream::connection::ConnectError;
use crate::worker::Worker;
use crate::worker::stream_ports::Port;

const IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Once a DNS query has a response. Clients use a new port for each query, and would use up all sessions.
const DNS_IDLE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);
const DNS_PORT: u16 = 53;
/// How soon a session notices that its route, its instance or its port is gone.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an ICMP port unreachable may take, and the pause after one. Linux sends about one per second.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(200);
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
const DATAGRAM_BYTES_MAX: usize = 65_535;
/// The node's UDP sessions are limited to its connection limit divided by this, which leaves descriptors for TCP.
const CONNECTIONS_PER_SESSION: usize = 4;

struct Listener {
    worker: Rc<Worker>,
    port: Arc<Port>,
    socket: PortSocket,
    sessions: RefCell<HashMap<Flow, Weak<Session>>>,
    /// For both directions; never borrowed across an await.
    buffer: RefCell<Vec<u8>>,
    /// For the warning that no session is free.
    warnings: LogThrottle,
}

struct Session {
    listener: Rc<Listener>,
    flow: Flow,
    record: Record,
    upstream: OnceCell<UdpSocket>,
    queue: RefCell<Queue>,
    active_at: Cell<Instant>,
    /// Whether a send has reported an ICMP port unreachable.
    is_refused: Cell<bool>,
}

/// Receives the datagrams of clients until the port is closed.
pub(super) async fn receive(worker: Rc<Worker>, port: Arc<Port>, socket: PortSocket) {
    let buffer = RefCell::new(vec![0; DATAGRAM_BYTES_MAX]);
    let listener = Rc::new(Listener {
        worker,
        port,
        socket,
        sessions: RefCell::default(),
        buffer,
        warnings: LogThrottle::default(),
    });
    let mut closed = pin!(closed(&listener.worker, &listener.port));
    loop {
        tokio::select! {
            biased;
            () = &mut closed => return,
            _ = listener.socket.readable() => listener.take_datagram(),
        }
        consume_budget().await;
    }
}

impl Listener {
    fn take_datagram(self: &Rc<Self>) {
        let mut buffer = self.buffer.borrow_mut();
        let Ok((length, flow)) = self.socket.try_receive(&mut buffer) else { return };
        let known = self.sessions.borrow().get(&flow).and_then(Weak::upgrade);
        if let Some(session) = known.or_else(|| self.start_session(flow)) {
            session.send(&buffer[..length]);
        }
    }

    fn entry(&self) -> Option<Arc<Entry>> {
        let port = (Transport::Udp, self.port.address.port());
        self.port.use_service().or_else(|| self.worker.shared.routes.load().find_stream(port, None).cloned())
    }

    fn start_session(self: &Rc<Self>, flow: Flow) -> Option<Rc<Session>> {
        self.worker.resume_sweeps();
        let shared = &self.worker.shared;
        let max = (self.worker.limits().connections / CONNECTIONS_PER_SESSION).max(1);
        let is_full = shared.stream_ports.sessions.load(Ordering::Relaxed) >= max;
        let ends = Ends::new(flow.client, self.port.address);
        let entry = self.entry()?;
        let Some(record) = Record::admit(&self.worker, entry.clone(), Transport::Udp, ends, is_full) else {
            count_drop(&entry, Direction::Received);
            self.warn_if_full(&entry, is_full.then_some(max));
            return None;
        };
        shared.stream_ports.sessions.fetch_add(1, Ordering::Relaxed);
        let session = Rc::new(Session {
            listener: self.clone(),
            flow,
            record,
            upstream: OnceCell::new(),
            queue: RefCell::default(),
            active_at: Cell::new(Instant::now()),
            is_refused: Cell::new(false),
        });
        self.sessions.borrow_mut().insert(flow, Rc::downgrade(&session));
        let own = session.clone();
        self.worker.tracker.spawn_local(async move { own.record.run(pin!(own.run())).await });
        Some(session)
    }

    /// A UDP client cannot see that it was refused. `node_limit` is set if the node has reached it.
    fn warn_if_full(&self, entry: &Entry, node_limit: Option<usize>) {
        let route_limit = entry.route.settings().stream.and_then(|stream| stream.max_connections);
        let route_limit = route_limit.unwrap_or(UDP_SESSIONS_DEFAULT) as usize;
        let (limit, setting) = match node_limit {
            Some(limit) => (limit, "--connections"),
            None if open_connections(entry) >= route_limit => (route_limit, "the route's max_connections"),
            None => return,
        };

        if self.warnings.allows() {
            tracing::warn!(
                route = %entry.origin, limit,
                "all UDP sessions are in use, so datagrams of new clients are dropped; \
                 lower the route's idle_timeout, or raise {setting}"
            );
        }
    }
}

impl Session {
    /// Passes a client's datagram on. It is dropped if there is no room.
    fn send(&self, datagram: &[u8]) {
        self.active_at.set(Instant::now());
        let node_bytes = &self.record.worker.shared.stream_ports.queued_bytes;
        match self.upstream.get() {
            Some(upstream) => self.account(SockRef::from(upstream).send(datagram)),
            None if self.queue.borrow_mut().push(datagram, node_bytes) => {}
            None => count_drop(&self.record.entry, Direction::Received),
        }
    }

    /// Records the result of sending a datagram to the upstream.
    fn account(&self, sent: io::Result<usize>) {
        match sent {
            Ok(bytes) => self.record.received(bytes),
            Err(error) => {
                self.is_refused.set(self.is_refused.get() || is_refusal(&error));
                count_drop(&self.record.entry, Direction::Received);
            }
        }
    }

    fn next_queued(&self) -> Option<Box<[u8]>> {
        self.queue.borrow_mut().pop(&self.record.worker.shared.stream_ports.queued_bytes)
    }

    async fn run(&self) -> Result<(), &'static str> {
        let (worker, entry) = (&self.record.worker, &self.record.entry);
        let wake_deadline = wake::deadline(worker, entry);
        let _in_use = self.record.wake().await?;
        let (socket, picked) = loop {
            let connected = Box::pin(stream::connect_udp(worker, entry, self.flow.client))
                .await
                .map_err(|failure| failure.reason())?;
            // A task that has just started may not have bound its port yet.
            if wake_deadline.is_none_or(|deadline| deadline <= Instant::now()) || self.send_first(&connected.0).await {
                break connected;
            }
            tokio::time::sleep(RESEND_INTERVAL).await;
        };
        self.record.connected(&picked);
        // The queue can exceed the send buffer. What arrives meanwhile joins the queue, and so keeps its order.
        while let Some(datagram) = self.next_queued() {
            self.account(match SockRef::from(&socket).send(&datagram) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => socket.send(&datagram).await,
                sent => sent,
            });
        }
        let upstream = self.upstream.get_or_init(|| socket);
        let is_reachable = self.relay(upstream, &picked).await;
        if !is_reachable {
            record_connect_error(picked.instance(), &ConnectError::Refused(Errno::CONNREFUSED.into()));
            stream::report(worker, entry, &picked, Some(Failure::Refused));
        }
        self.record.end.set(if is_reachable { End::Whole } else { End::Broken });
        Ok(())
    }

    /// Sends the oldest queued datagram. Returns `false`, and keeps it queued, if the instance refuses it.
    async fn send_first(&self, upstream: &UdpSocket) -> bool {
        let Some(Ok(bytes)) = self.queue.borrow().first().map(|first| SockRef::from(upstream).send(first)) else {
            return true;
        };
        let ready = tokio::time::timeout(REFUSAL_TIMEOUT, upstream.ready(Interest::READABLE | Interest::ERROR)).await;
        if matches!(ready, Ok(Ok(ready)) if ready.is_error()) && take_refusal(upstream) {
            return false;
        }
        self.next_queued();
        self.record.received(bytes);
        self.active_at.set(Instant::now());
        true
    }

    /// Passes responses on until the session ends. Returns whether the instance was reachable.
    async fn relay(&self, upstream: &UdpSocket, picked: &Picked) -> bool {
        let worker = &self.record.worker;
        let entry = &self.record.entry;
        let idle = entry.route.idle_timeout.unwrap_or(IDLE_TIMEOUT_DEFAULT);
        let is_dns = self.listener.port.address.port() == DNS_PORT
            || upstream.peer_addr().is_ok_and(|address| address.port() == DNS_PORT);
        let idle_after_response =
            entry.route.idle_timeout.unwrap_or(if is_dns { DNS_IDLE_TIMEOUT_DEFAULT } else { idle });

        let mut timer = pin!(tokio::time::sleep(idle.min(CHECK_INTERVAL)));
        let mut has_answered = false;
        let mut is_closing = false;
        let mut is_first_check = true;
        while !self.is_refused.get() {
            tokio::select! {
                ready = upstream.ready(Interest::READABLE | Interest::ERROR) => {
                    if ready.is_ok_and(|ready| ready.is_error()) && take_refusal(upstream) {
                        return false;
                    }
                    match self.respond(upstream) {
                        Ok(()) if !std::mem::replace(&mut has_answered, true) => stream::report(worker, entry, picked, None),
                        Err(error) if is_refusal(&error) => return false,
                        _ => {}
                    }
                    consume_budget().await;
                }
                () = &mut timer => {
                    if self.is_refused.get() {
                        return false;
                    }
                    // Many servers never reply, such as syslog and StatsD. A refusal would have arrived by now.
                    if std::mem::take(&mut is_first_check) && !has_answered {
                        stream::report(worker, entry, picked, None);
                    }

                    let idle = if has_answered { idle_after_response } else { idle };
                    let now = Instant::now();
                    let expires = self.active_at.get() + idle;
                    let is_routed = self.listener.entry().is_some_and(|current| current.id == entry.id);
                    if is_closing || expires <= now || !is_routed || !stream::is_in_rotation(worker, entry, picked) {
                        return true;
                    }
                    // One more interval for the responses that are under way.
                    is_closing = worker.stop.drain.is_cancelled();
                    timer.as_mut().reset(expires.min(now + CHECK_INTERVAL));
                }
            }
        }
        false
    }

    fn respond(&self, upstream: &UdpSocket) -> io::Result<()> {
        let mut buffer = self.listener.buffer.borrow_mut();
        let length = upstream.try_recv(&mut buffer)?;
        self.active_at.set(Instant::now());
        match self.listener.socket.send(&buffer[..length], self.flow) {
            Ok(bytes) => self.record.sent(bytes),
            Err(_) => count_drop(&self.record.entry, Direction::Sent),
        }
        Ok(())
    }
}

/// An ICMP port unreachable, or a firewall's reject. Other errors lose only one datagram, such as one that exceeds the MTU of
/// a later link; see udp(7).
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::HostUnreachable)
}

/// Clears the socket's pending error, and returns whether it was a refusal.
fn take_refusal(upstream: &UdpSocket) -> bool {
    // `WouldBlock` makes tokio clear the readiness.
    let take_error = || upstream.take_error()?.ok_or_else(|| io::Error::from(io::ErrorKind::WouldBlock));
    upstream.try_io(Interest::ERROR, take_error).is_ok_and(|error| is_refusal(&error))
}

impl Drop for Session {
    fn drop(&mut self) {
        self.listener.sessions.borrow_mut().remove(&self.flow);
        while self.next_queued().is_some() {
            count_drop(&self.record.entry, Direction::Received);
        }
        self.record.worker.shared.stream_ports.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}
