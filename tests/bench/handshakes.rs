//! Load of connections that bring one request each. Neither wrk nor h2load can make it: both come back with the ticket
//! of the connection before, and a resumed handshake needs no signature.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustls::HandshakeKind;
use tokio::task::JoinSet;

use crate::load::{self, Answers, IN_FLIGHT};
use crate::proxy::{Front, HOST};
use crate::support::https::Https;

/// Loads `front` for `duration` from a thread on the core of the load generators.
pub async fn run(front: &Front, duration: Duration) -> Result<Answers> {
    load::on_load_core(load(Https::trusting_by_x25519(&front.roots)?, front.https, duration)).await
}

async fn load(client: Https, address: SocketAddr, duration: Duration) -> Result<Answers> {
    let began = Instant::now();
    let mut clients = JoinSet::new();
    for _ in 0..IN_FLIGHT {
        let client = client.clone();
        clients.spawn(async move {
            let mut count = 0_u32;
            while began.elapsed() < duration {
                let kind = client.handshake(address, HOST).await?;
                ensure!(kind == HandshakeKind::Full, "a handshake was {kind:?}");
                count += 1;
            }
            Ok(count)
        });
    }
    let mut count = 0.0;
    while let Some(ended) = clients.join_next().await {
        count += f64::from(ended??);
    }
    Ok(Answers::new(count, count / began.elapsed().as_secs_f64()))
}
