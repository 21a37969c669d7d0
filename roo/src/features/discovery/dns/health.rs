//! The instances that accept no connection from this node's proxy, or fail its health check.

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
            while sender.send(Arc::new(control.unhealthy_addresses())).is_ok() {
                task::tick(POLL_INTERVAL).await;
            }
        });
    }
    receiver
}
