//! The instances that this node's proxy considers unhealthy.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use roo_proxy::Control;
use tokio::sync::watch;

use crate::task;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) type Unhealthy = watch::Receiver<Arc<BTreeSet<SocketAddr>>>;

/// Follows the proxy, if there is one, until the receiver is dropped.
pub(super) fn follow(control: Option<Control>) -> Unhealthy {
    let (sender, receiver) = watch::channel(Arc::default());
    if let Some(control) = control {
        task::spawn(async move {
            while sender.send(Arc::new(unhealthy(&control).await)).is_ok() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
    }
    receiver
}

async fn unhealthy(control: &Control) -> BTreeSet<SocketAddr> {
    let upstreams = control.upstreams(usize::MAX).await;
    let failed = upstreams.iter().filter(|upstream| matches!(upstream.state, "ejected" | "unhealthy"));
    failed.filter_map(|upstream| upstream.address.parse().ok()).collect()
}
