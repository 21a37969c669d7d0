//! The status of each rule, with its cause and fix. This module collects the facts, [`mod@decide`] judges them, and all views only
//! render the result.

mod decide;
mod legacy;
mod node;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use roo_docker::{Outage, OutageCause};
use roo_kv::{CallError, Key};
use roo_proxy::{RuleKey, Scheme, Verified};

use self::decide::{ERRORS_MIN, Facts, decide};
pub(crate) use self::decide::{STATES, Status, Unready};
pub(crate) use self::node::{ITEMS_MAX, Seen};
use super::attention::PORT_FIX;
use super::calls::{self, NodeResponses};
use super::finding::{Finding, Severity};
use super::reporting_nodes::ReportingNodes;
use super::{Monitor, Selection};
use crate::features::discovery::docker::deployment::{Deployment, Stage};
use crate::features::discovery::docker::{Report, SwarmState, outage_problem, service_of};
use crate::features::routes::{State, Stored, apply, value};
use crate::model::readiness::Problem;
use crate::store::keys;

/// The further routes that the finding of a service names.
const ROUTES_NAMED_MAX: usize = 5;

pub(super) fn serve(monitor: &Arc<Monitor>) {
    legacy::serve(monitor);
    calls::serve(monitor, node::TOPIC, |monitor, selection: Selection| async move {
        monitor.own_facts(&selection, true).await
    });
}

/// The facts of all nodes at one moment.
pub(crate) struct Statuses {
    pub(super) state: State,
    /// Each node's findings about itself.
    pub(super) nodes: NodeResponses<Vec<Finding>>,
    pub(super) reporting_nodes: ReportingNodes,
    pub(super) quorum: Option<Finding>,
    /// By name.
    pub(super) certificates: BTreeMap<String, Finding>,
    pub(super) docker: Report,
    /// Whether the caller may read about Docker's services.
    pub(super) shows_services: bool,
    seen: HashMap<Arc<str>, Seen>,
    ports: Vec<(String, u16, String)>,
    /// By service, as the nodes that see them explain them.
    outages: HashMap<String, (OutageCause, Problem)>,
    /// The place of each outage in `docker`, and the state of each scaled service, by the service's name in lower case.
    down: HashMap<String, usize>,
    scaled: HashMap<String, String>,
}

impl Monitor {
    pub(crate) async fn statuses(&self, selection: &Selection) -> Statuses {
        let store = &self.store;
        let ask = |node, timeout| async move {
            match calls::ask::<node::NodeFacts>(store, node, node::TOPIC, selection, timeout).await {
                Err(CallError::UnknownTopic { .. }) => legacy::ask(store, node, selection, timeout).await,
                answer => answer,
            }
        };
        let NodeResponses { answered, missing } = calls::ask_each(store, calls::TIMEOUT, ask).await;
        let (mut nodes, mut reporting_nodes) =
            (NodeResponses { answered: Vec::new(), missing }, ReportingNodes::default());
        let (mut seen, mut ports, mut outages) = (HashMap::<Arc<str>, Seen>::new(), Vec::new(), Vec::new());
        for (node, facts) in answered {
            for finding in &facts.findings {
                reporting_nodes.add(&finding.check, finding.subject.as_deref().unwrap_or_default(), node.id);
            }
            for (rule, own) in facts.rules {
                let checks = [
                    ("route", own.unavailable.is_some() || own.files_root.is_some()),
                    ("instances", own.down_on > Some(0)),
                    ("errors", own.errors >= ERRORS_MIN),
                ];
                checks.iter().filter(|it| it.1).for_each(|(check, _)| reporting_nodes.add(check, &rule, node.id));
                seen.entry(rule).or_default().add(own);
            }
            ports.extend(facts.ports);
            outages.extend(facts.outages);
            nodes.answered.push((node, facts.findings));
        }
        reporting_nodes.set_members(&nodes);
        let state = self.routes.state();
        let others = outages.iter().map(|(outage, _)| outage.clone()).collect();
        let docker = SwarmState::report_with(self.swarm.as_ref(), store, &state, others).await;
        Statuses {
            quorum: self.wait_finding(&store.status()),
            certificates: self.certificate_findings().await,
            shows_services: *selection == Selection::All,
            outages: outages.into_iter().map(|(it, problem)| (it.service, (it.cause, problem))).collect(),
            down: docker.outages.iter().enumerate().map(|(place, it)| (it.service.to_lowercase(), place)).collect(),
            scaled: self.scaled.services().into_iter().map(|(name, status)| (name, status.state)).collect(),
            state,
            nodes,
            reporting_nodes,
            docker,
            seen,
            ports,
        }
    }
}

impl Statuses {
    pub(crate) fn of(&self, rule: &str) -> Status {
        decide(rule, self.facts(rule))
    }

