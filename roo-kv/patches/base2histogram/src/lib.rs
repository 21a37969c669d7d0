//! Replaces the `base2histogram` crate for openraft, through `[patch.crates-io]`.
//!
//! The published crate (0.2.3 and 0.2.4) builds 28 MiB of lookup tables when the first histogram is created. openraft always
//! records into histograms, but only its `runtime-stats` feature reads them, and Roo does not enable it. So these types
//! record nothing. They have only the items that openraft needs without that feature; with it, the build fails.
//!
//! Remove this crate once the published one builds its tables on demand. The end-to-end test `memory` checks the result.

use std::marker::PhantomData;

/// A histogram that discards its samples.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a sample.
    #[inline]
    pub fn record(&mut self, _value: u64) {}

    /// Discards `_count` equal samples.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// The statistics of an empty histogram.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of samples and their percentiles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of samples.
    pub samples: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl std::fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart of histograms, which cannot be drawn.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates a chart.
    pub fn new() -> Self {
        Self
    }

    /// Discards a series.
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
