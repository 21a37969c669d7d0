//! What is measured, in the Prometheus text format. The registry is our own: an exporter keeps every sample of a histogram
//! until somebody looks, of a busy proxy megabytes a minute, and every series for ever, also those of routes that are gone.

pub(crate) mod help;
pub(crate) mod sampler;
mod text;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SetRecorderError, SharedString, Unit,
};
use rpds::HashTrieMapSync;
use tokio::time::Instant;

/// Upper bounds of the histograms, in seconds.
pub(crate) const BOUNDS: [f64; 14] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];

/// The label of series that end with what they tell of.
const ROUTE: &str = "route";

/// How long the series of a route that is gone may still be read: longer than anybody waits between two looks.
const READ_WITHIN: Duration = Duration::from_secs(5 * 60);

/// Everything that was measured since the start.
#[derive(Clone, Default)]
pub(crate) struct Metrics(Arc<Mutex<BTreeMap<String, Family>>>);

/// The series of one name, by their labels.
#[derive(Default)]
struct Family {
    description: Option<SharedString>,
    series: SeriesMap,
    /// So many series are looked through for those that may go.
    swept_at: usize,
    /// The series that the [`sampler`] has yet to take; `None` if it does not follow this family.
    added: Option<Vec<(Key, Value)>>,
}

/// Below this a family is never looked through but to be read.
const SWEPT_AT_MIN: usize = 256;

/// A persistent map. Workers need the registry's lock for each new series, so readers take a copy in constant time and release the lock.
type SeriesMap = HashTrieMapSync<Key, Series>;

struct Series {
    value: Value,
    /// Since when nobody counts here any more.
    left: parking_lot::Mutex<Option<Instant>>,
}

#[derive(Clone)]
enum Value {
    Counter(Arc<AtomicU64>),
    /// The bits of an `f64`.
    Gauge(Arc<AtomicU64>),
    Histogram(Arc<Buckets>),
}

impl Metrics {
    /// Measures from now on, for the whole process.
    ///
    /// # Errors
    ///
    /// If somebody else does so already.
    pub(crate) fn install() -> Result<Metrics, SetRecorderError<impl Sized>> {
        let metrics = Metrics::default();
        metrics::set_global_recorder(metrics.clone())?;
        Ok(metrics)
    }

    /// The text, as of now.
    #[cfg(test)]
    pub(crate) fn render(&self) -> String {
        self.render_where(|_| true)
    }

    /// The text of the series that are `shown`.
    pub(crate) fn render_where(&self, shown: impl Fn(&Key) -> bool) -> String {
        let mut text = String::new();
        let names: Vec<String> = self.families().keys().cloned().collect();
        for name in &names {
            self.sweep(name);
            let (description, series) = self.snapshot(name);
            // Writing to a string does not fail.
            let _ = text::write_family(&mut text, name, description.as_deref(), &series, &shown);
        }
        text
    }

    fn snapshot(&self, name: &str) -> (Option<SharedString>, SeriesMap) {
        self.families().get(name).map(|family| (family.description.clone(), family.series.clone())).unwrap_or_default()
    }

    /// Removes the expired series of a family. It takes the lock for one series at a time.
    fn sweep(&self, name: &str) {
        let (now, (_, series)) = (Instant::now(), self.snapshot(name));
        for (key, _) in series.iter().filter(|(key, series)| series.is_expired(key, now)) {
            // A worker may have registered it again since.
            if let Some(family) = self.families().get_mut(name)
                && family.series.get(key).is_some_and(|series| series.is_expired(key, now))
            {
                family.series.remove_mut(key);
            }
        }
        if let Some(family) = self.families().get_mut(name) {
            family.swept_at = 2 * family.series.size();
        }
    }

