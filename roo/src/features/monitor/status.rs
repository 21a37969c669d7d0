//! The status of each route, with its cause and fix. The route list, the attention list and the doctor all read it here.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, LazyLock};

use roo_docker::OutageCause;
use roo_proxy::{HostPattern, RuleKey, Scheme};
use serde::{Deserialize, Serialize};

use super::attention::{self, ITEMS_MAX};
use super::calls::{self, NodeResponses};
use super::finding::{Finding, Severity};
use super::reporting_nodes::ReportingNodes;
use super::traffic::{self, Ranking};
use super::{Monitor, Selection};
use crate::features::discovery::docker::SwarmState;
use crate::features::routes::model::RouteStatus;
use crate::features::routes::{State, Stored, apply, value};
use crate::store::keys;

/// The question is a [`Selection`] and the answer a [`Report`].
const TOPIC: &str = "route-status/1";
/// The question is a [`Selection`] and the answer the [`Problems`] of directories that cannot be opened.
const DIRECTORIES_TOPIC: &str = "route-directories/1";
/// The question is a [`Selection`] and the answer the [`Problems`] of unhealthy instances.
const INSTANCES_TOPIC: &str = "instance-errors/1";
const INSTANCE_FIX: &str =
    "start the service or correct the route's destination; `roo route explain URL` shows its instances";
/// Precedes the cause in the finding of a route that is down. Traffic archives store findings as text, and a query hides what
/// follows this from a scoped token. Rewording it would expose the causes in existing archives.
pub(super) const BEFORE_CAUSE: &str = " is down: ";
/// Keeps a report below the size limit of calls. Routes beyond it are `idle` unless they have recent requests.
const CONTACTED_MAX: usize = 5000;
/// The further routes that the finding of an outage names.
const ROUTES_NAMED_MAX: usize = 5;
/// A route is `failing` from this many recent 5xx responses, if they are also [`ERROR_PERCENT_MIN`] of its requests.
const ERRORS_MIN: u64 = 5;
const ERROR_PERCENT_MIN: u64 = 5;

static IS_IN_CONTAINER: LazyLock<bool> = LazyLock::new(roo_docker::has_own_loopback);

/// All states with their levels, the worst first.
pub(crate) const STATES: [(&str, &str); 9] = [
    ("closed", "error"),
    ("down", "error"),
    ("no-certificate", "error"),
    ("failing", "warning"),
    ("degraded", "warning"),
    ("paused", "warning"),
    ("sleeping", "info"),
    ("idle", "info"),
    ("up", "ok"),
];

/// A cause, and its fix.
type Problem = (String, String);

/// By rule.
type Problems = Vec<(Arc<str>, Problem)>;

/// What only the node itself knows.
#[derive(Serialize, Deserialize)]
struct Report {
    /// The rules that lack an address list, a country database or their files.
    unavailable: Problems,
    /// The rules with an instance that has responded.
    contacted: Vec<Arc<str>>,
    /// The ports that cannot be opened: `http`, `tcp` or `udp`, the number, and the error.
    ports: Vec<(String, u16, String)>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, selection: Selection| async move {
        let control = &monitor.control;
        let contacted = control.contacted_routes().into_iter().filter(|rule| selection.includes(rule));
        let http = control.ports();
        let http = http.failed.iter().map(|port| ("http".to_owned(), port.address.port(), port.reason.clone()));
        let streams = control.stream_ports().into_iter();
        let streams = streams.filter_map(|port| Some((port.transport.to_string(), port.address.port(), port.error?)));
        Report {
            unavailable: selected(control.unavailable_routes(), &selection),
            contacted: contacted.take(CONTACTED_MAX).collect(),
            ports: http.chain(streams).take(ITEMS_MAX).collect(),
        }
    });
    calls::serve(monitor, DIRECTORIES_TOPIC, |monitor, selection: Selection| async move {
        selected(monitor.control.directory_faults().await, &selection)
    });
    calls::serve(monitor, INSTANCES_TOPIC, |monitor, selection: Selection| async move {
        selected(monitor.control.instance_errors(*IS_IN_CONTAINER), &selection)
    });
}

