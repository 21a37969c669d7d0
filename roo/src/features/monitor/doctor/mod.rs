//! The checks of `roo doctor`: everything that needs attention, and those that need probes or a node's settings.

mod access;
mod certificates;
mod exposure;
mod links;
mod names;
mod path;
mod published;
mod relays;
mod report;
mod slow_disk;

use std::collections::HashSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use roo_kv::{Peers, Status};
use roo_route::Scheme;
use roo_route::files::htaccess::Unevaluated;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(crate) use self::published::UnpublishedPort;
pub(super) use self::published::read as read_published_ports;
use self::report::Report;
use super::accepted::Acceptances;
use super::attention::Attention;
use super::finding::{Finding, Findings, Severity};
use super::{Monitor, Selection, attention};
use crate::cli::output::counted;
use crate::config::{Config, DockerAt, SettingsWatch, StorableConfig};
use crate::model::check::Check;

/// What the checks need of this node's configuration.
pub(super) struct Settings {
    pub(super) data_dir: PathBuf,
    watch: SettingsWatch,
    pub(super) peers: Peers,
    docker: Option<DockerAt>,
    listeners: Vec<(&'static str, SocketAddr)>,
    /// Whether a secret or a token is configured.
    needs_token: bool,
    api_tls: bool,
    published_https: Option<u16>,
    /// Set once Docker has answered, in a container.
    publication: parking_lot::Mutex<Option<roo_docker::Publication>>,
}

impl Settings {
    pub(super) fn new(config: &Config, watch: SettingsWatch, listeners: &[(&'static str, SocketAddr)]) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            watch,
            peers: config.peers.clone(),
            docker: config.swarm.then(|| config.docker.clone()),
            listeners: listeners.to_vec(),
            needs_token: config.secret.is_some() || config.token.is_some(),
            api_tls: config.api_tls,
            published_https: config.published_https,
            publication: parking_lot::Mutex::default(),
        }
    }

    /// The settings that can change, as they are now.
    pub(super) fn storable(&self) -> Arc<StorableConfig> {
        self.watch.get()
    }

    /// Whether a proxy in front of Roo is trusted to pass on client addresses.
    pub(super) fn trusts_proxies(&self) -> bool {
        let settings = self.storable();
        settings.trusts_proxies() || !settings.proxy_protocol_from.is_empty()
    }

    /// The port at which clients reach the listener of a scheme.
    pub(super) fn public_port(&self, scheme: Scheme) -> Option<u16> {
        let own = || self.addresses_of(&scheme.to_string()).first().map(SocketAddr::port);
        self.published_https.filter(|_| scheme == Scheme::Https).or_else(own)
    }

    fn addresses_of(&self, listener: &str) -> Vec<SocketAddr> {
        self.listeners.iter().filter(|(name, _)| *name == listener).map(|(_, address)| *address).collect()
    }
}

/// The response of `/roo/v1/doctor`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Diagnosis {
    pub(crate) checks: Vec<CheckResult>,
    #[serde(flatten)]
    pub(crate) found: Findings,
    /// The number of findings that are left out because an administrator has accepted them.
    #[serde(default)]
    pub(crate) accepted: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Check")]
pub(crate) struct CheckResult {
    pub(crate) check: String,
    #[schemars(extend("enum" = ["ok", "warning", "error", "skipped"]))]
    pub(crate) status: String,
    pub(crate) summary: String,
}

impl CheckResult {
    /// The result of a check that has some of `findings`; `None` if it has none.
    pub(crate) fn failed(check: Check, findings: &[Finding]) -> Option<Self> {
        let own = || findings.iter().filter(|finding| finding.check == check);
        let status = if own().map(|finding| finding.severity).min()? == Severity::Error { "error" } else { "warning" };
        let summary = counted(own().count(), "finding");
        Some(Self { check: check.to_string(), status: status.to_owned(), summary })
    }
}

/// The results so far.
#[derive(Default)]
struct Results {
    findings: Vec<Finding>,
    /// The status and summary of checks that could not run, or only in part. A finding takes precedence.
    notes: Vec<(Check, &'static str, String)>,
}

impl Results {
    fn skip(&mut self, check: Check, reason: impl Into<String>) {
        self.notes.push((check, "skipped", reason.into()));
    }

    /// Adds the nodes' findings. All tasks of a service report the same ports and files, and each of those is added once.
    fn add_once(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            if !self.findings.iter().any(|known| known.is_same_problem(&finding)) {
                self.findings.push(finding);
            }
        }
    }

    /// A line of an `.htaccess` file is found by the status of each route that obeys it, and by the search of their directories.
    /// The first of its most severe findings stays.
    fn name_htaccess_lines_once(&mut self) {
        let mut repeated: Vec<Finding> = self.findings.extract_if(.., |it| it.fix == Unevaluated::FIX).collect();
        repeated.sort_by_key(|finding| finding.severity);

        let mut named = HashSet::new();
        repeated.retain(|it| Unevaluated::clause_in(&it.message).is_none_or(|line| named.insert(line.to_owned())));
        self.findings.extend(repeated);
    }

