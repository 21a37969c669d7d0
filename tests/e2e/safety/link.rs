//! A TCP relay in front of a node's Raft port, which can make the node lag.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::support::Result;

const SLOW_BYTES_PER_SECOND: f64 = 2e6;

#[derive(Clone, Copy, PartialEq)]
pub enum Speed {
    Full,
    Slow,
    Stalled,
}

pub struct Link {
    pub address: SocketAddr,
    speed: watch::Sender<Speed>,
    _task: AbortOnDropHandle<()>,
}

impl Link {
    pub async fn to(target: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind((target.ip(), 0)).await?;
        let (address, (speed, speeds)) = (listener.local_addr()?, watch::channel(Speed::Full));
        let task = tokio::spawn(async move {
            while let Ok((peer, _)) = listener.accept().await {
                tokio::spawn(relay(peer, target, speeds.clone()));
            }
        });
        Ok(Self { address, speed, _task: AbortOnDropHandle::new(task) })
    }

    /// Sets the speed of data to the node.
    pub fn set(&self, speed: Speed) {
        self.speed.send_replace(speed);
    }
}

async fn relay(mut peer: TcpStream, target: SocketAddr, mut speeds: watch::Receiver<Speed>) -> Result<()> {
    let mut node = TcpStream::connect(target).await?;
    peer.set_nodelay(true).and(node.set_nodelay(true))?;
    let ((mut from_peer, mut to_peer), (mut from_node, mut to_node)) = (peer.split(), node.split());
    let inbound = async {
        let mut buffer = vec![0; 32 << 10];
        while let bytes @ 1.. = from_peer.read(&mut buffer).await? {
            let speed = *speeds.wait_for(|speed| *speed != Speed::Stalled).await?;
            if speed == Speed::Slow {
                tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND)).await;
            }
            to_node.write_all(&buffer[..bytes]).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = inbound => result,
        _ = tokio::io::copy(&mut from_node, &mut to_peer) => Ok(()),
    }
}
