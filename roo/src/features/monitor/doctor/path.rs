//! Finds out whether small and full-size packets reach a node's Raft port.
//!
//! A probe sends the start of a TLS record on a connection of its own, and closes its side. The peer closes in turn once
//! all bytes have arrived. A large call on the shared peer connection would instead stall heartbeats on a broken path.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use rustix::net::sockopt;
use serde::{Deserialize, Serialize};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;

/// For connecting, and again for the peer's close.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// The header of a TLS handshake record of 16,384 bytes.
const RECORD_HEADER: [u8; 5] = [22, 3, 1, 0x40, 0];
/// Less than the record, so that it stays incomplete.
const PAYLOAD_MAX: usize = 16_000;
/// The packet sizes that are tried when full-size packets are lost, largest first. The last is the IPv4 minimum.
const SIZES: [u32; 8] = [8950, 1500, 1450, 1400, 1350, 1280, 1200, 576];

/// The state of the network path to a node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Path {
    /// `mtu` is that of the route to the node.
    Clear { mtu: u32 },
    /// No connection can be made.
    Unreachable { reason: String },
    /// Connections are accepted, but nothing comes back.
    Unresponsive,
    /// Full-size packets are lost, while those of `passing` bytes arrive.
    BlackHole { mtu: u32, passing: u32 },
}

/// Probes `address`, which is `host:port`.
pub(super) async fn probe(address: &str) -> Path {
    let (address, stream) = match connect_to_any(address).await {
        Ok(connected) => connected,
        Err(error) => return Path::Unreachable { reason: error.to_string() },
    };
    let mtu = if address.is_ipv4() { sockopt::ip_mtu(&stream) } else { sockopt::ipv6_mtu(&stream) }.unwrap_or(0);
    if delivers_segment(stream).await {
        return Path::Clear { mtu };
    }
    // Full size is tried again beside the smaller sizes, so that a node that was only slow is not reported.
    let sizes: Vec<Option<u32>> =
        [None].into_iter().chain(SIZES.into_iter().filter(|size| *size < mtu).map(Some)).collect();
    let probes: Vec<_> = sizes.iter().map(|size| passes(address, *size)).collect();
    match sizes.iter().zip(join_all(probes).await).find(|(_, passes)| *passes) {
        Some((None, _)) => Path::Clear { mtu },
        Some((Some(passing), _)) => Path::BlackHole { mtu, passing: *passing },
        None => Path::Unresponsive,
    }
}

async fn connect_to_any(address: &str) -> io::Result<(SocketAddr, TcpStream)> {
    let connecting = async {
        let mut error = io::Error::other("the name has no address");
        for address in lookup_host(address).await? {
            match connect(address, None).await {
                Ok(stream) => return Ok((address, stream)),
                Err(failed) => error = failed,
            }
        }
        Err(error)
    };
    timeout(STEP_TIMEOUT, connecting).await.unwrap_or_else(|_| Err(io::Error::other("the connection timed out")))
}

/// Connects with packets of at most `size` bytes, or as large as the route allows.
async fn connect(address: SocketAddr, size: Option<u32>) -> io::Result<TcpStream> {
    let (socket, headers) = if address.is_ipv4() { (TcpSocket::new_v4()?, 40) } else { (TcpSocket::new_v6()?, 60) };
    if let Some(size) = size {
        SockRef::from(&socket).set_tcp_mss(size - headers)?;
    }
    socket.connect(address).await
}

async fn passes(address: SocketAddr, size: Option<u32>) -> bool {
    match timeout(STEP_TIMEOUT, connect(address, size)).await {
        Ok(Ok(stream)) => delivers_segment(stream).await,
        _ => false,
    }
}

/// Whether one full segment arrives. Several would be merged by segmentation offload, which skips MTU checks on virtual links.
async fn delivers_segment(mut stream: TcpStream) -> bool {
    let segment = SockRef::from(&stream).tcp_mss().map_or(PAYLOAD_MAX, |bytes| bytes as usize);
    let mut payload = RECORD_HEADER.to_vec();
    payload.resize(segment.clamp(RECORD_HEADER.len(), PAYLOAD_MAX), 0);
    let exchange = async {
        stream.write_all(&payload).await?;
        stream.shutdown().await?;
        stream.read(&mut [0; 64]).await
    };
    // A reset is a response too.
    timeout(STEP_TIMEOUT, exchange).await.is_ok()
}
