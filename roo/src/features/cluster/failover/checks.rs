//! The health checks of `--failover-dns`, which every node makes when the leader asks.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, Uri};
use http_body_util::Full;
use roo_proxy::HEALTH_PATH;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Failover;
use super::plan::{Check, Health};
use crate::features::monitor::calls;
use crate::http_client::{ConnectError, Connection};

/// The request is the leader's report, and the response a list of [`Check`]s.
const TOPIC: &str = "failover/1";
const INTERVAL: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(failover: &Failover, health: &watch::Sender<Health>) {
    loop {
        let report = failover.report();
        let asking = calls::ask_all::<Vec<Check>>(&failover.store, TOPIC, &report, CALL_TIMEOUT);
        let counting = async {
            let checks: Vec<Check> = asking.await.by_node().into_values().flatten().collect();
            health.send_modify(|health| health.count(&checks, Instant::now()));
        };
        tokio::join!(counting, sleep(INTERVAL));
    }
}

pub(super) fn serve(failover: &Arc<Failover>) {
    let (weak, own_id) = (Arc::downgrade(failover), failover.store.status().node_id);
    failover.store.serve_calls(TOPIC, move |caller, request: Bytes| {
        let failover = weak.upgrade();
        async move {
            let failover = failover.ok_or("the node is stopping")?;
            if caller != own_id {
                *failover.report.lock() = postcard::from_bytes(&request).map_err(|error| error.to_string())?;
            }
            let addresses: HashSet<SocketAddr> = failover.config.names.iter().flat_map(|name| name.1.clone()).collect();
            let checks: Vec<Check> = join_all(addresses.into_iter().map(check)).await.into_iter().flatten().collect();
            postcard::to_vec(&checks).map(Bytes::from).map_err(|error| error.to_string())
        }
    });
}

/// `None` if this node has no route to the address, as to IPv6 from most containers.
async fn check(address: SocketAddr) -> Option<Check> {
    let checking = async {
        let connection = match Connection::open(address, None).await {
            Ok(connection) => connection,
            Err(ConnectError::Tcp(error))
                if matches!(error.kind(), ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable)
                    || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error()) =>
            {
                return None;
            }
            Err(error) => return Some(Err(error.to_string())),
        };
        // Without `Host`, so that no route can answer.
        let mut request = Request::new(Full::<Bytes>::default());
        *request.uri_mut() = Uri::from_static(HEALTH_PATH);
        Some(match connection.send(request).await {
            Ok(response) if response.status() == 200 => Ok(()),
            Ok(response) => Err(format!("status {}", response.status().as_u16())),
            Err(error) => Err(error.to_string()),
        })
    };
    let timed_out = |_| Some(Err(format!("no response within {} s", CHECK_TIMEOUT.as_secs())));
    Some((address, timeout(CHECK_TIMEOUT, checking).await.unwrap_or_else(timed_out)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::cluster::model::status::DnsFailover;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<Vec<DnsFailover>, Vec<Check>>(TOPIC);
    }
}
