//! Connects to instances that have had no visitor, so that an outage is found before one comes.

use std::sync::Arc;
use std::time::Duration;

use super::{Monitor, calls};

/// The question and the answer are empty.
const TOPIC: &str = "connect-instances/1";
/// Longer than the default connect timeout.
const TIMEOUT: Duration = Duration::from_secs(8);
/// A route's visitors have this long to make the first connection, which spares busy routes an additional one.
const IDLE_AFTER: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, (): ()| async move { monitor.control.connect_to_unready_instances().await });
}

pub(super) async fn connect_to_idle(monitor: Arc<Monitor>) {
    loop {
        tokio::time::sleep(IDLE_INTERVAL).await;
        monitor.control.connect_to_idle_instances(IDLE_AFTER).await;
    }
}

impl Monitor {
    /// Has each node connect to its instances that are not ready. The results are in the next attention list.
    pub(super) async fn connect_on_all_nodes(&self) {
        calls::ask_all::<()>(&self.store, TOPIC, &(), TIMEOUT).await;
    }
}
