//! Labels in a Compose file, and mistakes in how they are written.

use std::collections::{BTreeMap, BTreeSet};

use roo_docker::{Description, LabelSources, Problem, ProblemKind, Severity, is_secret_label};

use super::interpolate::escape_lone_dollars;
use super::scope::Scope;
use crate::error::Failure;
use crate::input::yaml::{Merge, Node, Value};

/// A problem of a service whose name is added later.
#[derive(Debug)]
pub(super) struct LabelFinding {
    label: String,
    severity: Severity,
    /// Continues a sentence that starts with the label.
    message: String,
}

impl LabelFinding {
    fn new(label: &str, severity: Severity, message: impl Into<String>) -> Self {
        Self { label: label.to_owned(), severity, message: message.into() }
    }

    pub(super) fn of(self, service: &str) -> Problem {
        let Self { label, severity, message } = self;
        Problem {
            service: service.to_owned(),
            message: format!("{label} {message}"),
            label,
            severity,
            kind: ProblemKind::Plain,
        }
    }
}

/// Whether Roo reads the label, under a current or a legacy name.
pub(super) fn is_roo_label(label: &str) -> bool {
    let lower = label.trim().to_ascii_lowercase();
    let legacy = lower.strip_prefix("origin").or_else(|| lower.strip_prefix("destination"));
    lower.starts_with("roo.")
        || lower.starts_with("com.roo.")
        || legacy.is_some_and(|rest| ["host", "hosts", "port", "scheme"].contains(&rest))
}

/// Findings about these count only with `--labels-from traefik`.
pub(super) fn is_traefik_label(label: &str) -> bool {
    label.trim().to_ascii_lowercase().starts_with("traefik.")
}

/// Says why there are no routes, if no service has a label that is read.
pub(super) fn note(services: &[Description], sources: &LabelSources) -> Option<String> {
    let labels =
        || services.iter().flat_map(|service| service.service_labels.keys().chain(service.container_labels.keys()));
    let has_traefik = labels().any(|label| is_traefik_label(label));
    let has_nginx = services.iter().any(|service| service.environment.contains_key("VIRTUAL_HOST"));
    if labels().any(|label| is_roo_label(label)) || has_traefik && sources.traefik || has_nginx && sources.nginx_proxy {
        return None;
    }
    let advice = match (has_traefik, has_nginx) {
        (true, _) => ", or use --labels-from traefik",
        (_, true) => ", or use --labels-from nginx-proxy",
        _ => "",
    };
    Some(format!("no service has a Roo label, so there are no routes; add `roo.host` to a service's labels{advice}"))
}

fn is_secret(label: &str) -> bool {
    is_roo_label(label) && is_secret_label(label) || label.to_ascii_lowercase().contains("auth.users")
}

/// Applies `given`, a mapping or a list of `label=value` under the key `place`, to `labels`.
pub(super) fn apply(
    place: &str,
    given: &Node,
    scope: &Scope<'_>,
    labels: &mut BTreeMap<String, String>,
    findings: &mut Vec<LabelFinding>,
) -> Result<(), Failure> {
    let mut reader = Reader { scope, labels, findings };
    match &given.value {
        Value::List(items) => reader.list(place, items),
        Value::Map(map) => {
            for (label, line) in &map.repeated {
                let message = format!("appears twice (line {line}), which Docker refuses: remove one");
                reader.findings.push(LabelFinding::new(label, Severity::Error, message));
            }
            given.entries().try_for_each(|(label, node)| reader.entry(label, node))
        }
        _ => {
            let message =
                format!("is a single value (line {}): write a mapping, or a list of \"label=value\"", given.line);
            reader.findings.push(LabelFinding::new(place, Severity::Error, message));
            Ok(())
        }
    }
}

struct Reader<'r> {
    scope: &'r Scope<'r>,
    labels: &'r mut BTreeMap<String, String>,
    findings: &'r mut Vec<LabelFinding>,
}

