//! `roo route explain`: the answer of the API as a page for people.

use crate::cli::output;
use crate::cli::response::cells;
use crate::features::certs::model::ServedCertificate;
use crate::features::discovery::model::Scale;
use crate::features::monitor::model::explain::{EjectionSettings, Explanation};

pub(crate) fn print(told: &Explanation) {
    output::table(&["FIELD", "VALUE"], &facts(told));
    // The only rule of an origin is in the table above.
    let rules = told.rules.iter().filter(|rules| rules.len() > 1 || told.route.is_none()).flatten();
    list(&["RULE", "MATCHED", "REASON"], rules.map(|it| cells![it.key, it.matched, it.why]).collect());
    list(&["POLICY", "EFFECT"], told.policies.iter().flatten().map(|it| cells![it.policy, it.effect]).collect());
    let instances = told.instances.iter().flatten();
    let rows = instances.map(|it| cells![it.address, it.destination, it.percent, it.requests, it.state, it.why]);
    list(&["INSTANCE", "DESTINATION", "PERCENT", "REQUESTS", "STATE", "REASON"], rows.collect());
    list(&["SIMILAR ROUTE", "MISMATCH"], told.near.iter().flatten().map(|it| cells![it.origin, it.why]).collect());
}

fn list(header: &[&str], rows: Vec<Vec<String>>) {
    if !rows.is_empty() {
        println!();
        output::table(header, &rows);
    }
}

/// What is not a list, one line each.
fn facts(explanation: &Explanation) -> Vec<Vec<String>> {
    let mut lines = Vec::new();
    let mut line = |name: &str, text: Option<String>| {
        lines.extend(text.filter(|text| !text.is_empty()).map(|text| vec![name.to_owned(), text]));
    };

    line("url", Some(explanation.url.clone()));
    line("node", Some(explanation.node.to_string()));
    line("outcome", Some(explanation.outcome.clone() + &after(": ", explanation.why.iter().flatten().next())));
    line("location", explanation.location.clone());

    if let Some(route) = &explanation.route {
        line("route", Some(route.origin.clone() + &after(", by ", route.rule.as_ref())));
        line("source", route.source.clone().map(|source| source + &after(", revision ", route.revision)));
        line("key", Some(route.key.clone()));
        line("error", route.error.clone());
    }
    for pause in explanation.paused.iter().flatten() {
        line("paused", Some(format!("since {}{}", pause.since, after(", by ", Some(&pause.by)))));
    }

    line("upstream path", explanation.upstream_path.clone().flatten().filter(|path| !explanation.url.ends_with(path)));
    line("certificate", explanation.certificate.iter().flatten().next().map(certificate));
    if let Some(settings) = &explanation.settings {
        line("balance", Some(settings.balance.clone()));
        line("connect", Some(after("within ", settings.connect_timeout.as_ref())));
        line("response", Some(after("within ", settings.response_timeout.as_ref())));
        line("ejection", settings.ejection.as_ref().map(ejection));
    }

    for Scale { service, state, replicas, min, max, why, .. } in explanation.scaling.iter().flatten() {
        line("scale", Some(format!("service {service} is {state}, with {replicas} of {min}..{max} replicas: {why}")));
    }
    for outage in explanation.outages.iter().flatten() {
        line("down", Some(format!("service {}: {}", outage.service, outage.message)));
    }
    for problem in explanation.problems.iter().flatten() {
        line("label", Some(format!("service {}: {}", problem.service, problem.message)));
    }
    for warning in explanation.warnings.iter().flatten() {
        line("warning", Some(warning.clone()));
    }
    lines
}

/// `value` after `words`, or nothing without a value.
fn after(words: &str, value: Option<impl ToString>) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    text.map(|text| format!("{words}{text}")).unwrap_or_default()
}

fn certificate(ServedCertificate { state, name, issuer, not_after, note }: &ServedCertificate) -> String {
    match name {
        Some(name) => format!("{name}{}{}", after(", by ", issuer.as_ref()), after(", until ", not_after.as_ref())),
        None => format!("{state}{}", after(": ", note.as_ref())),
    }
}

fn ejection(EjectionSettings { failures, backoff, backoff_max, percent_max }: &EjectionSettings) -> String {
    match failures {
        0 => "never".to_owned(),
        _ => format!("after {failures} failures, for {backoff} to {backoff_max}, {percent_max} % at most"),
    }
}
