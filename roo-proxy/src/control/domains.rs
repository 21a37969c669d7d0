//! Customer domains: handshakes for unknown names, and the endpoints of `domains.ask`.

use roo_route::{HostName, HostPattern};
use tokio::sync::{mpsc, oneshot};

use super::Control;
use crate::worker::domains::{DomainQuery, DomainRequest, DomainVerdict};

impl Control {
    /// Sets where handshakes for unknown names are sent while a route has `domains.ask`. If the channel is full, they are
    /// refused. Only the first call counts.
    pub fn send_domain_requests_to(&self, requests: mpsc::Sender<DomainRequest>) {
        self.0.domains.requests.get_or_init(|| requests);
    }

    /// Asks the `domains.ask` endpoint of `host` about `name`, for at most two seconds.
    pub async fn ask_domain(&self, host: &HostPattern, name: &HostName) -> DomainVerdict {
        let (reply, verdict) = oneshot::channel();
        // If it is not sent, `reply` is dropped.
        drop(self.0.domains.questions.send(DomainQuery { host: host.clone(), name: name.clone(), reply }).await);
        verdict.await.unwrap_or(DomainVerdict::Unavailable("the route has no domains.ask"))
    }
}