impl Reader<'_> {
    fn list(&mut self, place: &str, items: &[Node]) -> Result<(), Failure> {
        let mut seen = BTreeSet::new();
        for item in items.iter().filter(|item| item.merge != Merge::Reset) {
            let Some(text) = item.text() else {
                let message =
                    format!("has an item that is {} (line {}): write \"label=value\"", item.kind(), item.line);
                self.findings.push(LabelFinding::new(place, Severity::Error, message));
                continue;
            };

            let name = text.split('=').next().unwrap_or_default();
            // A label whose value cannot be expanded stays, as an empty one, if it may protect its route.
            let Some(line) = self.expand(name, text)?.map(|line| if line.is_empty() { name.to_owned() } else { line })
            else {
                continue;
            };
            let (label, value) = line.split_once('=').unwrap_or((&line, ""));

            if !seen.insert(label.to_owned()) {
                let message =
                    format!("appears twice in {place}, and only the last (line {}) counts: remove one", item.line);
                self.report(label, Severity::Warning, message);
            }

            // An item that is indented too far continues the value of the one before.
            let mut continued = value.split(" - ").skip(1).map(|rest| rest.split('=').next().unwrap_or_default());
            if let Some(swallowed) = continued.find(|label| is_roo_label(label)) {
                let message = format!(
                    "is indented too far and became part of the label in line {}: align the list items",
                    item.line
                );
                self.report(swallowed, Severity::Warning, message);
            }

            self.labels.insert(label.to_owned(), value.to_owned());
        }
        Ok(())
    }

    fn entry(&mut self, label: &str, node: &Node) -> Result<(), Failure> {
        let value = match &node.value {
            _ if node.merge == Merge::Reset => {
                self.labels.remove(label);
                None
            }
            Value::Text(text) => self.expand(label, text)?,
            Value::Null => Some(String::new()),
            Value::Bool(flag) => {
                let message =
                    format!("is {flag} without quotes, which `docker stack deploy` refuses: write \"{flag}\"");
                self.report(label, Severity::Warning, message);
                Some(flag.to_string())
            }
            Value::List(_) | Value::Map(_) => {
                if label == "roo" || is_roo_label(label) || node.entries().any(|(inner, _)| is_roo_label(inner)) {
                    let advice = "labels cannot be nested; write each as `roo.host: text`, with the same indentation";
                    let message = format!("is {} (line {}): {advice}", node.kind(), node.line);
                    self.findings.push(LabelFinding::new(label, Severity::Error, message));
                }
                None
            }
        };
        self.labels.extend(value.map(|value| (label.to_owned(), value)));
        Ok(())
    }

    fn expand(&mut self, label: &str, text: &str) -> Result<Option<String>, Failure> {
        let mut unset = BTreeSet::new();
        let escaped = if is_secret(label) { text.to_owned() } else { escape_lone_dollars(text) };
        if escaped != text {
            let message = "has a $ that begins no variable, which `docker stack deploy` refuses: write $$";
            self.report(label, Severity::Warning, message.to_owned());
        }
        let expanded = self.scope.expand(&escaped, &mut |name| unset.extend([name.to_owned()]))?;
        // The names of unset variables would be parts of a password hash.
        if is_secret(label) && (expanded.is_err() || !unset.is_empty()) {
            let message =
                "has a $ that does not begin a variable that is set: in a password hash or key, write each $ as $$";
            self.report(label, Severity::Error, message.to_owned());
            return Ok(Some(expanded.unwrap_or_default()));
        }
        for name in unset {
            let message = format!("uses the variable {name}, which is not set: set it, or write ${{{name}:-default}}");
            self.report(label, Severity::Warning, message);
        }
        Ok(expanded.map_err(|problem| self.report(label, Severity::Error, format!("is invalid: {problem}"))).ok())
    }

    /// Labels of other programs are not checked.
    fn report(&mut self, label: &str, severity: Severity, message: String) {
        if is_roo_label(label) || is_traefik_label(label) {
            self.findings.push(LabelFinding::new(label, severity, message));
        }
    }
}

/// The Roo labels in the declaration of a service that are outside `labels` and `deploy.labels`.
pub(super) fn misplaced(service: &Node) -> Vec<LabelFinding> {
    let mut findings = Vec::new();
    search(service, "", &mut findings);
    findings
}

/// Keys whose content is labels, or names and commands that may look like labels.
const NOT_SEARCHED: &[&str] = &["labels", "deploy.labels", "command", "entrypoint", "healthcheck.test", "extra_hosts"];

fn search(node: &Node, path: &str, findings: &mut Vec<LabelFinding>) {
    // Docker refuses unknown keys here. Elsewhere, as in `environment`, a name that starts with `roo.` may be meant.
    let is_fixed = ["", "deploy"].contains(&path);
    let is_near_labels = is_fixed || path.starts_with("deploy.") || path.starts_with("label");
    let mut check = |label: &str, line: usize| {
        let lower = label.to_ascii_lowercase();
        if is_roo_label(label) && (is_near_labels || ["host", "hosts", "port"].iter().any(|end| lower.ends_with(end))) {
            let parent = if path.is_empty() { "the service".to_owned() } else { format!("`{path}`") };
            let message = format!(
                "is under {parent} (line {line}), not under `labels`: move it into `labels` or `deploy.labels`, indented below that key"
            );
            findings.push(LabelFinding::new(
                label,
                if is_fixed { Severity::Error } else { Severity::Warning },
                message,
            ));
        }
    };
    for item in node.items().iter().filter(|_| matches!(node.value, Value::List(_))) {
        item.text().and_then(|text| text.split_once('=')).into_iter().for_each(|(label, _)| check(label, item.line));
    }
    node.entries().for_each(|(key, child)| check(key, child.line));
    for (key, child) in node.entries().filter(|(_, child)| matches!(child.value, Value::List(_) | Value::Map(_))) {
        let path = if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
        if !key.starts_with("x-") && !NOT_SEARCHED.contains(&path.as_str()) {
            search(child, &path, findings);
        }
    }
}