    /// With what `roo route wait` has had the nodes check just now. The rule need not be stored.
    pub(super) fn of_checked(
        &self,
        rule: &str,
        deployment: Option<Deployment>,
        verified: Option<Result<Verified, String>>,
    ) -> Status {
        let facts = self.facts(rule);
        decide(rule, Facts { verified, seen: Seen { deployment, ..facts.seen }, ..facts })
    }

    pub(crate) fn seen(&self, rule: &str) -> Option<&Seen> {
        self.seen.get(rule)
    }

    /// Whether a route is known to be free of the problem that `check` has found.
    pub(super) fn has_recovered(&self, check: &str, rule: &str) -> bool {
        let Facts { seen, closed, pause, port, is_sleeping, .. } = self.facts(rule);
        let is_up = seen.is_contacted && pause.is_none() && seen.down_on.unwrap_or(0) == 0;
        closed.is_none() && seen.unavailable.is_none() && port.is_none() && (check == "route" || is_up || is_sleeping)
    }

    /// The findings about rules, and the services whose outages they name, in lower case. The rules that have their state from
    /// one service share the finding of the first.
    pub(super) fn findings(&self, selection: &Selection) -> (Vec<Finding>, HashSet<String>) {
        let stored = self.state.routes.iter().filter(|(_, stored)| stored.served.is_none() || !self.ports.is_empty());
        let keys = stored.map(|(key, _)| key).chain(self.state.all_closed().map(|(key, _)| key));
        let seen = self.seen.iter().filter(|(_, seen)| seen.is_suspect()).map(|(rule, _)| &**rule);
        let mut rules: BTreeSet<&str> = keys.map(rule_in).chain(seen).collect();
        rules.extend(self.docker.affected_rules.iter().map(String::as_str));
        let (mut found, mut places) = (Vec::<(Finding, Vec<&str>)>::new(), HashMap::new());
        let rules = rules.into_iter().filter(|rule| selection.includes(rule));
        for (rule, status) in rules.flat_map(|rule| self.reported(rule).into_iter().map(move |it| (rule, it))) {
            let Status { summary, message, check: Some(check), .. } = status else { continue };
            let subject = summary.service.clone().filter(|_| check == "deployment").unwrap_or(rule.to_owned());
            let place = summary.service.map_or(found.len(), |it| *places.entry((check, it)).or_insert(found.len()));
            let severity = Severity::error_if(summary.level == "error");
            match found.get_mut(place) {
                Some((_, others)) => others.push(rule),
                None => found.push((
                    Finding::new(check, severity, message, summary.fix.unwrap_or_default()).about(subject),
                    Vec::new(),
                )),
            }
        }
        let finding = |(mut finding, others): (Finding, Vec<&str>)| {
            let (named, more) = others.split_at(others.len().min(ROUTES_NAMED_MAX));
            let more = if more.is_empty() { String::new() } else { format!(", {} more", more.len()) };
            let state = if finding.severity == Severity::Error { "down" } else { "degraded" };
            finding.message.extend((!named.is_empty()).then(|| format!(" (also {state}: {}{more})", named.join(", "))));
            finding
        };
        let services = places.into_keys().filter(|(check, _)| *check == "instances").map(|(_, it)| it.to_lowercase());
        (found.into_iter().map(finding).collect(), services.collect())
    }

    /// The status of a rule and, if that is another warning, the status by its deployment alone. So the finding of a stuck update
    /// lasts while the route is failing.
    fn reported(&self, rule: &str) -> Vec<Status> {
        let status = self.of(rule);
        if status.summary.level != "warning" || status.check == Some("deployment") {
            return vec![status];
        }
        let seen = Seen { deployment: self.facts(rule).seen.deployment, ..Seen::default() };
        vec![status, decide(rule, Facts { seen, ..Facts::default() })]
    }

    /// A problem of each service whose labels are refused.
    pub(super) fn refused_labels(&self) -> BTreeMap<&String, &Problem> {
        let all: BTreeSet<&Deployment> = self.seen.values().filter_map(|seen| seen.deployment.as_ref()).collect();
        all.into_iter().filter(|it| it.stage == Stage::Refused).map(|it| (&it.service, &it.problem)).collect()
    }

    pub(super) fn problem_of(&self, outage: &Outage) -> Problem {
        let explained = self.outages.get(&outage.service).filter(|(cause, _)| *cause == outage.cause);
        explained.map_or_else(|| outage_problem(outage, None, outage.cause == OutageCause::Exited), |it| it.1.clone())
    }

    pub(super) fn missing_quorum(&self) -> Option<Problem> {
        self.quorum.as_ref().map(Finding::problem)
    }

