//! Whether all nodes serve a host's latest deployment, for `roo route wait`.

use std::sync::Arc;
use std::time::Duration;

use roo_proxy::{HostPattern, RuleKey, Scheme};
use serde::{Deserialize, Serialize};

use super::calls::{self, Node};
use super::{Monitor, Selection};
use crate::features::discovery::docker::deployment::Progress;
use crate::features::discovery::docker::{SOURCE_PREFIX, SwarmState};
use crate::features::routes::pause::Target;
use crate::features::routes::{State, Stored};
use crate::store::{clock, keys};

/// The question is a [`Question`] and the answer a [`Report`].
const TOPIC: &str = "route-readiness/1";
/// For a look at Docker, a connection and a health check.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
struct Question {
    target: String,
    /// The rules that the caller may read.
    readable: Selection,
}

/// One node's view.
#[derive(Default, Serialize, Deserialize)]
struct Report {
    docker: Progress,
    /// The rules that it serves for the target, with their revisions.
    rules: Vec<(String, u64)>,
    closed: Option<String>,
    /// Why it does not serve one of them yet.
    unready: Option<String>,
}

/// Why a target is not ready.
#[derive(Debug, PartialEq)]
pub(crate) enum Unready {
    Waiting(String),
    /// Only another deployment or an edit helps.
    Failed(String),
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, Question { target, readable }| async move {
        match target.parse() {
            Ok(target) => monitor.own_readiness(&target, &readable).await,
            Err(_) => Report::default(),
        }
    });
}

/// The stored rules of a target, or else of the wildcard that serves its host.
pub(super) fn rules_of<'a>(state: &'a State, target: &Target) -> Vec<(RuleKey, &'a Stored)> {
    let of = |target: &Target| -> Vec<_> {
        let rules =
            state.under(&target.prefix()).filter_map(|(key, stored)| Some((keys::rule_of(key.as_str())?, stored)));
        rules.filter(|(rule, _)| target.covers(rule)).collect()
    };
    let own = of(target);
    let Target::Host(HostPattern::Exact(name)) = target else { return own };
    let wildcard = roo_acme::wildcard_above(name.as_str()).and_then(|wildcard| wildcard.parse().ok());
    wildcard.filter(|_| own.is_empty()).map_or(own, |wildcard| of(&wildcard))
}

impl Monitor {
    /// Asks all nodes, each of which looks at Docker and connects to an instance now.
    pub(crate) async fn readiness(&self, target: &Target, readable: Selection) -> Result<(), Unready> {
        let question = Question { target: target.to_string(), readable };
        let answers = calls::ask_all::<Report>(&self.store, TOPIC, &question, TIMEOUT).await;
        let state = self.routes.state();
        let mut rules = rules_of(&state, target);
        rules.retain(|(rule, _)| question.readable.includes(&rule.to_string()));
        let needs_manager =
            rules.iter().any(|(_, stored)| stored.source().is_some_and(|it| it.starts_with(SOURCE_PREFIX)));
        let silent = answers.missing.iter().find(|(node, _)| node.is_reachable).map(|(node, error)| match error {
            _ if calls::is_unsupported(error) => format!("{node} is starting or runs an older release"),
            _ => format!("{node} does not answer: {error}"),
        });
        decide(&answers.answered, silent, needs_manager)?;
        let statuses =
            self.statuses(&Selection::Prefixes(rules.iter().map(|(rule, _)| rule.to_string()).collect())).await;
        let blocker = rules.iter().find_map(|(rule, stored)| statuses.blocker(&state, &rule.to_string(), stored));
        blocker.map_or(Ok(()), |cause| Err(Unready::Waiting(cause)))
    }

