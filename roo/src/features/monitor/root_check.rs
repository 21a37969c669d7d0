//! For `roo route wait`: whether `/` of a route has worked before, and fails now.
//!
//! Each node requests `/` once for each call. A node's memory knows whether `/` has worked for a visitor or a check. The store knows
//! whether it has worked for an earlier wait, so a site without visitors is covered after a restart of Roo too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use roo_kv::{PutOptions, ReadLevel};
use roo_proxy::evidence::RequestFailure;
use roo_route::RuleKey;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::status::Unready;
use super::{Monitor, calls};
use crate::features::routes::State;
use crate::store::keys;

const TOPIC: &str = "root-check/1";
/// A check ends by itself after 10 s.
const CALL_TIMEOUT: Duration = Duration::from_secs(12);
/// If `/` has never worked, its failure changes nothing, so it must not delay the wait much.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct Request {
    /// With each rule, whether the store says that its `/` has worked.
    rules: BTreeMap<String, bool>,
}

#[derive(Serialize, Deserialize)]
struct Response {
    rules: BTreeMap<String, RootCheck>,
}

#[derive(Serialize, Deserialize)]
struct RootCheck {
    /// Now or earlier.
    has_worked: bool,
    failure: Option<RequestFailure>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve_json(monitor, TOPIC, |monitor, request: Request| async move {
        let checks = request.rules.into_iter().map(|(rule, is_stored)| monitor.own_root_check(rule, is_stored));
        Response { rules: join_all(checks).await.into_iter().flatten().collect() }
    });
}

impl Monitor {
    /// Has all nodes check these rules, which are ready in every other respect. A node that does not answer is left out.
    pub(super) async fn check_roots(&self, state: &State, rules: &[RuleKey]) -> Result<(), Unready> {
        // The rules of a host that have the same destinations would get the same request. The shortest path comes first.
        let mut distinct = BTreeMap::new();
        for rule in rules {
            let urls: Vec<String> = state.table.rule(rule).iter().flat_map(|route| route.urls()).collect();
            distinct.entry((rule.origin.to_string(), urls)).or_insert(rule);
        }

        let mut request = Request { rules: BTreeMap::new() };
        for rule in distinct.values() {
            request.rules.insert(rule.to_string(), self.is_root_stored(rule).await.unwrap_or_default());
        }
        let ask = |node, timeout| calls::ask_json::<Response>(&self.store, node, TOPIC, &request, timeout);
        let responses = calls::ask_each(&self.store, CALL_TIMEOUT, ask).await.answered;

        let mut unready = Vec::new();
        for rule in distinct.values() {
            let name = rule.to_string();
            let checks = || responses.iter().filter_map(|(_, response)| response.rules.get(&name));
            if !checks().any(|check| check.has_worked) {
                continue;
            }

            if !request.rules[&name] {
                self.store_root(rule).await;
            }
            unready.extend(checks().filter_map(|check| check.failure).map(|failure| unready_by(&name, failure)));
        }
        unready.into_iter().min().map_or(Ok(()), Err)
    }

    async fn own_root_check(&self, name: String, is_stored: bool) -> Option<(String, RootCheck)> {
        let rule: RuleKey = name.parse().ok()?;
        let has_worked = is_stored || self.control.has_root_ever_worked(&rule);

        let limit = if has_worked { CALL_TIMEOUT } else { FIRST_CHECK_TIMEOUT };
        let result = timeout(limit, self.control.check_root(&rule)).await.ok()??;
        Some((name, RootCheck { has_worked: has_worked || result.is_ok(), failure: result.err() }))
    }

    /// A route that was removed and added again begins afresh.
    async fn is_root_stored(&self, rule: &RuleKey) -> Option<bool> {
        let stored = self.store.get(&keys::working_root(rule).ok()?, ReadLevel::Stale).await.ok()??;
        let route = self.store.get(&keys::rule(rule), ReadLevel::Stale).await.ok()??;
        Some(stored.mod_revision > route.create_revision)
    }

    async fn store_root(&self, rule: &RuleKey) {
        let Ok(key) = keys::working_root(rule) else { return };
        // The wait needs no quorum, and the next one tries again.
        let _ = timeout(WRITE_TIMEOUT, self.store.put(key, Bytes::new(), PutOptions::default())).await;
    }
}

/// An application that is still starting answers 502, 503 or 504, or not at all. Waiting helps no other status.
fn unready_by(rule: &str, failure: RequestFailure) -> Unready {
    let reason = format!("route {rule} worked before, but now {}; {}", failure.describe_checks(), failure.fix());
    match failure {
        RequestFailure::Status(status) if !(502..=504).contains(&status) => Unready::Failed(reason),
        _ => Unready::Waiting(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<Request, Response>(TOPIC);
    }
}