    fn of(&self, check: Check) -> CheckResult {
        if let Some(failed) = CheckResult::failed(check, &self.findings) {
            return failed;
        }

        let (status, summary) = match self.notes.iter().rfind(|(noted, ..)| *noted == check) {
            Some((_, status, summary)) => (*status, summary.as_str()),
            None => ("ok", check.row().summary),
        };
        CheckResult { check: check.to_string(), status: status.to_owned(), summary: summary.to_owned() }
    }
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    links::serve(monitor);
    report::serve(monitor);
}

impl Monitor {
    /// Runs all checks but those to `skip`, on all nodes.
    pub(crate) async fn doctor(&self, skip: &[Check]) -> Diagnosis {
        let mut results = self.run_checks(skip).await;

        let acceptances = Acceptances::read(&self.store).await;
        let accepted: Vec<Finding> = results.findings.extract_if(.., |finding| acceptances.covers(finding)).collect();
        // The usual summary would deny what the accepted findings say.
        for check in Check::ALL.iter().filter(|check| accepted.iter().any(|finding| finding.check == **check)) {
            results.notes.push((*check, "ok", "all of its findings are accepted".to_owned()));
        }

        Diagnosis {
            checks: Check::ALL.iter().map(|check| results.of(*check)).collect(),
            found: results.findings.into(),
            accepted: accepted.len(),
        }
    }

    /// The findings of all checks, including the accepted ones.
    pub(super) async fn all_findings(&self) -> Vec<Finding> {
        self.run_checks(&[]).await.findings
    }

    async fn run_checks(&self, skip: &[Check]) -> Results {
        let probes_links = links::CHECKS.iter().any(|check| !skip.contains(check));
        let names = async { if skip.contains(&Check::Dns) { Results::default() } else { names::check(self).await } };
        let reports = report::ask_all(&self.store, probes_links);
        let attention = async {
            if !skip.contains(&Check::Instances) {
                self.connect_on_all_nodes().await;
            }
            self.attention_with_statuses(&Selection::All, |_, _| ()).await
        };
        let (mut results, reports, Attention { findings, accepted, statuses }, certificates) =
            tokio::join!(names, reports, attention, certificates::check(self, skip));

        results.findings.extend(findings);
        results.findings.extend(accepted.into_iter().map(|(finding, _)| finding));
        results.findings.extend(certificates);
        results.findings.extend(access::of_routes(self).await);
        for (node, error) in reports.missing.iter().filter(|(_, error)| error.stopped_store().is_none()) {
            let subject = Some(node.id.to_string());
            if !results.findings.iter().any(|finding| finding.check == Check::Node && finding.subject == subject) {
                let message = format!("{node} was not checked: {error}");
                let fix = "run `roo doctor` on that node";
                results.findings.push(Finding::new(Check::Node, Severity::Warning, message, fix).about(node.id));
            }
        }

        let status = self.store.status();
        let reports = reports.answered;
        links::check(&status, &reports, &mut results);
        exposure::check(&reports, self.api_lock.is_locked(), &mut results);
        results.add_once(reports.into_iter().flat_map(|(_, report)| report.findings).collect());
        results.name_htaccess_lines_once();

        // Without the findings of their routes, the outages are reported by service.
        if skip.contains(&Check::Instances) {
            for finding in statuses.docker.outages.iter().map(|outage| attention::outage(&statuses, outage)) {
                if !results.findings.iter().any(|it| it.check == finding.check && it.subject == finding.subject) {
                    results.findings.push(finding);
                }
            }
        }
        results.findings.extend(voters(&status).map(|finding| finding.acceptable(None)));

        results.findings.retain(|finding| skip.iter().all(|check| finding.check != *check));
        skip.iter().for_each(|check| results.skip(*check, "as requested"));
        results
    }
}

fn voters(status: &Status) -> Option<Finding> {
    let voters = status.members.iter().filter(|member| member.voter).count();
    if voters == 1 && status.members.len() >= 3 && status.members.iter().any(|member| member.held) {
        let message = format!(
            "only 1 of the cluster's {} nodes votes, so the loss of that node costs the quorum",
            status.members.len()
        );
        let fix = "make the demoted nodes vote again with `roo node promote`";
        return Some(Finding::new(Check::Voters, Severity::Warning, message, fix));
    }
    (voters > 0 && voters.is_multiple_of(2)).then(|| {
        let message = format!(
            "the cluster has {voters} voters and needs {} of them for a quorum, so it survives no more failures than with {}",
            voters / 2 + 1,
            voters - 1
        );
        let fix = "add a node, or make a learner vote with `roo node promote`";
        Finding::new(Check::Voters, Severity::Warning, message, fix)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_that_several_nodes_report_is_listed_once_with_its_id() {
        let finding = Finding::new(Check::Port, Severity::Warning, "not published", "publish it").about("0.0.0.0:80");
        let with_id = finding.acceptable(None);
        assert!(with_id.id.is_some());

        let mut results = Results::default();
        results.add_once(vec![with_id.clone(), with_id.clone()]);
        assert_eq!(results.findings, [with_id]);
    }
}
