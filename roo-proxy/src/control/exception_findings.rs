//! Finds the excepted paths that open less or more than they suggest, by explaining requests for them.
//!
//! For each excepted path, the path and one path below it are explained against this node's own files.

use std::time::Duration;

use percent_encoding::utf8_percent_encode;
use roo_route::files::SPECIAL;
use roo_route::policy::{Exception, Exceptions};
use roo_route::{HostName, HostPattern, RuleKey};

use super::Control;
use super::explain_request::{ExplainRequest, Fallback, Trace};
use crate::pipeline::explain::Lookup;
use crate::router::rules::Rule;
use crate::router::spelling::below;
use crate::router::{Entry, RouteTable, RuleFinding};

/// A path segment, and a label of a host name, that no site is likely to have.
pub(super) const UNUSED_NAME: &str = "rooexample";

/// A disk that does not respond must not hold up a write or `roo status`.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// What the paths in the `except` of policies do, with the files of this node.
#[derive(Debug, Default)]
pub struct ExceptionFindings {
    /// The excepted paths that still get the policy.
    pub ineffective: Vec<RuleFinding>,
    /// The excepted paths at which a script for other paths runs without the policy. That may be intended.
    pub open_scripts: Vec<RuleFinding>,
    /// The rules and items of `ineffective` that open nothing: the path below them keeps the policy too.
    pub unopened: Vec<(RuleKey, Exception)>,
}

impl RouteTable {
    /// Whether [`Control::exception_findings`] has any path to check.
    pub fn has_excepted_paths(&self) -> bool {
        self.policies_with_hosts().next().is_some() && !excepted_paths(self, None).is_empty()
    }
}

impl Control {
    /// The findings for some hosts or for all. `table` need not be the served one.
    pub async fn exception_findings(&self, table: &RouteTable, hosts: Option<&[&HostPattern]>) -> ExceptionFindings {
        let mut findings = ExceptionFindings::default();
        if table.policies_with_hosts().next().is_none() {
            return findings;
        }

        let paths = match hosts {
            Some(hosts) => hosts.iter().flat_map(|host| excepted_paths(table, Some(host))).collect(),
            None => excepted_paths(table, None),
        };
        let check_all = async {
            for path in &paths {
                self.check_excepted_path(table, path, &mut findings).await;
                tokio::task::consume_budget().await;
            }
        };
        let _ = tokio::time::timeout(TIMEOUT, check_all).await;

        for list in [&mut findings.ineffective, &mut findings.open_scripts] {
            list.sort();
            list.dedup();
        }
        findings
    }

    async fn check_excepted_path(
        &self,
        table: &RouteTable,
        excepted: &ExceptedPath<'_>,
        found: &mut ExceptionFindings,
    ) {
        let path = excepted.path;
        let own = excepted.trace(self, table, path.to_owned()).await;
        let child = excepted.trace(self, table, format!("{path}/{UNUSED_NAME}")).await;

        // The files of a directory are open even if it has no page, and a missing file below the path is rightly closed.
        if let Some(own) = own.as_ref().filter(|own| excepted.applies(own) && own.fallback != Fallback::AtDirectory) {
            found.ineffective.push(excepted.ineffective(own));
            let has_rewrites = !excepted.entry.route.settings().rewrites.is_empty();
            if !has_rewrites && child.as_ref().is_some_and(|child| excepted.applies(child)) {
                found.unopened.push((excepted.key.clone(), excepted.item.clone()));
            }
        } else if child.as_ref().is_some_and(|child| excepted.applies(child) && child.fallback == Fallback::None) {
            found.ineffective.push(excepted.ineffective_below());
        }

        found.open_scripts.extend(own.iter().chain(&child).find_map(|trace| excepted.open_script(trace)));
    }
}

fn excepted_paths<'a>(table: &'a RouteTable, host: Option<&'a HostPattern>) -> Vec<ExceptedPath<'a>> {
    let rules = table.origins_of(host).flat_map(|rules| rules.iter());
    let mut paths = Vec::new();

    for rule in rules.filter(|rule| may_serve_other_paths(rule)) {
        let key = rule.key();
        for exceptions in rule.entry.exceptions().filter(|exceptions| exceptions.is_guard) {
            for item in &exceptions.items {
                let Exception::Requests(_, path) = item else { continue };
                // The rule may lie below the item.
                let path = path.max(&key.path).without_final_slash();
                paths.push(ExceptedPath { key, entry: &rule.entry, exceptions, item, path });
            }
        }
    }

    paths
}

