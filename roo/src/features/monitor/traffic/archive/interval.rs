//! The figures of one interval, and their file format: [`MAGIC`], a little-endian CRC-32 of the rest, and postcard.

use std::borrow::Cow;
use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::problems;
use crate::features::monitor::model::history::PastProblem;
use crate::features::monitor::traffic::coverage::Coverage;
use crate::features::monitor::traffic::totals::Totals;

/// The last byte is the version. A change of [`Interval`] or of the latency buckets needs a new one.
const MAGIC: &[u8] = b"ROOTRAF\x01";
pub(super) const FILE_BYTES_MAX: usize = 180 << 10;
/// Leaves room for the problems, which take under 700 bytes each.
const ROUTES_BYTES_MAX: usize = 144 << 10;
const PROBLEMS_MAX: usize = 50;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Interval<'a> {
    pub(super) coverage: Coverage,
    /// Includes the routes that were left out.
    pub(super) total: Totals,
    pub(super) is_truncated: bool,
    pub(super) problems: Vec<PastProblem>,
    #[serde(borrow)]
    pub(super) routes: Vec<Row<'a>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Row<'a> {
    #[serde(borrow)]
    pub(super) rule: Cow<'a, str>,
    pub(super) totals: Totals,
}

impl<'a> Interval<'a> {
    /// `None` if the file is damaged or of another version.
    pub(super) fn decode(file: &'a [u8]) -> Option<Self> {
        let (checksum, content) = file.strip_prefix(MAGIC)?.split_first_chunk()?;
        (u32::from_le_bytes(*checksum) == crc32fast::hash(content)).then(|| postcard::from_bytes(content).ok())?
    }

    pub(super) fn encode(&self) -> std::io::Result<Vec<u8>> {
        let content = postcard::to_vec(self).map_err(std::io::Error::other)?;
        Ok([MAGIC, &crc32fast::hash(&content).to_le_bytes(), &content].concat())
    }

    /// The result fits into [`FILE_BYTES_MAX`].
    pub(super) fn add(&mut self, other: Self) {
        self.coverage.add(other.coverage);
        self.total.add(&other.total.0);
        self.problems.extend(other.problems);
        problems::join(&mut self.problems, PROBLEMS_MAX);
        if !other.routes.is_empty() {
            self.routes.extend(other.routes);
            self.is_truncated |= keep_busiest(&mut self.routes) || other.is_truncated;
        }
    }
}

/// Sums the rows of each rule, and keeps the busiest that fit into a file, in that order. Returns whether any was dropped.
pub(super) fn keep_busiest(rows: &mut Vec<Row<'_>>) -> bool {
    rows.sort_unstable_by(|a, b| a.rule.cmp(&b.rule));
    rows.dedup_by(|next, kept| {
        if next.rule == kept.rule {
            kept.totals.add(&next.totals.0);
        }
        next.rule == kept.rule
    });
    rows.sort_by_cached_key(|row| Reverse(row.totals.requests()));
    let mut bytes = 0;
    rows.retain(|row| {
        let size = postcard::serialized_size(row);
        bytes += size.unwrap_or(ROUTES_BYTES_MAX);
        bytes <= ROUTES_BYTES_MAX
    });
    bytes > ROUTES_BYTES_MAX
}
