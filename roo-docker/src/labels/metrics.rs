//! The labels that tell Prometheus where a service's metrics are. They become metadata of its instances.

use std::collections::BTreeMap;

use super::Fault;
use super::label_set::Sheet;
use super::origin::{parse_port, parse_scheme};
use super::table::{Row, row};

const PORT: &str = "roo.metrics.port";
const PATH: &str = "roo.metrics.path";
const SCHEME: &str = "roo.metrics.scheme";
/// The metadata key of the port.
pub(super) const PORT_KEY: &str = "metrics.port";
const PATH_BYTES_MAX: usize = 256;

pub(super) const ROWS: [Row; 3] = [
    row(PORT, "none", "the port that Prometheus service discovery announces; needs no route"),
    row(PATH, "`/metrics`", "the path of the metrics"),
    row(SCHEME, "`http`", "`http` or `https`"),
];

/// The metadata; empty without a valid port. An invalid label is reported and affects no route.
pub(super) fn read(sheet: &mut Sheet) -> BTreeMap<String, String> {
    let mut metadata = BTreeMap::new();
    for label in [PORT, PATH, SCHEME] {
        let Some(value) = sheet.value(label) else { continue };
        let parse = |value: &str| parse(label, value).map_err(|reason| Fault::Ignored { reason });
        if let Some(value) = sheet.parsed(label, &value, parse) {
            metadata.insert(label.trim_start_matches("roo.").to_owned(), value);
        }
    }
    if let (Some(because), None) = (sheet.first_set(&[PATH, SCHEME]), sheet.first_set(&[PORT])) {
        sheet.fault(because, Fault::Ignored { reason: format!("{PORT} is missing; add it") });
    }
    if metadata.contains_key(PORT_KEY) { metadata } else { BTreeMap::new() }
}

fn parse(label: &str, value: &str) -> Result<String, String> {
    let is_path =
        value.starts_with('/') && value.len() <= PATH_BYTES_MAX && value.bytes().all(|b| b.is_ascii_graphic());
    match label {
        PORT => parse_port(value).map(|port| port.to_string()).map_err(|fault| format!("it {fault}")),
        SCHEME => parse_scheme(value).map(|scheme| scheme.as_str().to_owned()).map_err(|fault| format!("it {fault}")),
        _ if is_path => Ok(value.to_owned()),
        _ => Err(format!("it is '{value}': write a path such as /metrics")),
    }
}