fn selected(faults: Vec<(Arc<str>, String, String)>, selection: &Selection) -> Problems {
    let faults = faults.into_iter().filter(|(rule, ..)| selection.includes(rule));
    faults.take(ITEMS_MAX).map(|(rule, cause, fix)| (rule, (cause, fix))).collect()
}

/// What is known about one route.
#[derive(Default)]
struct Facts {
    closed: Option<Problem>,
    /// The target of its pause.
    pause: Option<String>,
    /// It lacks something that no instance can replace.
    unavailable: Option<Problem>,
    /// Its `files.root` cannot be opened, so its upstream gets all requests.
    files_root: Option<Problem>,
    port: Option<Problem>,
    /// If it has an unhealthy instance: the nodes that see no healthy one, and all nodes that answered.
    down_on: Option<(usize, usize)>,
    /// Why its Docker service has no task.
    outage: Option<Problem>,
    /// That service, in lower case.
    service: Option<String>,
    /// That outage does not end by itself, as the start of a task does.
    has_failed: bool,
    /// The address and the error of an unhealthy instance.
    instance_error: Option<Problem>,
    certificate: Option<Problem>,
    is_sleeping: bool,
    /// An instance has responded, or Roo responds itself.
    is_confirmed: bool,
    requests: u64,
    errors: u64,
}

