//! The Prometheus text format.

use std::fmt::{self, Write};
use std::sync::atomic::Ordering::Relaxed;

use metrics::Key;

use super::{BOUNDS, SeriesMap, Value, help};

pub(super) fn write_family(
    text: &mut String,
    name: &str,
    description: Option<&str>,
    series: &SeriesMap,
    shown: impl Fn(&Key) -> bool,
) -> fmt::Result {
    let kind = match series.values().next().map(|series| &series.value) {
        None => return Ok(()),
        Some(Value::Counter(_)) => "counter",
        Some(Value::Gauge(_)) => "gauge",
        Some(Value::Histogram(_)) => "histogram",
    };
    if let Some(description) = description.or_else(|| help::of(name)) {
        writeln!(text, "# HELP {name} {}", escape(description))?;
    }
    writeln!(text, "# TYPE {name} {kind}")?;
    for (key, series) in series.iter().filter(|(key, _)| shown(key)) {
        write_series(text, name, key, &series.value)?;
    }
    writeln!(text)
}

fn write_series(text: &mut String, name: &str, key: &Key, value: &Value) -> fmt::Result {
    let mut pairs = String::new();
    for label in key.labels() {
        write!(pairs, "{}=\"{}\",", label.key(), escape(label.value()).replace('"', "\\\""))?;
    }
    let labels = pairs.strip_suffix(',').map(|pairs| format!("{{{pairs}}}")).unwrap_or_default();
    match value {
        Value::Counter(value) => writeln!(text, "{name}{labels} {}", value.load(Relaxed)),
        Value::Gauge(value) => writeln!(text, "{name}{labels} {}", f64::from_bits(value.load(Relaxed))),
        Value::Histogram(buckets) => {
            let mut count = 0;
            for bucket in 0..=BOUNDS.len() {
                count += buckets.0.iter().map(|place| place.counts[bucket].load(Relaxed)).sum::<u64>();
                match BOUNDS.get(bucket) {
                    Some(bound) => writeln!(text, "{name}_bucket{{{pairs}le=\"{bound}\"}} {count}")?,
                    None => writeln!(text, "{name}_bucket{{{pairs}le=\"+Inf\"}} {count}")?,
                }
            }
            let sum: f64 = buckets.0.iter().map(|place| f64::from_bits(place.sum.load(Relaxed))).sum();
            writeln!(text, "{name}_sum{labels} {sum}\n{name}_count{labels} {count}")
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('\n', r"\n")
}
