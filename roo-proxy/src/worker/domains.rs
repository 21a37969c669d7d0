//! The messages about customer domains between the workers and the proxy's owner.

use std::sync::{Mutex, OnceLock};

use roo_route::{HostName, HostPattern};
use tokio::sync::{mpsc, oneshot};

use super::shared::Shared;

const QUESTIONS_MAX: usize = 256;

/// A handshake or an HTTP request waits for a name without a route. It looks the name up again when this is dropped.
#[derive(Debug)]
pub struct DomainRequest {
    name: HostName,
    _waiter: oneshot::Sender<()>,
}

impl DomainRequest {
    /// The SNI or the host.
    pub fn name(&self) -> &HostName {
        &self.name
    }
}

/// The response of a `domains.ask` endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DomainVerdict {
    /// Any 2xx.
    Approved,
    /// A 4xx that is about the name.
    Refused,
    /// Another status, such as a redirect or a server error.
    Unclear(u16),
    /// The service is scaled to zero, so it was not asked.
    Asleep,
    /// No response, and why.
    Unavailable(&'static str),
}

impl DomainVerdict {
    pub(crate) fn of(status: u16) -> DomainVerdict {
        match status {
            200..=299 => DomainVerdict::Approved,
            400 | 402 | 403 | 404 | 410 | 422 => DomainVerdict::Refused,
            _ => DomainVerdict::Unclear(status),
        }
    }
}

/// A request for the first worker: ask the endpoint of `host` about `name`.
pub(crate) struct DomainQuery {
    pub(crate) host: HostPattern,
    pub(crate) name: HostName,
    pub(crate) reply: oneshot::Sender<DomainVerdict>,
}

pub(crate) struct Domains {
    pub(crate) requests: OnceLock<mpsc::Sender<DomainRequest>>,
    pub(crate) questions: mpsc::Sender<DomainQuery>,
    /// The first worker takes it.
    pub(crate) receiver: Mutex<Option<mpsc::Receiver<DomainQuery>>>,
}

impl Default for Domains {
    fn default() -> Domains {
        let (questions, receiver) = mpsc::channel(QUESTIONS_MAX);
        Domains { requests: OnceLock::new(), questions, receiver: Mutex::new(Some(receiver)) }
    }
}

impl Shared {
    /// Passes an unknown name to the owner if any route has `domains.ask`. The result resolves once it has decided.
    pub(crate) fn request_domain(&self, sni: Option<&str>) -> Option<oneshot::Receiver<()>> {
        self.routes.load().asking_hosts().next()?;
        let (waiter, decided) = oneshot::channel();
        let request = DomainRequest { name: HostName::parse(sni?).ok()?, _waiter: waiter };
        self.domains.requests.get()?.try_send(request).ok().map(|()| decided)
    }
}

#[cfg(test)]
mod tests {
    use super::DomainVerdict::{self, Approved, Refused, Unclear};

    #[test]
    fn redirects_and_errors_neither_approve_nor_refuse() {
        let verdicts = [200, 204, 403, 404, 302, 401, 429, 503].map(DomainVerdict::of);
        let expected = [Approved, Approved, Refused, Refused, Unclear(302), Unclear(401), Unclear(429), Unclear(503)];
        assert_eq!(verdicts, expected);
    }
}
