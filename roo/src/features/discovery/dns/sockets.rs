//! The UDP and TCP sockets of the DNS listener.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};

/// How often the system is asked for a port that is free for both protocols.
const PORT_ATTEMPTS: usize = 16;

/// Two sockets on one address.
#[derive(Debug)]
pub(crate) struct DnsSockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
}

impl DnsSockets {
    /// Binds both. Port 0 picks the same free port for both.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        let attempt = || {
            let tcp = TcpListener::bind(address)?;
            Ok(Self { udp: UdpSocket::bind(tcp.local_addr()?)?, tcp })
        };
        let retries = if address.port() == 0 { PORT_ATTEMPTS } else { 0 };
        (0..retries).fold(attempt(), |bound, _| bound.or_else(|_| attempt()))
    }
}