    fn facts(&self, name: &str) -> Facts {
        let state = &self.state;
        let mut facts = Facts { nodes: self.nodes.answered.len(), quorum: self.missing_quorum(), ..Facts::default() };
        let key = Key::try_from(format!("{}{name}", keys::ROUTE_PREFIX)).ok();
        let Some(stored) = key.and_then(|key| state.routes.get(&key)) else { return facts };
        facts.seen = self.seen.get(name).cloned().unwrap_or_default();
        facts.seen.deployment.take_if(|_| !self.shows_services);
        let rule = name.parse::<RuleKey>().ok().filter(|_| stored.served.is_some());
        let closed = rule.as_ref().and_then(|rule| state.closed_with_effect(rule));
        let closed = match &stored.parsed {
            Err(error) => Some((closed.map_or("is not served", |(effect, _)| effect), error.clone())),
            Ok(_) => closed,
        };
        if let Some((effect, cause)) = closed {
            let (fix, service) = fix_of_closed(state, rule.as_ref(), stored);
            return Facts { closed: Some((effect, Problem { cause, fix })), service, ..facts };
        }
        let (Some(rule), Some(route)) = (rule, stored.route()) else { return facts };

        let services: Option<Vec<String>> = route.to.iter().map(|to| service_of(&to.destination)).collect();
        let services = services.unwrap_or_default();
        let is = |service: &String, scaled: &str| self.scaled.get(service).is_some_and(|state| state == scaled);
        let outage_of = |service: &String| {
            let place = self.down.get(service).filter(|_| !self.scaled.contains_key(service) || is(service, "failed"));
            self.docker.outages.get(*place?)
        };
        let is_affected = self.shows_services && self.docker.affected_rules.contains(name);
        let outage = services.first().filter(|_| is_affected && services.iter().all(|it| outage_of(it).is_some()));
        let outage = outage.and_then(outage_of);
        let transport = rule.transport.map_or("http", |transport| transport.as_str());
        let port = self.ports.iter().find(|(kind, port, _)| kind == transport && Some(*port) == rule.origin.port);
        let certificate = self.certificates.get(&rule.origin.host.to_string());
        let is_tls =
            if rule.transport.is_some() { route.terminates_tls() } else { rule.origin.scheme == Scheme::Https };

        let seen = &mut facts.seen;
        if route.files().is_some() || route.is_fastcgi() {
            seen.unavailable = seen.unavailable.take().or(seen.files_root.take());
        }
        seen.is_contacted |= route.to.is_empty();
        if seen.errors > 0 {
            let served = state.table.document(&rule).map(value::document).unwrap_or_default();
            let is_fixed = ["respond", "maintenance"].iter().any(|it| served.get(it).is_some_and(|it| *it != false));
            seen.errors *= u64::from(!is_fixed);
        }
        Facts {
            pause: state.pauses.of(&rule).map(|(target, _)| target.to_string()),
            port: port.map(|(_, port, error)| Problem {
                cause: format!("a node cannot listen on port {port}: {error}"),
                fix: PORT_FIX.to_owned(),
            }),
            outage: outage.map(|it| (self.problem_of(it), it.cause != OutageCause::Starting)),
            service: outage.map(|it| it.service.clone()),
            certificate: certificate.filter(|it| is_tls && it.severity == Severity::Error).map(Finding::problem),
            is_sleeping: !services.is_empty() && services.iter().all(|service| is(service, "sleeping")),
            is_waking: services.iter().any(|service| is(service, "waking")),
            ..facts
        }
    }
}

/// The rule in the key of a route.
pub(super) fn rule_in(key: &Key) -> &str {
    key.as_str().strip_prefix(keys::ROUTE_PREFIX).unwrap_or_default()
}

/// How to open a closed route, and the service whose labels must change for that. Labels and files would overwrite a rollback.
fn fix_of_closed(state: &State, rule: Option<&RuleKey>, stored: &Stored) -> (String, Option<String>) {
    let source = stored.source().unwrap_or_default();
    let mut policies = stored.route().into_iter().flat_map(|route| &route.settings().policies);
    let mut prefixes = [value::SWARM_SOURCE_PREFIX, value::CONTAINER_SOURCE_PREFIX].into_iter();
    let fix = if rule.is_some_and(|rule| state.reserved(rule).is_some()) {
        "remove the route, or give --dashboard-host another name".to_owned()
    } else if let Some(name) = policies.find(|name| !state.policies.contains_key(*name)) {
        format!("create the policy {name}, or remove its name from the route's `policies`")
    } else if let Some(service) = prefixes.find_map(|prefix| source.strip_prefix(prefix)) {
        let fix = format!("correct the labels of {service} and deploy it again; `roo check FILE` tests a Compose file");
        return (fix, Some(service.to_owned()));
    } else if source.starts_with(apply::SOURCE_PREFIX) {
        "correct the route or its named policy in the file, and apply it again".to_owned()
    } else if stored.served.is_none() {
        "delete its key with `roo kv`, and add the route again".to_owned()
    } else {
        "correct the route or its named policy; `roo route rollback` restores an earlier version".to_owned()
    };
    (fix, None)
}
