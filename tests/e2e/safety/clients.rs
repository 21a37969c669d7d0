//! Sends requests to each node, and checks every response.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use fastrand::Rng;
use http::{HeaderValue, Method};
use tokio::task::JoinSet;

use super::containers::HOSTS;
use crate::apply::AS_ANN;
use crate::support::Result;
use crate::support::api::{Answer, Api, request, send};

const INTERVAL: Duration = Duration::from_millis(25);
const IN_FLIGHT_MAX: usize = 100;

/// A body names its route, and whether that version of the route has a password.
pub fn body(host: &str, is_protected: bool) -> String {
    format!("{host} {}", if is_protected { "protected" } else { "open" })
}

pub async fn get(node: SocketAddr, host: &str, has_credentials: bool) -> Result<Answer> {
    let mut request = request(Method::GET, host, "/", "");
    if has_credentials {
        request.headers_mut().insert("authorization", HeaderValue::from_static(AS_ANN));
    }
    send(node, request).await
}

#[derive(Clone, Default)]
pub struct Clients(Arc<Mutex<History>>);

/// No host ever loses its password, so these sets only grow.
#[derive(Default)]
pub struct History {
    pub step: String,
    /// The hosts of the route file.
    pub hosts: Vec<String>,
    /// Hosts whose password the cluster has acknowledged.
    pub protected: BTreeSet<String>,
    /// Each node with the hosts for which it has returned 401, also before a restart.
    enforced: BTreeSet<(String, String)>,
    pub statuses: BTreeMap<u16, usize>,
    pub violations: BTreeMap<String, usize>,
}

impl Clients {
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().expect("not poisoned")
    }

    /// Sends requests to one process of a node. Call it before that process starts.
    pub fn run(&self, node: String, http: SocketAddr, api: Api, mut rng: Rng) -> impl Future<Output = ()> + use<> {
        let (clients, protected_at_start) = (self.clone(), self.history().protected.clone());
        async move {
            let (mut requests, mut was_ready) = (JoinSet::new(), false);
            loop {
                tokio::time::sleep(INTERVAL).await;
                while requests.try_join_next().map(|ended| ended.expect("no client panics")).is_some() {}
                if requests.len() == IN_FLIGHT_MAX {
                    continue;
                }
                was_ready = was_ready || api.get("/readyz").await.is_ok_and(|response| response.status == 200);
                let history = clients.history();
                let hosts: Vec<&str> = history.hosts.iter().map(String::as_str).chain(HOSTS).collect();
                let host = hosts[rng.usize(..hosts.len())].to_owned();
                let must_know = if history.enforced.contains(&(node.clone(), host.clone())) {
                    Some("had enforced it before")
                } else {
                    (was_ready && protected_at_start.contains(&host)).then_some("became ready after it was set")
                };
                let has_credentials = rng.u8(..4) < if host == HOSTS[0] { 3 } else { 1 };
                requests
                    .spawn(clients.clone().check(http, Probe { node: node.clone(), host, has_credentials, must_know }));
            }
        }
    }

    async fn check(self, http: SocketAddr, Probe { node, host, has_credentials, must_know }: Probe) {
        // A node may refuse or fail a request.
        let Ok(response) = get(http, &host, has_credentials).await else { return };
        let (text, mut history) = (response.text(), self.history());
        *history.statuses.entry(response.status.as_u16()).or_default() += 1;
        if response.status == 401 {
            history.enforced.insert((node, host));
            return;
        }
        let is_protected = text == body(&host, true);
        let violation = match must_know {
            _ if response.status != 200 => return,
            _ if !is_protected && text != body(&host, false) => format!("from another instance: `{text}`"),
            _ if has_credentials => return,
            _ if is_protected => "without the password of its own version".to_owned(),
            Some(reason) => format!("without its password, although the node {reason}"),
            None => return,
        };
        let line = format!("{}: {node} served {host} {violation}", history.step);
        *history.violations.entry(line).or_default() += 1;
    }
}

struct Probe {
    node: String,
    host: String,
    has_credentials: bool,
    /// Why the node had to know the password when the request was sent.
    must_know: Option<&'static str>,
}
