//! `--print-labels`: translated labels as a Compose override file.

use std::collections::BTreeMap;

use roo_docker::Description;
use serde_json::json;

/// The Roo labels that a service's other labels amount to.
pub(super) struct Translated {
    /// As in the file.
    service: String,
    is_under_deploy: bool,
    labels: BTreeMap<String, String>,
}

impl Translated {
    /// The labels go where the service has its others.
    pub(super) fn new(written: &Description, labels: BTreeMap<String, String>) -> Self {
        Self { service: written.name.clone(), is_under_deploy: !written.service_labels.is_empty(), labels }
    }
}

pub(super) fn labels(services: &[Translated]) {
    let mut lines = vec!["services:".to_owned()];
    for Translated { service, is_under_deploy, labels } in services.iter().filter(|one| !one.labels.is_empty()) {
        let (keys, indent) = if *is_under_deploy { ("deploy:\n      labels:", 8) } else { ("labels:", 6) };
        lines.push(format!("  {}:\n    {keys}", key(service)));
        // A JSON string is a YAML string.
        let line = |(label, value): (&String, &String)| {
            format!("{:indent$}{}: {}", "", key(label), json!(value.replace('$', "$$")))
        };
        lines.extend(labels.iter().map(line));
    }
    println!("{}", lines.join("\n"));
}

fn key(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if is_plain { text.to_owned() } else { json!(text).to_string() }
}
