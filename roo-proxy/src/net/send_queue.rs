//! Asks the kernel what the peer of a TCP socket has not acknowledged.
//!
//! It uses sock_diag(7), because `SIOCOUTQ` and `TCP_INFO` need unsafe code. A query takes several system calls.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use bytes::Buf;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use socket2::SockRef;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
const REQUEST_BYTES: u32 = 72;

/// Offsets in the response, which is an `nlmsghdr` and an `inet_diag_msg`.
const TYPE_AT: usize = 4;
const STATE_AT: usize = 17;
const RETRANSMISSIONS_AT: usize = 19;
const WRITE_QUEUE_AT: usize = 76;
const RESPONSE_BYTES: usize = 88;

pub(crate) struct SendQueue {
    /// What was written, and what the peer has not acknowledged.
    pub(crate) bytes: u32,
    /// Consecutive retransmissions or probes without an acknowledgement. A peer with a closed window acknowledges probes.
    pub(crate) unanswered: u8,
}

impl SendQueue {
    /// # Errors
    ///
    /// `NotConnected` if the connection has ended. Any other error if the kernel or a sandbox has no sock_diag.
    pub(crate) fn of(socket: &impl AsFd) -> io::Result<SendQueue> {
        let socket = SockRef::from(socket);
        let local = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
        let peer = socket.peer_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
        let request = request(local, peer);
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let kernel =
            rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(netlink::SOCK_DIAG))?;

        // The kernel responds within the `send`.
        let mut response = [0_u8; RESPONSE_BYTES];
        rustix::net::send(&kernel, &request, SendFlags::empty())?;
        rustix::net::recv(&kernel, &mut response[..], RecvFlags::empty())?;

        if !response[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes()) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        if response[STATE_AT] == TCP_LISTEN {
            return Err(io::ErrorKind::NotConnected.into());
        }
        Ok(SendQueue { bytes: (&response[WRITE_QUEUE_AT..]).get_u32_ne(), unanswered: response[RETRANSMISSIONS_AT] })
    }
}

fn request(local: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let family = if local.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let mut bytes = Vec::new();

    // `nlmsghdr`, without a sequence number or a port ID.
    bytes.extend(REQUEST_BYTES.to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    bytes.extend([0; 8]);

    // `inet_diag_req_v2`, without extensions and for all states.
    bytes.extend([family.as_raw() as u8, IPPROTO_TCP, 0, 0]);
    bytes.extend([0xff; 4]);

    // `inet_diag_sockid`, for any interface and any cookie.
    bytes.extend(local.port().to_be_bytes());
    bytes.extend(peer.port().to_be_bytes());
    bytes.extend(padded(local.ip()));
    bytes.extend(padded(peer.ip()));
    bytes.extend([0; 4]);
    bytes.extend([0xff; 8]);
    bytes
}

fn padded(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_queue_fills_while_the_peer_does_not_read() -> io::Result<()> {
        for (listening, dialed) in [("127.0.0.1:0", "127.0.0.1"), ("[::]:0", "::1"), ("[::]:0", "127.0.0.1")] {
            let listener = TcpListener::bind(listening).await?;
            let _peer = TcpStream::connect((dialed, listener.local_addr()?.port())).await?;
            let (socket, _) = listener.accept().await?;
            assert_eq!(SendQueue::of(&socket)?.bytes, 0);

            socket.writable().await?;
            while socket.try_write(&[0; 65_536]).is_ok() {}
            assert!(SendQueue::of(&socket)?.bytes > 0, "{dialed} to {listening}");
        }
        Ok(())
    }
}
