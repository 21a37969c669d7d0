//! The handover of the HTTP/3 sockets to another process.

use std::io;
use std::net::UdpSocket;
use std::sync::atomic::Ordering;

use super::proxy::Proxy;

impl Proxy {
    /// As [`Proxy::sockets`], for [`Listeners::with_http3`](crate::Listeners::with_http3).
    ///
    /// # Errors
    ///
    /// If the system has no more file descriptors.
    pub fn http3_sockets(&self) -> io::Result<Vec<UdpSocket>> {
        self.http3_sockets.iter().map(UdpSocket::try_clone).collect()
    }

    /// Stops reading from the HTTP/3 sockets. Call it before [`Proxy::shutdown`] if another proxy serves them now: that
    /// one then gets all new connections, and forwards the packets of the open ones.
    pub fn hand_over_http3(&self) {
        self.control().0.http3.is_handed_over.store(true, Ordering::Relaxed);
    }
}
