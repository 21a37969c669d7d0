//! How much a new connection sends before the client's first acknowledgement.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use roo_proxy::Config;
use tokio::net::UdpSocket;

use super::client::{self, Client, request};
use super::{HOST, start};
use crate::bench::{loopback, until};
use crate::client::full;
use crate::upstream::Upstream;

/// Relays the datagrams of one client.
#[derive(Default)]
struct Link {
    drops_uplink: AtomicBool,
    /// What the server has sent since the uplink is dropped.
    unacknowledged_bytes: AtomicUsize,
}

impl Link {
    async fn relay(self: Arc<Self>, socket: UdpSocket, server: SocketAddr) {
        let client = socket.peek_sender().await.unwrap();
        let mut datagram = vec![0; 65_535];

        while let Ok((length, sender)) = socket.recv_from(&mut datagram).await {
            if !self.drops_uplink.load(Ordering::SeqCst) {
                let receiver = if sender == client { server } else { client };
                socket.send_to(&datagram[..length], receiver).await.unwrap();
            } else if sender == server {
                self.unacknowledged_bytes.fetch_add(length, Ordering::SeqCst);
            }
        }
    }
}

#[tokio::test]
async fn the_first_40_kb_of_a_response_need_no_acknowledgement() {
    let link = Arc::new(Link::default());
    let upstream = Upstream::serve({
        let link = link.clone();
        move |_| {
            link.drops_uplink.store(true, Ordering::SeqCst);
            async { http::Response::new(full(vec![0; 200_000])) }
        }
    });
    let upstream = upstream.await;
    let bench = start(Config::default());
    bench.routes(&[("shop.test:https", upstream.url())]);

    let socket = UdpSocket::bind(loopback()).await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(link.clone().relay(socket, bench.https));

    let client = Client::connect(&client::config(&bench.authority.pem()), address, HOST).await.unwrap();
    let mut download = client.open(&request("GET", HOST, "/", &[])).await;
    download.finish();

    // With quinn's default window of 12 KB, the probes after each timeout would need minutes to get there.
    until("40 KB are sent", || link.unacknowledged_bytes.load(Ordering::SeqCst) >= 40_000).await;
}