/// A status, and the check that reports it for this route alone. The other states have findings of their own subjects.
type Decision = (RouteStatus, Option<&'static str>);

fn decide(rule: &str, facts: Facts) -> Decision {
    let Facts { requests, errors, .. } = facts;
    let unhealthy = |summary: String| match facts.instance_error {
        Some((error, fix)) => Some((format!("{summary}: {error}"), fix)),
        None => Some((summary, INSTANCE_FIX.to_owned())),
    };
    let (state, check, problem) = if facts.closed.is_some() {
        ("closed", None, facts.closed)
    } else if let Some(target) = facts.pause {
        ("paused", None, Some(("it is paused".to_owned(), format!("`roo route resume '{target}'`"))))
    } else if facts.unavailable.is_some() {
        ("down", Some("route"), facts.unavailable)
    } else if facts.port.is_some() {
        ("down", None, facts.port)
    } else if facts.outage.is_some() {
        ("down", (facts.has_failed || facts.down_on.is_some()).then_some("instances"), facts.outage)
    } else if let Some((down @ 1.., all)) = facts.down_on {
        let seen = if down < all { format!(", as seen by {down} of {all} nodes") } else { String::new() };
        ("down", Some("instances"), unhealthy(format!("it has no healthy instance{seen}")))
    } else if facts.certificate.is_some() {
        ("no-certificate", None, facts.certificate)
    } else if facts.down_on.is_some() {
        ("degraded", Some("instances"), unhealthy("it has an unhealthy instance".to_owned()))
    } else if errors >= ERRORS_MIN && errors * 100 >= requests * ERROR_PERCENT_MIN {
        let cause = format!("it answered {errors} of {} requests with 5xx in the last 5 minutes", requests.max(errors));
        let fix =
            format!("`roo tail '{rule}' --status 5xx` and the Traffic page show the failed requests and their causes");
        ("failing", Some("errors"), Some((cause, fix)))
    } else if let Some((cause, fix)) = facts.files_root {
        ("degraded", Some("route"), Some((format!("it forwards all requests, since {cause}"), fix)))
    } else if facts.is_sleeping {
        (
            "sleeping",
            None,
            Some(("its service is scaled to zero; the next request starts it".to_owned(), String::new())),
        )
    } else if facts.is_confirmed {
        ("up", None, None)
    } else {
        ("idle", None, Some(("no request or health check has reached an instance yet".to_owned(), String::new())))
    };
    let (cause, fix) = problem.unzip();
    let level = STATES.iter().find(|(name, _)| *name == state).map_or("info", |(_, level)| level);
    let fix = fix.filter(|fix| !fix.is_empty());
    (RouteStatus { state: state.to_owned(), level: level.to_owned(), cause, fix }, check)
}

/// The Docker service or container whose labels wrote a route.
pub(super) fn label_source(source: &str) -> Option<&str> {
    source.strip_prefix(value::SWARM_SOURCE_PREFIX).or_else(|| source.strip_prefix(value::CONTAINER_SOURCE_PREFIX))
}

/// How to open a closed route. Labels and files would overwrite a rollback.
pub(super) fn fix_of_closed(state: &State, rule: &str, stored: &Stored) -> String {
    let source = stored.source().unwrap_or_default();
    let mut policies = stored.route().into_iter().flat_map(|route| &route.settings().policies);
    if rule.parse().is_ok_and(|rule| state.reserved(&rule).is_some()) {
        "remove the route, or give --dashboard-host another name".to_owned()
    } else if let Some(name) = policies.find(|name| !state.policies.contains_key(*name)) {
        format!("create the policy {name}, or remove its name from the route's `policies`")
    } else if let Some(service) = label_source(source) {
        format!("correct the labels of {service} and deploy it again; `roo check FILE` tests a Compose file")
    } else if source.starts_with(apply::SOURCE_PREFIX) {
        "correct the route or its named policy in the file, and apply it again".to_owned()
    } else if stored.served.is_none() {
        "delete its key with `roo kv`, and add the route again".to_owned()
    } else {
        "correct the route or its named policy; `roo route rollback` restores an earlier version".to_owned()
    }
}

/// The facts of all nodes at one moment.
#[derive(Default)]
pub(crate) struct Statuses {
    nodes: usize,
    down_on: HashMap<Arc<str>, usize>,
    unavailable: HashMap<Arc<str>, Problem>,
    directories: HashMap<Arc<str>, Problem>,
    contacted: HashSet<Arc<str>>,
    ports: Vec<(String, u16, String)>,
    /// By name, of those that clients do not get.
    certificates: HashMap<String, Problem>,
    /// By service in lower case, each with whether it is more than a start.
    outages: HashMap<String, (Problem, bool)>,
    /// The rules that lead to such a service.
    affected: BTreeSet<String>,
    instance_errors: HashMap<Arc<str>, Problem>,
    /// The scaled services without a replica.
    sleeping: HashSet<String>,
    /// The recent requests and 5xx responses, by rule.
    pub(crate) requests: HashMap<String, u64>,
    pub(crate) errors: HashMap<String, u64>,
    pub(super) reporting_nodes: ReportingNodes,
}

impl Monitor {
    pub(crate) async fn statuses(&self, selection: &Selection) -> Statuses {
        let (answers, mut statuses) = tokio::join!(self.reports(selection), self.partial_statuses(selection));
        let certificates = self.certificate_findings().await;
        statuses.complete(&answers, &certificates);
        statuses
    }

    /// Needs [`Statuses::complete`].
    pub(super) async fn partial_statuses(&self, selection: &Selection) -> Statuses {
        let state = self.routes.state();
        let (answers, directories, instance_errors, requests, errors, docker) = tokio::join!(
            calls::ask_all::<Report>(&self.store, TOPIC, selection, calls::TIMEOUT),
            calls::ask_all::<Problems>(&self.store, DIRECTORIES_TOPIC, selection, calls::TIMEOUT),
            calls::ask_all::<Problems>(&self.store, INSTANCES_TOPIC, selection, calls::TIMEOUT),
            self.scores(Ranking::Requests),
            self.scores_by_node(Ranking::Errors),
            SwarmState::report(self.swarm.as_ref(), &self.store, &state),
        );
        let mut statuses = Statuses { requests, ..Statuses::default() };
        for (node, errors) in &errors.answered {
            for (rule, _) in errors.iter().filter(|(_, count)| **count >= ERRORS_MIN) {
                statuses.reporting_nodes.add("errors", rule, node.id);
            }
        }
        statuses.errors = traffic::summed_scores(errors);
        for (node, problems) in directories.answered {
            problems.iter().for_each(|(rule, _)| statuses.reporting_nodes.add("route", rule, node.id));
            statuses.directories.extend(problems);
        }
        statuses.instance_errors.extend(instance_errors.answered.into_iter().flat_map(|(_, problems)| problems));
        for (node, report) in answers.answered {
            report.unavailable.iter().for_each(|(rule, _)| statuses.reporting_nodes.add("route", rule, node.id));
            statuses.unavailable.extend(report.unavailable);
            statuses.contacted.extend(report.contacted);
            statuses.ports.extend(report.ports);
        }
        let scaled = self.scaled.services();
        // The caller may not be allowed to read about Docker's services.
        for outage in docker.outages.iter().filter(|_| *selection == Selection::All) {
            let (name, Finding { message, fix, .. }) = (outage.service.to_lowercase(), self.outage_finding(outage));
            if scaled.get(&name).is_none_or(|status| status.state == "failed") {
                statuses.outages.insert(name, ((message, fix), outage.cause != OutageCause::Starting));
            }
        }
        statuses.affected = docker.affected_rules;
        statuses.sleeping = scaled.into_values().filter(|it| it.state == "sleeping").map(|it| it.service).collect();
        statuses
    }

    /// The address at which a browser reaches a rule. Wildcards, TCP and UDP have none.
    pub(crate) fn url(&self, rule: &str) -> Option<String> {
        let rule: RuleKey = rule.parse().ok()?;
        url(&rule, self.settings.public_port(rule.origin.scheme))
    }
}

/// The first finding of an outage, which names the routes of the others.
fn merged(findings: Vec<Finding>) -> Option<Finding> {
    let mut findings = findings.into_iter();
    let mut first = findings.next()?;
    let mut others: Vec<String> = findings.by_ref().take(ROUTES_NAMED_MAX).filter_map(|it| it.subject).collect();
    others.extend((findings.len() > 0).then(|| format!("{} more", findings.len())));
    if !others.is_empty() {
        first.message = format!("{} (also down: {})", first.message, others.join(", "));
    }
    Some(first)
}

fn url(rule: &RuleKey, listener: Option<u16>) -> Option<String> {
    let host = &rule.origin.host;
    if host.is_any() || matches!(host, HostPattern::Wildcard(_)) || rule.transport.is_some() {
        return None;
    }
    let scheme = rule.origin.scheme;
    let port = rule.origin.port.or(listener).filter(|port| *port != scheme.default_port());
    Some(format!("{scheme}://{host}{}{}", port.map(|port| format!(":{port}")).unwrap_or_default(), rule.path.as_str()))
}

impl Statuses {
    pub(super) fn complete(&mut self, answers: &NodeResponses<attention::Report>, certificates: &[Finding]) {
        self.nodes = answers.answered.len();
        self.reporting_nodes.set_members(answers);
        for (node, report) in &answers.answered {
            for finding in &report.findings {
                self.reporting_nodes.add(&finding.check, finding.subject.as_deref().unwrap_or_default(), node.id);
            }
            for (rule, is_down) in &report.unhealthy_routes {
                *self.down_on.entry(rule.clone()).or_default() += usize::from(*is_down);
                if *is_down {
                    self.reporting_nodes.add("instances", rule, node.id);
                }
            }
        }
        let missing = certificates.iter().filter(|finding| finding.severity == Severity::Error).cloned();
        self.certificates = missing.filter_map(|it| Some((it.subject?, (it.message, it.fix)))).collect();
    }

    pub(crate) fn of(&self, state: &State, rule: &str, stored: &Stored) -> RouteStatus {
        decide(rule, self.facts(state, rule, stored)).0
    }

    /// Whether a route is known to be free of the problem that `check` has found.
    pub(super) fn has_recovered(&self, check: &str, state: &State, rule: &str, stored: &Stored) -> bool {
        let facts = self.facts(state, rule, stored);
        let is_up = facts.is_confirmed && facts.pause.is_none() && facts.down_on.is_none_or(|(down, _)| down == 0);
        facts.closed.is_none() && facts.unavailable.is_none() && (check == "route" || is_up || facts.is_sleeping)
    }

    /// Why a route cannot serve, whatever its instances do.
    pub(super) fn blocker(&self, state: &State, rule: &str, stored: &Stored) -> Option<String> {
        let facts = self.facts(state, rule, stored);
        facts.unavailable.or(facts.port).map(|(cause, fix)| format!("route {rule}: {cause}; {fix}"))
    }

    /// The findings about routes that are down, degraded or failing, and the services whose outages they name. All routes of
    /// such a service share the finding of the first.
    pub(super) fn findings(&self, state: &State, selection: &Selection) -> (Vec<Finding>, HashSet<String>) {
        let suspects =
            self.down_on.keys().chain(self.unavailable.keys()).chain(self.directories.keys()).map(|rule| &**rule);
        let mut rules: Vec<&str> =
            suspects.chain(self.errors.keys().chain(&self.affected).map(String::as_str)).collect();
        rules.retain(|rule| selection.includes(rule));
        rules.sort_unstable();
        rules.dedup();
        let finding = |rule: &str| {
            let stored = state.routes.get(&keys::rule(&rule.parse().ok()?))?;
            let mut facts = self.facts(state, rule, stored);
            let service = facts.service.take();
            let (status, check) = decide(rule, facts);
            let cause = status.cause?;
            let message = match cause.strip_prefix("it ") {
                Some(rest) => format!("route {rule} {rest}"),
                None => format!("route {rule}{BEFORE_CAUSE}{cause}"),
            };
            let finding = Finding::new(check?, Severity::error_if(status.level == "error"), message, status.fix?);
            Some((finding.about(rule), service.filter(|_| check == Some("instances"))))
        };
        let (mut findings, mut by_service) = (Vec::new(), BTreeMap::<String, Vec<Finding>>::new());
        for (finding, service) in rules.into_iter().filter_map(finding) {
            match service {
                Some(service) => by_service.entry(service).or_default().push(finding),
                None => findings.push(finding),
            }
        }
        let services = by_service.keys().cloned().collect();
        findings.extend(by_service.into_values().filter_map(merged));
        (findings, services)
    }

    fn facts(&self, state: &State, name: &str, stored: &Stored) -> Facts {
        let closed = |cause: String| Some((cause, fix_of_closed(state, name, stored)));
        let (Ok(rule), Ok((_, route))) = (name.parse::<RuleKey>(), &stored.parsed) else {
            return Facts { closed: closed(stored.parsed.clone().err().unwrap_or_default()), ..Facts::default() };
        };
        let services: Vec<Option<String>> =
            route.to.iter().map(|to| crate::features::discovery::docker::service_of(&to.destination)).collect();
        let all_in = |has: &dyn Fn(&String) -> bool| {
            !services.is_empty() && services.iter().all(|service| service.as_ref().is_some_and(has))
        };
        let transport = rule.transport.map_or("http", |transport| transport.as_str());
        let port = self.ports.iter().find(|(kind, port, _)| kind == transport && Some(*port) == rule.origin.port);
        let needs_certificate =
            if rule.transport.is_some() { route.terminates_tls() } else { rule.origin.scheme == Scheme::Https };
        let count = |counts: &HashMap<String, u64>| counts.get(name).copied().unwrap_or_default();
        let is_fixed = || {
            let served = state.table.document(&rule).map(value::document).unwrap_or_default();
            ["respond", "maintenance"].iter().any(|field| served.get(field).is_some_and(|value| *value != false))
        };
        let (directory, needs_directory) = (self.directories.get(name), route.files().is_some() || route.is_fastcgi());
        let service = (services.iter().flatten().next())
            .filter(|_| self.affected.contains(name) && all_in(&|service| self.outages.contains_key(service)));
        let outage = service.and_then(|service| self.outages.get(service));
        Facts {
            closed: state.reserved(&rule).or_else(|| state.closed(&rule).map(str::to_owned)).and_then(closed),
            pause: state.pauses.of(&rule).map(|(target, _)| target.to_string()),
            unavailable: self.unavailable.get(name).or(directory.filter(|_| needs_directory)).cloned(),
            files_root: directory.filter(|_| !needs_directory).cloned(),
            port: port.map(|(_, port, error)| {
                (format!("a node cannot listen on port {port}: {error}"), attention::PORT_FIX.to_owned())
            }),
            down_on: self.down_on.get(name).map(|down| (*down, self.nodes)),
            outage: outage.map(|(problem, _)| problem.clone()),
            service: service.cloned(),
            has_failed: outage.is_some_and(|(_, has_failed)| *has_failed),
            instance_error: self.instance_errors.get(name).cloned(),
            certificate: self.certificates.get(&rule.origin.host.to_string()).filter(|_| needs_certificate).cloned(),
            is_sleeping: all_in(&|service| self.sleeping.contains(service)),
            is_confirmed: route.to.is_empty() || self.contacted.contains(name),
            requests: count(&self.requests),
            errors: Some(count(&self.errors)).filter(|errors| *errors > 0 && !is_fixed()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_route_has_one_state_and_level() {
        let (problem, none) = (|| Some(("cause".to_owned(), "fix".to_owned())), Facts::default);
        let served = |errors, requests| Facts { is_confirmed: true, errors, requests, ..none() };
        for (facts, expected) in [
            (none(), ("idle", "info", None)),
            (served(0, 10), ("up", "ok", None)),
            (served(22, 100), ("failing", "warning", Some("errors"))),
            (served(4, 4), ("up", "ok", None)),
            (served(40, 1000), ("up", "ok", None)),
            (Facts { down_on: Some((1, 3)), ..served(9, 9) }, ("down", "error", Some("instances"))),
            (Facts { down_on: Some((0, 3)), ..none() }, ("degraded", "warning", Some("instances"))),
            (Facts { unavailable: problem(), ..served(9, 9) }, ("down", "error", Some("route"))),
            (Facts { files_root: problem(), ..served(0, 9) }, ("degraded", "warning", Some("route"))),
            (Facts { files_root: problem(), down_on: Some((1, 1)), ..none() }, ("down", "error", Some("instances"))),
            (Facts { port: problem(), ..none() }, ("down", "error", None)),
            (Facts { outage: problem(), ..none() }, ("down", "error", None)),
            (Facts { outage: problem(), has_failed: true, ..none() }, ("down", "error", Some("instances"))),
            (Facts { certificate: problem(), ..served(0, 1) }, ("no-certificate", "error", None)),
            (Facts { pause: Some("a".to_owned()), ..served(9, 9) }, ("paused", "warning", None)),
            (Facts { closed: problem(), ..served(9, 9) }, ("closed", "error", None)),
            (Facts { is_sleeping: true, ..served(0, 1) }, ("sleeping", "info", None)),
        ] {
            let (status, check) = decide("a.test:http", facts);
            assert_eq!((status.state.as_str(), status.level.as_str(), check), expected);
            assert_eq!(status.fix.is_some(), matches!(expected.1, "error" | "warning"), "{status:?}");
        }
    }

    #[test]
    fn a_site_has_the_port_of_its_rule_or_listener() {
        for (rule, listener, expected) in [
            ("a.test:https", 443, Some("https://a.test/")),
            ("a.test:http/api/;beta", 8080, Some("http://a.test:8080/api/")),
            ("a.test:8443:https", 443, Some("https://a.test:8443/")),
            ("*.a.test:https", 443, None),
            ("db.test:5432:tcp", 443, None),
        ] {
            assert_eq!(url(&rule.parse().expect(rule), Some(listener)).as_deref(), expected);
        }
    }
}