fn may_serve_other_paths(rule: &Rule) -> bool {
    let route = &rule.entry.route;
    route.settings().changes_path() || route.file_source().is_some() || route.is_fastcgi()
}

/// One path of one rule that one policy excepts.
struct ExceptedPath<'a> {
    key: &'a RuleKey,
    entry: &'a Entry,
    exceptions: &'a Exceptions,
    item: &'a Exception,
    /// Without a final slash.
    path: &'a str,
}

impl ExceptedPath<'_> {
    /// `None` unless the rule serves a `GET` of `path`.
    async fn trace(&self, control: &Control, table: &RouteTable, path: String) -> Option<Trace> {
        let request = request_for(self.key, path)?;
        let trace = control.trace(table, &request).await;

        let is_served = trace.entry.as_ref()?.origin == self.entry.origin && trace.explained.refusal.is_none();
        is_served.then_some(trace)
    }

    /// Whether the request gets the policy.
    fn applies(&self, trace: &Trace) -> bool {
        trace.entry.iter().flat_map(|entry| &entry.lifted).all(|lifted| lifted.policy != self.exceptions.policy)
    }

    fn ineffective(&self, trace: &Trace) -> RuleFinding {
        let ExceptedPath { path, exceptions, .. } = self;
        let kept = format!("keeps the policy {} for {path}", exceptions.policy);
        let Some(target) = self.target(trace) else {
            return self.finding(format!("{kept}, which has no file"), "add the file, or correct `except`".to_owned());
        };

        let is_own_page = matches!(trace.lookup, Some(Lookup::Script(_) | Lookup::File { is_own_page: true, .. }));
        let host = &self.key.origin.host;
        let fix = if !is_own_page || exceptions.names(path, false) {
            format!("add {host}{target} to `except` if everybody may use that, or remove the item")
        } else if matches!(host, HostPattern::Exact(_)) && !host.is_any() {
            format!("add {host}{path} to `except`, unless the application chooses its page by the query")
        } else {
            format!("add a route for each host that needs it, and HOST{path} to `except`")
        };

        self.finding(format!("{kept}, which leads to {target}"), fix)
    }

    /// The public path of what serves the request.
    fn target(&self, trace: &Trace) -> Option<String> {
        let mount = self.entry.stripped_prefix().map_or("", |prefix| prefix.without_final_slash());
        match &trace.lookup {
            Some(Lookup::Script(name)) => Some(encoded(name)),
            Some(Lookup::File { path, .. }) => Some([mount, &encoded(path)].concat()),
            Some(Lookup::Reply(_) | Lookup::Guarded { .. }) => None,
            None => Some([mount, trace.explained.upstream_path.as_ref()?.split('?').next()?].concat()),
        }
    }

    fn ineffective_below(&self) -> RuleFinding {
        let ExceptedPath { path, exceptions, .. } = self;
        let problem =
            format!("keeps the policy {} below {path}, where a rewrite leads to other paths", exceptions.policy);
        self.finding(problem, "add those to `except` if everybody may use them, or change the rewrite".to_owned())
    }

    fn open_script(&self, trace: &Trace) -> Option<RuleFinding> {
        let ExceptedPath { path, exceptions, .. } = self;
        let Some(Lookup::Script(name)) = &trace.lookup else { return None };

        let script = encoded(name);
        if self.applies(trace) || exceptions.has_path(&script) || below(path, &script).is_some() {
            return None;
        }

        let problem = format!("runs {script} at {path} without the policy {}", exceptions.policy);
        let fix = "remove the path from `except` if the application chooses its page by the query, as WordPress does";
        Some(self.finding(problem, fix.to_owned()))
    }

    fn finding(&self, problem: String, fix: String) -> RuleFinding {
        RuleFinding::new(self.key, problem, fix).caused_by(&self.exceptions.policy)
    }
}

/// A `GET` of `path` at the origin of a rule.
pub(super) fn request_for(key: &RuleKey, path: String) -> Option<ExplainRequest> {
    let origin = &key.origin;
    let host = match &origin.host {
        host if host.is_any() => HostName::parse(UNUSED_NAME).ok()?,
        HostPattern::Wildcard(parent) => HostName::parse(&format!("{UNUSED_NAME}.{parent}")).ok()?,
        HostPattern::Exact(name) => name.clone(),
    };
    Some(ExplainRequest { path, ..ExplainRequest::new(origin.scheme, host, origin.port) })
}

pub(super) fn encoded(path: &str) -> String {
    utf8_percent_encode(path, SPECIAL).to_string()
}
