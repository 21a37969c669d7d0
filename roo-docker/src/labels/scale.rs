//! The labels that let Roo start, stop and scale a service.

use super::Fault;
use super::label_set::Sheet;
use super::table::{Row, row};
use crate::snapshot::Scale;

pub(crate) const RANGE: &str = "roo.scale";
const IDLE: &str = "roo.scale.idle";
const TIMEOUT: &str = "roo.scale.timeout";
const GROUP: &str = "roo.scale.group";
const TARGET: &str = "roo.scale.target";
const MONITORS: &str = "roo.scale.monitors";

const REPLICAS_MAX: u32 = 1000;
const DEFAULT_TARGET: u32 = 20;
const TEXT_BYTES_MAX: usize = 512;

pub(super) const ROWS: [Row; 6] = [
    row(
        RANGE,
        "none",
        "the range of replicas, such as `0..5`, within which Roo [scales](../how-to/scale-to-zero.md) the service",
    ),
    row(IDLE, "`10m`", "how long the service is unused before it is scaled to 0"),
    row(TIMEOUT, "`1m`", "how long a request waits for the service to start"),
    row(GROUP, "none", "a name; use of one service with this name wakes all of them and keeps them awake"),
    row(TARGET, "`20`", "requests in flight per replica, over all nodes"),
    row(
        MONITORS,
        "none",
        "comma-separated parts of a `User-Agent`; these requests do not wake the service, and do not count as use",
    ),
];

/// `None` without a valid range. Another label that is invalid is reported and has its default.
pub(super) fn read(sheet: &mut Sheet) -> Option<Scale> {
    if let (Some(label), None) = (sheet.first_set(&[IDLE, TIMEOUT, GROUP, TARGET, MONITORS]), sheet.first_set(&[RANGE]))
    {
        sheet.fault(label, Fault::Ignored { reason: format!("{RANGE} is missing; add {RANGE}: 0..1") });
    }
    let (min, max) = value(sheet, RANGE, range)?;
    let monitors = value(sheet, MONITORS, text).unwrap_or_default().to_ascii_lowercase();
    Some(Scale {
        min,
        max,
        target: value(sheet, TARGET, target).unwrap_or(DEFAULT_TARGET),
        idle: value(sheet, IDLE, text),
        timeout: value(sheet, TIMEOUT, text),
        group: value(sheet, GROUP, text),
        monitors: monitors.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect(),
        ..Scale::default()
    })
}

fn value<T>(sheet: &mut Sheet, label: &str, parse: fn(&str) -> Result<T, String>) -> Option<T> {
    let value = sheet.value(label)?;
    sheet.parsed(label, &value, |value| parse(value).map_err(|reason| Fault::Ignored { reason }))
}

fn range(value: &str) -> Result<(u32, u32), String> {
    let ends = value.split_once("..").and_then(|(min, max)| min.trim().parse().ok().zip(max.trim().parse().ok()));
    ends.filter(|(min, max)| min <= max && (1..=REPLICAS_MAX).contains(max))
        .ok_or_else(|| format!("it is '{value}': write MIN..MAX, such as 0..5, with MAX from 1 to {REPLICAS_MAX}"))
}

fn target(value: &str) -> Result<u32, String> {
    value.parse().ok().filter(|target| *target > 0).ok_or_else(|| format!("it is '{value}': write a number from 1"))
}

fn text(value: &str) -> Result<String, String> {
    (value.len() <= TEXT_BYTES_MAX).then(|| value.to_owned()).ok_or(format!("it is longer than {TEXT_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use crate::{Description, Scale, read_labels};

    fn read(labels: &[(&str, &str)], is_global: bool) -> (Option<Scale>, Vec<String>) {
        let service_labels = labels.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect();
        let described = Description { name: "web".to_owned(), service_labels, is_global, ..Description::default() };
        let (mut services, problems) = read_labels(vec![described]);
        (services.remove(0).scale, problems.into_iter().map(|problem| problem.label).collect())
    }

    #[test]
    fn only_a_valid_range_on_a_replicated_service_permits_scaling() {
        for range in ["5", "0..0", "3..2", "-1..2", "0..1001", "0...5", "true"] {
            assert_eq!(read(&[("roo.scale", range)], false), (None, vec!["roo.scale".to_owned()]), "{range}");
        }
        assert_eq!(read(&[("roo.scale", "0..5")], true), (None, vec!["roo.scale".to_owned()]));
        assert_eq!(read(&[("roo.scale.idle", "1m")], false), (None, vec!["roo.scale.idle".to_owned()]));
        assert_eq!(read(&[("roo.scale", "0..5"), ("roo.enable", "false")], false), (None, Vec::new()));
    }

    #[test]
    fn an_invalid_setting_has_its_default() {
        let labels = [("roo.scale", " 0 .. 5 "), ("roo.scale.target", "0"), ("roo.scale.monitors", "Kuma, ,Gatus")];
        let monitors = vec!["kuma".to_owned(), "gatus".to_owned()];
        let expected = Scale { max: 5, target: 20, monitors, ..Scale::default() };
        assert_eq!(read(&labels, false), (Some(expected), vec!["roo.scale.target".to_owned()]));
    }
}
