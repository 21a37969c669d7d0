//! The state of one client connection.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;

use roo_route::Scheme;

use super::Worker;
use super::admission::banned::Banned;
use crate::codec::Request;
use crate::map::Map;
use crate::message::peer::Peer;
use crate::net::client_address::ClientAddress;
use crate::net::client_ip::behind;
use crate::net::deadline::Activity;
use crate::router::listener::Listener;
use crate::router::target::RecentHost;
use crate::tls::ClientTls;

/// What all requests of a connection share.
pub(crate) struct Client {
    pub(crate) worker: Rc<Worker>,
    pub(crate) peer: Peer,
    /// The host asked for last.
    pub(crate) recent: RecentHost,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) activity: Rc<Activity>,
    /// Requests that have come in.
    pub(crate) asked: Cell<u64>,
    pub(crate) permit: super::request_permit::LatestPermit,
    /// Each response that is read ahead holds a clone.
    pub(crate) read_aheads: std::cell::OnceCell<Rc<()>>,
    /// Whether it comes from a watched relay.
    pub(crate) is_from_relay: Cell<bool>,
    open: ConnectionPermit,
}

impl Client {
    pub(crate) fn new(
        worker: Rc<Worker>,
        open: ConnectionPermit,
        peer: Peer,
        activity: Rc<Activity>,
        tls: Option<ClientTls>,
    ) -> Rc<Client> {
        let (recent, asked, permit, read_aheads) = Default::default();
        let is_from_relay = Cell::new(false);
        let client =
            Rc::new(Client { worker, peer, recent, tls, activity, asked, permit, read_aheads, is_from_relay, open });

        client.refresh_trust();
        client.worker.open_clients.0.borrow_mut().insert(client.peer.id, Rc::downgrade(&client));
        client
    }

    /// Decides whether the peer is a trusted proxy.
    fn refresh_trust(&self) {
        let shared = &self.worker.shared;
        let address = self.peer.ends.source.ip();
        let is_trusted = shared.is_trusted_proxy(address);
        self.peer.trusted.set(is_trusted);
        self.is_from_relay.set(!is_trusted && shared.admission.relays.is_watched(address));
    }

    /// Whether it is connected to the dispatch listener.
    #[inline(always)]
    pub(crate) fn is_dispatch(&self) -> bool {
        self.open.is_dispatch
    }

    pub(crate) fn listener(&self) -> Listener {
        self.open.listener
    }

    /// The original client's address from the forwarding headers, if the peer is a trusted proxy.
    #[inline(always)]
    pub(crate) fn forwarded_ip(&self, request: &Request<'_>) -> Option<IpAddr> {
        let is_trusted = |address| self.worker.shared.is_trusted_proxy(address);
        let is_shared = |address| self.worker.shared.admission.is_shared_proxy(address);
        self.peer
            .trusted
            .get()
            .then(|| behind(self.peer.ends.source.ip(), &request.fields, is_trusted, is_shared))
            .flatten()
    }

    /// The address of the client, behind any trusted proxies.
    pub(crate) fn ip(&self, request: &Request<'_>) -> IpAddr {
        self.forwarded_ip(request).unwrap_or_else(|| self.peer.ends.source.ip())
    }

    /// The same for address lists.
    pub(crate) fn address(&self, request: &Request<'_>) -> ClientAddress {
        let forwarded = self.forwarded_ip(request);
        let ip = forwarded.unwrap_or_else(|| self.peer.ends.source.ip());
        self.worker.shared.client_of_request(ip, &request.fields, forwarded.is_some())
    }

    /// Whether a trusted proxy forwards the request for a banned client. Other clients' connections are closed instead.
    #[inline(always)]
    pub(crate) fn forwards_banned(&self, request: &Request<'_>) -> bool {
        let shared = &self.worker.shared;
        self.peer.trusted.get()
            && !shared.admission.bans.is_empty()
            && self.forwarded_ip(request).is_some_and(|address| shared.refuses_banned(address))
    }

    /// Runs a response until it ends, or until the client behind a trusted proxy is banned.
    pub(crate) async fn until_banned(&self, request: &Request<'_>, response: impl Future<Output = ()> + Unpin) {
        match self.forwarded_ip(request) {
            Some(address) => Banned::new(&self.worker, address).interrupt(response).await.unwrap_or_default(),
            None => response.await,
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.worker.pool.forget(self.peer.id);
        self.worker.links.forget(self.peer.id);
        self.worker.open_clients.0.borrow_mut().remove(&self.peer.id);
    }
}

/// The clients of one worker, by their peers' IDs.
#[derive(Default)]
pub(super) struct OpenClients(RefCell<Map<u64, Weak<Client>>>);

impl OpenClients {
    /// Applies a change of the trusted proxies to the open connections.
    pub(super) fn refresh_trust(&self) {
        self.0.borrow().values().filter_map(Weak::upgrade).for_each(|client| client.refresh_trust());
    }
}

/// Counts a connection towards the limit until it is dropped.
pub(crate) struct ConnectionPermit {
    worker: Rc<Worker>,
    pub(crate) scheme: Scheme,
    pub(crate) is_dispatch: bool,
    pub(crate) listener: Listener,
}

impl ConnectionPermit {
    /// Counts a connection, or nothing if there are too many.
    pub(crate) fn admit(worker: &Rc<Worker>, scheme: Scheme) -> Option<ConnectionPermit> {
        worker.resume_sweeps();
        let max = worker.limits().connections.max(1);
        let before = worker.shared.counts.connections.fetch_add(1, Ordering::Relaxed);
        worker.measures.open(scheme).increment(1.0);
        let open = ConnectionPermit { worker: worker.clone(), scheme, is_dispatch: false, listener: Listener::Main };
        (before < max).then_some(open)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let counts = &self.worker.shared.counts;
        counts.closed_connections.fetch_add(1, Ordering::Relaxed);
        counts.connections.fetch_sub(1, Ordering::Release);
        self.worker.measures.open(self.scheme).decrement(1.0);
    }
}

/// Boxes a future, so that its state does not enlarge the task of an idle connection. It takes a closure, since a future
/// that the caller builds keeps its space in the task.
pub(crate) fn boxed<F: Future>(part: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), part()))
}
