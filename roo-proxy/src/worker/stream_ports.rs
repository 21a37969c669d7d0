//! The open TCP and UDP ports, which all workers follow.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use roo_route::{Route, SERVICE_SUFFIX, Scheme, Transport};
use socket2::{Domain, Socket, Type};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::versioned::Snapshot;
use crate::net::listener::{Listeners, bind_list};
use crate::router::Entry;

/// The most ports that are opened on request.
const SERVICE_PORTS_MAX: usize = 1024;

/// The socket of a TCP or UDP route on its way from one process to another.
#[derive(Debug)]
pub struct StreamSocket {
    /// What it is for.
    pub transport: Transport,
    /// A listening TCP socket or a bound UDP socket.
    pub socket: OwnedFd,
}

/// A port that a TCP or UDP route needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamPortView {
    /// What it is for.
    pub transport: Transport,
    /// The address that is bound, or that cannot be.
    pub address: SocketAddr,
    /// Why it is not open. It is retried every second.
    pub error: Option<String>,
}

pub(crate) struct StreamPorts {
    pub(crate) open: watch::Sender<Vec<OpenPort>>,
    /// The addresses of `open`, for the address filter, which takes no lock.
    pub(crate) addresses: Snapshot<Vec<(Transport, SocketAddr)>>,
    pub(crate) failed: ArcSwap<Vec<StreamPortView>>,
    /// From the previous process.
    pub(crate) inherited: parking_lot::Mutex<Vec<StreamSocket>>,
    /// The UDP sessions of all routes.
    pub(crate) sessions: AtomicUsize,
    /// What they have queued until they have an upstream.
    pub(crate) queued_bytes: AtomicUsize,
    /// The addresses of the HTTPS listeners, on which routes open their ports too.
    pub(crate) ips: Vec<IpAddr>,
    /// The ports of the HTTPS listeners, and the one that is forwarded to them.
    pub(crate) https: Vec<u16>,
    pub(crate) workers: usize,
}

/// One bound address. Dropping it tells the workers to close their copies of the sockets.
pub(crate) struct OpenPort {
    /// Higher for a port that was opened later.
    pub(crate) id: u64,
    pub(crate) port: Arc<Port>,
    pub(crate) sockets: Vec<Socket>,
}

pub(crate) struct Port {
    pub(crate) transport: Transport,
    pub(crate) address: SocketAddr,
    /// Set for a port that was opened on request and leads to one service. Otherwise the route table decides.
    pub(crate) service: Option<Arc<Entry>>,
    /// Minutes since such a port was last used.
    pub(crate) idle_minutes: AtomicU32,
    pub(crate) closed: CancellationToken,
}

impl StreamPorts {
    pub(crate) fn new(listeners: &Listeners, public_https: Option<u16>) -> StreamPorts {
        let https = || listeners.addresses().filter(|(scheme, _)| *scheme == Scheme::Https).map(|(_, own)| own);
        let mut ips: Vec<_> = https().map(|address| address.ip()).collect();
        ips.sort();
        ips.dedup();
        StreamPorts {
            open: watch::Sender::default(),
            addresses: Snapshot::default(),
            failed: ArcSwap::default(),
            inherited: parking_lot::Mutex::default(),
            sessions: AtomicUsize::new(0),
            queued_bytes: AtomicUsize::new(0),
            ips,
            https: https().map(|address| address.port()).chain(public_https).collect(),
            workers: listeners.workers(),
        }
    }

    /// See [`Control::open_stream_port`](crate::Control::open_stream_port).
    pub(crate) fn open_for_service(&self, transport: Transport, ip: IpAddr, service: &str) -> io::Result<u16> {
        let url = format!("{transport}://{service}{SERVICE_SUFFIX}");
        let route: Route = url.parse().map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let open_in = |open: &mut Vec<OpenPort>| {
            let of_services = || open.iter().filter_map(|own| Some((&own.port, own.port.service.as_ref()?)));
            if let Some((port, _)) = of_services().find(|(port, entry)| port.address.ip() == ip && entry.route == route)
            {
                port.use_service();
                return Ok(port.address.port());
            }
            if of_services().count() >= SERVICE_PORTS_MAX {
                return Err(io::Error::other(format!("{SERVICE_PORTS_MAX} service ports are open already")));
            }
            let sockets = OpenPort::bind(transport, &[(ip, 0).into()], 1)?.into_iter().flatten().collect();
            let entry = Arc::new(Entry::for_subrequests(url.into(), route));
            let port = OpenPort::new(transport, sockets, Some(entry)).ok_or(io::ErrorKind::AddrNotAvailable)?;
            let number = port.port.address.port();
            open.push(port);
            Ok(number)
        };
        self.change(|open| Some(open_in(open))).unwrap_or_else(|| Err(io::ErrorKind::Other.into()))
    }

    /// Changes the open ports. The workers are woken only if they differ afterwards.
    pub(crate) fn change<T: Default>(&self, change: impl FnOnce(&mut Vec<OpenPort>) -> T) -> T {
        let mut result = T::default();
        self.open.send_if_modified(|open| {
            let state = |open: &[OpenPort]| (open.len(), open.last().map(|port| port.id));
            let before = state(open);
            result = change(open);
            let is_changed = before != state(open);
            if is_changed {
                self.addresses.store(open.iter().map(|own| (own.port.transport, own.port.address)).collect());
            }
            is_changed
        });
        result
    }
}

impl OpenPort {
    /// Binds all addresses or none. A TCP port gets a socket for each worker, a UDP port one.
    pub(crate) fn bind(transport: Transport, addresses: &[SocketAddr], workers: usize) -> io::Result<Vec<Vec<Socket>>> {
        if transport == Transport::Tcp {
            let bound = bind_list(Scheme::Http, addresses, workers).map_err(|error| error.source)?;
            return Ok(bound.into_iter().map(|bound| bound.sockets.into_iter().map(Socket::from).collect()).collect());
        }
        let has_v4 = addresses.iter().any(SocketAddr::is_ipv4);
        let bind = |address: &SocketAddr| {
            let socket = Socket::new(Domain::for_address(*address), Type::DGRAM, None)?;
            if address.is_ipv6() {
                socket.set_only_v6(has_v4)?;
            }
            socket.bind(&(*address).into())?;
            socket.set_nonblocking(true)?;
            Ok(vec![socket])
        };
        addresses.iter().map(bind).collect()
    }

    /// Call it inside [`StreamPorts::change`], so that ids ascend. `None` if there is no bound socket.
    pub(crate) fn new(transport: Transport, sockets: Vec<Socket>, service: Option<Arc<Entry>>) -> Option<OpenPort> {
        static ID: AtomicU64 = AtomicU64::new(1);
        let address = sockets.first()?.local_addr().ok()?.as_socket()?;
        let port =
            Port { transport, address, service, idle_minutes: AtomicU32::new(0), closed: CancellationToken::new() };
        Some(OpenPort { id: ID.fetch_add(1, Ordering::Relaxed), port: Arc::new(port), sockets })
    }
}

impl Port {
    /// The entry of a port that leads to one service. Counts as use.
    pub(crate) fn use_service(&self) -> Option<Arc<Entry>> {
        self.service.clone().inspect(|_| self.idle_minutes.store(0, Ordering::Relaxed))
    }
}

impl Drop for OpenPort {
    fn drop(&mut self) {
        self.port.closed.cancel();
    }
}
