//! The Prometheus text format.

use std::fmt::{self, NumBuffer, Write};
use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;

use metrics::Key;

use super::{BOUNDS, SeriesMap, Value, help};

/// The label `le` of each bucket.
static BOUND_TEXTS: LazyLock<Vec<String>> =
    LazyLock::new(|| BOUNDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]).collect());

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

    let mut labels = String::new();
    for (key, series) in series.iter().filter(|(key, _)| shown(key)) {
        labels.clear();
        write_labels(&mut labels, key);
        write_series(text, name, &labels, &series.value)?;
    }
    writeln!(text)
}

/// Such as `route="a",status="200"`.
fn write_labels(text: &mut String, key: &Key) {
    for (place, label) in key.labels().enumerate() {
        let separator = if place == 0 { "" } else { "," };
        text.extend([separator, label.key(), "=\""]);
        match label.value() {
            value if value.bytes().any(|byte| matches!(byte, b'\\' | b'\n' | b'"')) => {
                text.push_str(&escape(value).replace('"', "\\\""));
            }
            value => text.push_str(value),
        }
        text.push('"');
    }
}

fn write_series(text: &mut String, name: &str, labels: &str, value: &Value) -> fmt::Result {
    let [open, comma, close] = if labels.is_empty() { [""; 3] } else { ["{", ",", "}"] };
    match value {
        Value::Counter(value) => writeln!(text, "{name}{open}{labels}{close} {}", value.load(Relaxed)),
        Value::Gauge(value) => writeln!(text, "{name}{open}{labels}{close} {}", f64::from_bits(value.load(Relaxed))),
        Value::Histogram(buckets) => {
            // Most lines of a scrape are buckets, so they are written without `write!`.
            let mut count = 0;
            for (bucket, bound) in BOUND_TEXTS.iter().enumerate() {
                count += buckets.0.iter().map(|place| place.counts[bucket].load(Relaxed)).sum::<u64>();
                text.extend([name, "_bucket{", labels, comma, "le=\"", bound, "\"} "]);
                text.push_str(count.format_into(&mut NumBuffer::new()));
                text.push('\n');
            }

            let sum: f64 = buckets.0.iter().map(|place| f64::from_bits(place.sum.load(Relaxed))).sum();
            writeln!(text, "{name}_sum{open}{labels}{close} {sum}\n{name}_count{open}{labels}{close} {count}")
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\").replace('\n', r"\n")
}
