//! Measurements of one quantity, one a round. `tests/e2e/bench_peers.rs` tests the ratios.

use std::fmt;

/// One figure a round, in order.
#[derive(Debug, Clone, Default)]
pub struct Series(Vec<f64>);

impl Series {
    pub fn push(&mut self, value: f64) {
        self.0.push(value);
    }

    /// The middle figure, or the mean of the two in the middle; NaN without any.
    pub fn median(&self) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        let half = sorted.len() / 2;
        match sorted.len() {
            0 => f64::NAN,
            count if count % 2 == 1 => sorted[half],
            _ => f64::midpoint(sorted[half - 1], sorted[half]),
        }
    }

    /// The lowest figure that 99 of a hundred do not pass; NaN without any.
    pub fn p99(&self) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        sorted.get((sorted.len() * 99).div_ceil(100).saturating_sub(1)).copied().unwrap_or(f64::NAN)
    }

    /// The highest figure; NaN without any.
    pub fn highest(&self) -> f64 {
        self.0.iter().copied().fold(f64::NAN, f64::max)
    }

    /// This divided by `other`, which was measured in the same rounds.
    pub fn over(&self, other: &Self) -> Ratio {
        let rounds = self.0.iter().zip(&other.0).map(|(mine, theirs)| mine / theirs).collect();
        Ratio { of_medians: self.median() / other.median(), rounds }
    }
}

impl FromIterator<f64> for Series {
    fn from_iter<I: IntoIterator<Item = f64>>(values: I) -> Self {
        Self(values.into_iter().collect())
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} (at most {:.1})", self.median(), self.highest())
    }
}

/// The ratio of two medians, with the range of the ratios within a round. It is `level` if that range includes 1.
#[derive(Debug, Clone)]
pub struct Ratio {
    of_medians: f64,
    rounds: Vec<f64>,
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The rule applies to the range as it is printed.
        let rounded = |ratio: f64| (ratio * 100.0).round() / 100.0;
        let ratio = rounded(self.of_medians);
        let lowest = rounded(self.rounds.iter().copied().fold(f64::NAN, f64::min));
        let highest = rounded(self.rounds.iter().copied().fold(f64::NAN, f64::max));
        if self.rounds.len() < 2 {
            write!(f, "{ratio:.2}")
        } else if (lowest..=highest).contains(&1.0) {
            write!(f, "level ({lowest:.2}–{highest:.2})")
        } else {
            write!(f, "{ratio:.2} ({lowest:.2}–{highest:.2})")
        }
    }
}

/// A cell of a table, such as `3.78`, `46.2` or `22,605`. It is empty for NaN.
pub fn figure(value: f64) -> String {
    match value {
        _ if value.is_nan() => String::new(),
        ..10.0 => format!("{value:.2}"),
        ..100.0 => format!("{value:.1}"),
        _ => {
            let mut digits = format!("{value:.0}");
            for place in (1..digits.len()).rev().skip(2).step_by(3) {
                digits.insert(place, ',');
            }
            digits
        }
    }
}
