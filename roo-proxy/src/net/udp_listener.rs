//! The UDP sockets of HTTP/3: one per worker and HTTPS address, sharing the port by `SO_REUSEPORT`.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use roo_route::Scheme;
use socket2::{Domain, SockRef, Socket, Type};

use super::listener::{BindError, Bound, Listeners};

/// One socket carries all connections of a worker. The kernel caps this at `net.core.rmem_max` and `wmem_max`.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

impl Listeners {
    /// Enables HTTP/3 on the `inherited` sockets. If there are none, binds the address of each HTTPS listener for UDP.
    ///
    /// # Errors
    ///
    /// If an address is in use or not permitted.
    pub fn with_http3(mut self, inherited: Vec<UdpSocket>) -> Result<Listeners, BindError> {
        self.http3 = inherited;
        if self.http3.is_empty() {
            for bound in self.bound.iter().filter(|bound| bound.scheme == Scheme::Https) {
                let error = |source| BindError { scheme: Scheme::Https, address: bound.address, source };
                self.http3.extend(bind(bound, self.workers()).map_err(error)?);
            }
        }
        for socket in self.http3.iter().map(SockRef::from) {
            // Smaller buffers only lose more packets under load.
            let _ =
                (socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES), socket.set_send_buffer_size(SOCKET_BUFFER_BYTES));
        }
        Ok(self)
    }

    /// The addresses of the HTTP/3 sockets, each once.
    pub fn http3(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<_> = self.http3.iter().filter_map(|socket| socket.local_addr().ok()).collect();
        addresses.sort();
        addresses.dedup();
        addresses
    }
}

fn bind(tcp: &Bound, workers: usize) -> io::Result<Vec<UdpSocket>> {
    let bind_one = |is_shared| {
        let socket = Socket::new(Domain::for_address(tcp.address), Type::DGRAM, None)?;
        if let Some(listener) = tcp.sockets.first().filter(|_| tcp.address.is_ipv6()) {
            socket.set_only_v6(SockRef::from(listener).only_v6()?)?;
        }
        socket.set_reuse_port(is_shared)?;
        socket.bind(&tcp.address.into())?;
        Ok(UdpSocket::from(socket))
    };
    // With `SO_REUSEPORT`, a socket would silently join those of another process.
    drop(bind_one(false)?);
    (0..workers).map(|_| bind_one(true)).collect()
}