    async fn own_readiness(&self, target: &Target, readable: &Selection) -> Report {
        let is_readable = |rule: &RuleKey| readable.includes(&rule.to_string());
        let served: Vec<RuleKey> = rules_of(&self.routes.state(), target).into_iter().map(|(rule, _)| rule).collect();
        let covers = |rule: &RuleKey| (target.covers(rule) || served.contains(rule)) && is_readable(rule);
        let docker = match &self.swarm {
            Some(swarm) => swarm.progress(covers).await,
            None => Progress::default(),
        };
        let state = self.routes.state();
        let mut rules = rules_of(&state, target);
        rules.retain(|(rule, _)| is_readable(rule));
        let closed = rules.iter().find_map(|(rule, stored)| {
            let invalid = || Some(format!("route {rule} is not served: {}", stored.parsed.as_ref().err()?));
            state.closed_warning(rule).or_else(|| invalid().filter(|_| stored.served.is_none()))
        });
        let mut unready = None;
        for (rule, _) in &rules {
            if unready.is_none() && closed.is_none() && docker.pending.is_none() && docker.failure.is_none() {
                unready = self.verify(&state, target, rule).await.err();
            }
        }
        let rules = rules.iter().map(|(rule, stored)| (rule.to_string(), stored.revision.0)).collect();
        Report { docker, rules, closed, unready }
    }

    async fn verify(&self, state: &State, target: &Target, rule: &RuleKey) -> Result<(), String> {
        let route = state.table.document(rule);
        if let Err(cause) = self.control.verify_route(rule).await {
            let docker = SwarmState::report(self.swarm.as_ref(), &self.store, state).await;
            let outage = route.and_then(|route| route.urls().find_map(|url| docker.outage_of(&url)));
            let cause = outage.map_or(cause, |outage| format!("service {}: {}", outage.service, outage.message));
            return Err(format!("route {rule} has no ready instance: {cause}"));
        }
        let is_tls = match rule.transport {
            Some(_) => route.is_some_and(|route| route.terminates_tls()),
            None => rule.origin.scheme == Scheme::Https,
        };
        if is_tls { self.verify_certificate(target.host()).await } else { Ok(()) }
    }

    async fn verify_certificate(&self, host: &HostPattern) -> Result<(), String> {
        let (name, note) = match host {
            _ if host.is_any() => return Ok(()),
            HostPattern::Exact(name) => {
                let served = self.certificates.explain(name, &self.vault).await;
                (served.name, served.note.filter(|note| !note.is_empty()))
            }
            HostPattern::Wildcard(_) => (Some(host.to_string()), self.certificates.unprovable(&host.to_string())),
        };
        match name.and_then(|name| self.certificates.facts(&name)) {
            Some(facts) if facts.revoked.is_none() && facts.not_after > clock::now() => Ok(()),
            Some(_) => Err(format!("the certificate of {host} has expired or is revoked")),
            None => Err(format!("{host} has no certificate yet: {}", note.as_deref().unwrap_or("it is being ordered"))),
        }
    }
}

/// `silent` names a reachable node without a report. A closed route counts only once nothing is left that could open it.
fn decide(reports: &[(Node, Report)], silent: Option<String>, needs_manager: bool) -> Result<(), Unready> {
    let find = |text: fn(&Report) -> Option<&String>| reports.iter().find_map(|(_, report)| text(report)).cloned();
    let wait = |cause: Option<String>| cause.map_or(Ok(()), |cause| Err(Unready::Waiting(cause)));
    let fail = |cause: Option<String>| cause.map_or(Ok(()), |cause| Err(Unready::Failed(cause)));
    fail(find(|report| report.docker.failure.as_ref()))?;
    wait(find(|report| report.docker.pending.as_ref()))?;
    let lacks_manager = needs_manager && !reports.iter().any(|(_, report)| report.docker.is_manager);
    wait(lacks_manager.then(|| "no node can read the Swarm's services; see `roo doctor`".to_owned()))?;
    let differ = reports.windows(2).any(|pair| pair[0].1.rules != pair[1].1.rules);
    wait(differ.then(|| "not all nodes have loaded the latest routes".to_owned()))?;
    fail(find(|report| report.closed.as_ref()))?;
    wait(silent)?;
    wait(reports.iter().all(|(_, report)| report.rules.is_empty()).then(|| "it has no route yet".to_owned()))?;
    let is_on_all = reports.iter().all(|(_, report)| report.unready.is_some());
    wait(reports.iter().find_map(|(node, report)| {
        report.unready.as_ref().map(|cause| if is_on_all { cause.clone() } else { format!("on {node}, {cause}") })
    }))
}
