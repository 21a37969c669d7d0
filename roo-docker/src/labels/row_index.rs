//! Finds the row of a label without a pass over all rows. A translation asks that several times for each label of each service.

use std::collections::HashMap;

use super::table::Row;

/// The places of some rows.
#[derive(Default)]
pub(super) struct RowIndex {
    by_label: HashMap<&'static str, usize>,
    /// The few rows that end like `.<Name>`.
    with_names: Vec<(usize, &'static Row)>,
}

impl RowIndex {
    pub(super) fn of(rows: impl Iterator<Item = &'static Row>) -> Self {
        let mut index = Self::default();
        for (place, row) in rows.enumerate() {
            if row.label.ends_with('>') {
                index.with_names.push((place, row));
            } else {
                index.by_label.entry(row.label).or_insert(place);
            }
        }
        index
    }

    /// The place of the first row that [stands for](Row::stands_for) `label`.
    pub(super) fn find(&self, label: &str) -> Option<usize> {
        // All rows start so, and most labels of a service do not.
        if !label.starts_with("roo.") {
            return None;
        }
        let named = self.with_names.iter().find(|(_, row)| row.stands_for(label)).map(|(place, _)| *place);
        named.into_iter().chain(self.by_label.get(label).copied()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::native;

    #[test]
    fn it_finds_the_row_that_a_pass_over_all_rows_finds() {
        let index = RowIndex::of(native::rows());
        for known in native::names() {
            let start = known.split('<').next().unwrap_or_default();
            for label in [known, start, &format!("{start}x"), &known[..known.len() - 1], &known[1..]] {
                assert_eq!(index.find(label), native::rows().position(|row| row.stands_for(label)), "{label}");
            }
        }
    }
}