    fn families(&self) -> MutexGuard<'_, BTreeMap<String, Family>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn describe(&self, key: &KeyName, description: SharedString) {
        self.families().entry(key.as_str().to_owned()).or_default().description = Some(description);
    }

    /// Where the key is counted.
    fn value(&self, key: &Key, new: impl FnOnce() -> Value) -> Value {
        let mut families = self.families();
        let family = families.entry(key.name().to_owned()).or_default();
        if let Some(series) = family.series.get(key) {
            *series.left.lock() = None;
            return series.value.clone();
        }
        let value = new();
        if let Some(added) = &mut family.added {
            added.push((key.clone(), value.clone()));
        }
        family.series.insert_mut(key.clone(), Series { value: value.clone(), left: None.into() });
        if family.series.size() > family.swept_at.max(SWEPT_AT_MIN) {
            family.swept_at = usize::MAX;
            drop(families);
            self.sweep(key.name());
        }
        value
    }
}

impl Recorder for Metrics {
    fn describe_counter(&self, key: KeyName, _: Option<Unit>, description: SharedString) {
        self.describe(&key, description);
    }

    fn describe_gauge(&self, key: KeyName, _: Option<Unit>, description: SharedString) {
        self.describe(&key, description);
    }

    fn describe_histogram(&self, key: KeyName, _: Option<Unit>, description: SharedString) {
        self.describe(&key, description);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match self.value(key, || Value::Counter(Arc::default())) {
            Value::Counter(value) => Counter::from_arc(value),
            // One name for two kinds is a mistake of ours: what came second is not counted.
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        match self.value(key, || Value::Gauge(Arc::default())) {
            Value::Gauge(value) => Gauge::from_arc(value),
            _ => Gauge::noop(),
        }
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        match self.value(key, || Value::Histogram(Arc::default())) {
            Value::Histogram(buckets) => Histogram::from_arc(buckets),
            _ => Histogram::noop(),
        }
    }
}

impl Series {
    /// Whether its route has been gone for [`READ_WITHIN`], counted from the first call that found it gone.
    fn is_expired(&self, key: &Key, now: Instant) -> bool {
        !self.value.is_held()
            && key.labels().any(|label| label.key() == ROUTE)
            && now.duration_since(*self.left.lock().get_or_insert(now)) >= READ_WITHIN
    }
}

impl Value {
    /// Whether anybody may still count here.
    fn is_held(&self) -> bool {
        match self {
            Value::Counter(value) | Value::Gauge(value) => Arc::strong_count(value) > 1,
            Value::Histogram(buckets) => Arc::strong_count(buckets) > 1,
        }
    }
}

/// One histogram. Threads that record at the same time do so in different places.
struct Buckets(Box<[Place]>);

/// Samples by the first bound that they do not exceed, or none, and their sum as the bits of an `f64`.
#[derive(Default)]
#[repr(align(128))]
struct Place {
    counts: [AtomicU64; BOUNDS.len() + 1],
    sum: AtomicU64,
}

/// Places of one histogram at most.
const PLACES_MAX: usize = 8;

impl Default for Buckets {
    fn default() -> Buckets {
        // The lookup reads cgroup files.
        static THREADS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
        Buckets((0..PLACES_MAX.min(*THREADS)).map(|_| Place::default()).collect())
    }
}

impl HistogramFn for Buckets {
    fn record(&self, value: f64) {
        let place = &self.0[thread() % self.0.len()];
        let bucket = BOUNDS.iter().position(|bound| value <= *bound).unwrap_or(BOUNDS.len());
        place.counts[bucket].fetch_add(1, Ordering::Relaxed);
        let add = |sum| Some((f64::from_bits(sum) + value).to_bits());
        // It always adds.
        let _ = place.sum.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }
}

/// The number of this thread among those that record.
fn thread() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static OWN: usize = NEXT.fetch_add(1, Ordering::Relaxed));
    OWN.with(|own| *own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histograms_are_those_of_the_text_format() {
        let metrics = Metrics::default();
        metrics::with_local_recorder(&metrics, || {
            metrics::describe_histogram!("took_seconds", Unit::Seconds, "How long it took");
            metrics::counter!("asked_total").increment(2);
            let took = metrics::histogram!("took_seconds", "route" => "a\"b");
            for seconds in [0.0005, 0.001, 0.002, 7.0, 31.0] {
                took.record(seconds);
            }
            std::thread::scope(|scope| scope.spawn(|| took.record(0.3)).join()).ok();
        });
        let text = metrics.render();
        assert!(
            text.starts_with("# TYPE asked_total counter\nasked_total 2\n\n# HELP took_seconds How long it took\n")
        );
        let lines: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("took_seconds_")).collect();
        let counts = [2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 6];
        for (at, count) in counts.into_iter().enumerate() {
            let bound = BOUNDS.get(at).map_or_else(|| "+Inf".to_owned(), f64::to_string);
            assert_eq!(lines[at], format!("bucket{{route=\"a\\\"b\",le=\"{bound}\"}} {count}"));
        }
        assert_eq!(lines[15..], [r#"sum{route="a\"b"} 38.3035"#, r#"count{route="a\"b"} 6"#]);
    }

    #[test]
    fn a_series_can_be_added_during_a_scrape() {
        let metrics = Metrics::default();
        let count = |route: &'static str| {
            metrics::with_local_recorder(&metrics, || {
                metrics::counter!("requests_total", "route" => route).increment(1)
            });
        };
        count("first");
        metrics.render_where(|_| {
            assert!(metrics.0.try_lock().is_ok(), "the scrape holds the lock");
            count("a\\b\n");
            true
        });
        assert!(metrics.render().contains(r#"requests_total{route="a\\b\n"} 1"#));
    }

    #[test]
    fn the_same_labels_are_the_same_histogram() {
        let metrics = Metrics::default();
        metrics::with_local_recorder(&metrics, || {
            metrics::histogram!("took_seconds", "route" => "a").record(1.0);
            metrics::histogram!("took_seconds", "route" => "a").record(2.0);
            metrics::histogram!("took_seconds", "route" => "b").record(1.0);
        });
        let text = metrics.render();
        assert!(
            text.contains("took_seconds_count{route=\"a\"} 2\n")
                && text.contains("took_seconds_count{route=\"b\"} 1\n")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn series_of_routes_end_a_while_after_them() {
        let metrics = Metrics::default();
        let count = |route: &'static str| {
            metrics::with_local_recorder(&metrics, || {
                let counter = metrics::counter!("asked_total", "route" => route);
                counter.increment(1);
                counter
            })
        };
        let (_stays, gone) = (count("stays"), count("gone"));
        metrics::with_local_recorder(&metrics, || metrics::counter!("issued_total").increment(1));
        drop(gone);
        let has = |route: &str| metrics.render().contains(&format!("asked_total{{route=\"{route}\"}} "));
        assert!(has("gone"));
        tokio::time::advance(READ_WITHIN / 2).await;
        // Whoever comes back goes on where it was.
        drop(count("gone"));
        assert!(metrics.render().contains("asked_total{route=\"gone\"} 2\n"));
        tokio::time::advance(READ_WITHIN / 2).await;
        assert!(has("gone"));
        tokio::time::advance(READ_WITHIN / 2).await;
        assert!(!has("gone") && has("stays"));
        assert!(metrics.render().contains("issued_total 1\n"));
    }

    #[tokio::test(start_paused = true)]
    async fn routes_that_come_and_go_do_not_pile_up_unread() {
        let metrics = Metrics::default();
        for route in 0..40 * SWEPT_AT_MIN {
            tokio::time::advance(READ_WITHIN / SWEPT_AT_MIN as u32).await;
            let route = route.to_string();
            metrics::with_local_recorder(&metrics, || metrics::counter!("asked_total", "route" => route).increment(1));
        }
        let kept = metrics.families()["asked_total"].series.size();
        assert!(kept <= 4 * SWEPT_AT_MIN, "{kept}");
    }
}
