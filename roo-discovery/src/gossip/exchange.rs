//! One exchange over TCP: the caller's versions, the listener's versions and newer records, the caller's newer records.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::Gossip;
use super::error::Error;
use super::message::{Frame, Message};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A further connection closes the oldest one.
const CONNECTIONS_MAX: usize = 128;
/// The pause after a socket error, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Exchanges with `peer`, a `host:port`. Of several addresses, a random one that works is used.
pub(super) async fn call(gossip: &Gossip, peer: &str) -> Result<(), Error> {
    let attempts = async {
        let mut addresses: Vec<SocketAddr> = lookup_host(peer).await?.collect();
        fastrand::shuffle(&mut addresses);
        let mut result = Err(Error::Io(io::Error::other("the name has no address")));
        for address in addresses {
            result = call_address(gossip, address).await;
            if result.is_ok() {
                break;
            }
        }
        result
    };
    timeout(EXCHANGE_TIMEOUT, attempts).await.unwrap_or(Err(Error::Timeout))
}

async fn call_address(gossip: &Gossip, address: SocketAddr) -> Result<(), Error> {
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.map_err(|_| Error::Timeout)??;
    stream.set_nodelay(true)?;
    let (local, peer) = socket_addresses(&stream)?;
    let mut channel = gossip.endpoint.call(stream).await?;
    let (asked, ours) = (gossip.now(), gossip.message(None, local));
    let own = ours.from;
    channel.send(Frame::State(ours)).await?;
    let theirs = state(channel.receive().await?)?;
    if theirs.from == own {
        return Err(Error::OwnAddress);
    }
    gossip.merge(&theirs, peer, asked);
    channel.send(gossip.answer(theirs, local)).await?;
    channel.receive().await.map(drop)
}

/// The local and the remote address.
fn socket_addresses(stream: &TcpStream) -> io::Result<(IpAddr, IpAddr)> {
    Ok((stream.local_addr()?.ip().to_canonical(), stream.peer_addr()?.ip().to_canonical()))
}

/// Answers other members, for ever.
pub(super) async fn serve(gossip: Arc<Gossip>, listener: TcpListener) {
    let mut connections: Vec<AbortOnDropHandle<()>> = Vec::new();
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            drop(connections.remove(0));
        }
        let gossip = gossip.clone();
        connections.push(AbortOnDropHandle::new(tokio::spawn(async move {
            match timeout(EXCHANGE_TIMEOUT, answer(&gossip, stream)).await {
                // The caller reports these.
                Ok(Ok(()) | Err(Error::Io(_))) | Err(_) => {}
                Ok(Err(error)) => gossip.warn(format!("refused gossip from {peer}: {error}")),
            }
        })));
    }
}

async fn answer(gossip: &Gossip, stream: TcpStream) -> Result<(), Error> {
    stream.set_nodelay(true)?;
    let (local, peer) = socket_addresses(&stream)?;
    let mut channel = gossip.endpoint.accept(stream).await?;
    let theirs = state(channel.receive().await?)?;
    let asked = gossip.now();
    channel.send(gossip.answer(theirs, local)).await?;
    gossip.merge(&state(channel.receive().await?)?, peer, asked);
    channel.send(Frame::Done).await
}

fn state(frame: Frame) -> Result<Message, Error> {
    match frame {
        Frame::State(message) => Ok(message),
        _ => Err(Error::Invalid("invalid gossip message: expected a state".to_owned())),
    }
}
