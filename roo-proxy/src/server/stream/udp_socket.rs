//! The socket of a UDP port. A reply leaves from the address that the client wrote to, since clients drop any other.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use socket2::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Holds a burst while the worker is busy. The kernel caps this at `net.core.rmem_max`.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// Room for one `IP_PKTINFO` or `IPV6_PKTINFO` message.
const CONTROL_BYTES: usize = 64;

pub(super) struct PortSocket(UdpSocket);

/// A client, and the address that it writes to.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Flow {
    pub(super) client: SocketAddr,
    /// `None` if the socket has only one address.
    local: Option<IpAddr>,
}

impl PortSocket {
    pub(super) fn new(socket: Socket, address: SocketAddr) -> io::Result<PortSocket> {
        // A smaller buffer only loses more of a burst.
        let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
        match address.ip() {
            ip if !ip.is_unspecified() => {}
            IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            // This covers the IPv4 clients of the socket too.
            IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        UdpSocket::from_std(socket.into()).map(PortSocket)
    }

    pub(super) async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    /// The length and the flow of the next datagram.
    pub(super) fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, Flow)> {
        self.0.try_io(Interest::READABLE, || {
            let mut parts = [IoSliceMut::new(buffer)];
            let mut control = vec![0; CONTROL_BYTES];
            let message = recvmsg(self.0.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
            let client = message.address.as_ref().and_then(socket_address).ok_or(io::ErrorKind::InvalidData)?;
            Ok((message.bytes, Flow { client, local: message.cmsgs()?.find_map(destination) }))
        })
    }

    /// Fails instead of waiting for room.
    pub(super) fn send(&self, datagram: &[u8], flow: Flow) -> io::Result<usize> {
        let (parts, client) = ([IoSlice::new(datagram)], SockaddrStorage::from(flow.client));
        let send = |control: &[ControlMessage<'_>]| {
            sendmsg(self.0.as_raw_fd(), &parts, control, MsgFlags::empty(), Some(&client))
        };
        let sent = match flow.local {
            None => return Ok(send(&[])?),
            Some(IpAddr::V4(ip)) => {
                let source = in_addr { s_addr: u32::from_ne_bytes(ip.octets()) };
                send(&[ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                    ipi_ifindex: 0,
                    ipi_spec_dst: source,
                    ipi_addr: source,
                })])
            }
            Some(IpAddr::V6(ip)) => {
                let source = in6_addr { s6_addr: ip.octets() };
                send(&[ControlMessage::Ipv6PacketInfo(&in6_pktinfo { ipi6_addr: source, ipi6_ifindex: 0 })])
            }
        };
        // A broadcast or multicast address cannot be the source.
        Ok(sent.or_else(|_| send(&[]))?)
    }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::V4((*v4).into()));
    v4.or_else(|| {
        let v6 = address.as_sockaddr_in6()?;
        Some(std::net::SocketAddrV6::new(v6.ip(), v6.port(), 0, v6.scope_id()).into())
    })
}

fn destination(message: ControlMessageOwned) -> Option<IpAddr> {
    match message {
        ControlMessageOwned::Ipv4PacketInfo(info) => Some(info.ipi_addr.s_addr.to_ne_bytes().into()),
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(info.ipi6_addr.s6_addr.into()),
        _ => None,
    }
}
