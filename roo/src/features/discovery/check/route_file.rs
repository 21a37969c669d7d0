//! `roo check` for the files of `roo apply`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use roo_proxy::RouteTable;
use roo_route::policy::MergeError;
use serde_json::json;

use super::{Args, files};
use crate::cli::output::{self, counted};
use crate::error::Failure;
use crate::features::routes::apply::desired::DesiredState;
use crate::features::routes::apply::model::{EntryKind, EntryProblem};
use crate::features::routes::cli::apply::report;
use crate::features::routes::file::{self, RouteFile, Source};
use crate::features::routes::{Prepared, literals, value};

/// The text of the files. Those that cannot be read are left for the Compose loader to report.
pub(super) fn read(given: &[PathBuf]) -> Result<Vec<Source>, Failure> {
    if given.iter().any(|path| path.is_dir() && files::defaults(path).is_some()) {
        return Ok(Vec::new());
    }
    let is_pipe = |path: &PathBuf| path.as_os_str() == "-" || path.exists() && !path.is_file() && !path.is_dir();
    match file::sources(given, &file::EXTENSIONS) {
        // A pipe cannot be read again.
        Err(error) if given.iter().any(is_pipe) => Err(Failure::Usage(error)),
        read => Ok(read.unwrap_or_default()),
    }
}

/// Whether it is a route file and not a Compose file.
pub(super) fn is_route_file(source: &Source) -> bool {
    let has_section = |line: &str| line.starts_with("routes:") || line.starts_with("policies:");
    match source.documents() {
        Ok(documents) => documents.iter().any(file::is_route_file),
        Err(_) => source.text.lines().any(has_section),
    }
}

#[derive(Default)]
pub(super) struct Report {
    /// The rule and its destinations.
    routes: Vec<(String, Vec<String>)>,
    policies: Vec<String>,
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) notes: BTreeSet<String>,
    /// The report of a conversion, and how many of the first errors and warnings it shows.
    pub(super) by_site: Option<(report::Report, usize, usize)>,
}

impl Report {
    /// An imported rule has all guards that the original has for its requests, so it may be open below a protected one.
    pub(super) fn of(sources: &[Source]) -> Self {
        check(sources)
            .unwrap_or_else(|errors| Self { errors: errors.lines().map(str::to_owned).collect(), ..Self::default() })
    }
}

pub(super) fn print(args: &Args, report: Report) -> Result<(), Failure> {
    let Report { routes, policies, errors, warnings, notes, by_site } = report;
    let (by_site, first_error, first_warning) = by_site
        .filter(|_| !args.json)
        .map_or((None, 0, 0), |(report, errors, warnings)| (Some(report), errors, warnings));
    let problems = errors[first_error..].iter().map(|text| ("error", text));
    let problems = problems.chain(warnings[first_warning..].iter().map(|text| ("warning", text)));
    if args.json {
        let routes: Vec<_> = routes.iter().map(|(rule, to)| json!({ "rule": rule, "to": to })).collect();
        let problems: Vec<_> =
            problems.map(|(severity, text)| json!({ "severity": severity, "message": text })).collect();
        output::json(&json!({ "routes": routes, "policies": policies, "problems": problems, "notes": notes }));
    } else {
        if errors.is_empty() {
            output::table(
                &["ORIGIN", "TO"],
                &routes.into_iter().map(|(rule, to)| vec![rule, to.join(" ")]).collect::<Vec<_>>(),
            );
        }
        let lines = problems.chain(notes.iter().map(|text| ("note", text)));
        lines.for_each(|(severity, text)| output::report(format_args!("{severity}: {text}")));
        by_site.iter().flat_map(|report| report.lines.iter().chain([&report.summary])).for_each(output::report);
    }
    if errors.is_empty() && (warnings.is_empty() || !args.strict) {
        return Ok(());
    }
    Err(Failure::Failed(format!("{}, {}", counted(errors.len(), "error"), counted(warnings.len(), "warning"))))
}

/// The error has a line for each fault.
fn check(sources: &[Source]) -> Result<Report, String> {
    let file = RouteFile::parse(sources)?;
    let request = file.request();
    let DesiredState { routes, policies, .. } =
        DesiredState::parse(&request).map_err(|problems| file.describe(&problems))?;

    let mut report = Report::default();
    let mut table = RouteTable::default();
    for (name, (_, policy)) in &policies {
        table.set_policy(name, policy.clone());
        let warnings = literals::in_document(&value::policy_document(policy));
        report.warnings.extend(warnings.iter().map(|warning| format!("policy {name} {warning}")));
        report.policies.push(name.to_string());
    }

    let mut conflicts = Vec::new();
    let mut rules = Vec::new();
    for (name, rule, Prepared { route, .. }) in routes.into_values() {
        match route.with_policies(|name| policies.get(name).map(|(_, policy)| policy)) {
            Ok(merged) => {
                let conflict = table.with_host_policies(&rule, &merged).err();
                conflicts.extend(conflict.map(|error| EntryProblem::new(EntryKind::Route, name, error)));
            }
            Err(MergeError::Missing { name }) => {
                report.notes.insert(format!("the policy `{name}` is not in the files, so the cluster must have it"));
            }
            Err(error) => conflicts.push(EntryProblem::new(EntryKind::Route, name, error)),
        }

        let warnings = literals::in_rule(&rule).into_iter().chain(literals::warnings(&route));
        report.warnings.extend(warnings.map(|warning| format!("route {rule} {warning}")));
        report.routes.push((rule.to_string(), route.urls().collect()));
        rules.push((rule, Some(route)));
    }
    let keys: Vec<_> = rules.iter().map(|(rule, _)| rule.clone()).collect();
    table.change_rules(rules);
    for rule in &keys {
        // A route counts as closed here if it names a policy that only the cluster has.
        for inheritance in table.inheritance(rule).iter().filter(|it| it.effect != roo_proxy::InheritanceEffect::Closed)
        {
            report.notes.insert(format!("route {rule} {inheritance}; {}", inheritance.opt_out()));
        }
    }

    let mut findings = table.access_findings(None);
    findings.sort();
    report.warnings.extend(findings.iter().map(|finding| format!("route {}: {}", finding.problem, finding.fix)));
    if sources.iter().any(|source| source.text.contains("<redacted>")) {
        report.notes.insert("fields with <redacted> are not checked; the cluster must have their secrets".to_owned());
    }

    if conflicts.is_empty() { Ok(report) } else { Err(file.describe(&conflicts)) }
}
