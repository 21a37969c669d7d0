//! Finds the items whose text starts with a given text, or is a start of it.

use std::collections::BTreeMap;
use std::ops::Bound;

/// Items are numbers, such as the places of rules. Case matters.
#[derive(Default)]
pub(super) struct PrefixIndex<'a>(BTreeMap<&'a str, Vec<usize>>);

impl<'a> PrefixIndex<'a> {
    pub(super) fn add(&mut self, text: &'a str, item: usize) {
        self.0.entry(text).or_default().push(item);
    }

    /// For `/ab`, the items of `/a`, `/ab` and `/abc`, but not those of `/ac`. Ascending.
    pub(super) fn overlapping(&self, text: &str) -> Vec<usize> {
        let shorter = (0..text.len()).filter_map(|end| self.0.get::<str>(text.get(..end)?));
        let rest = self.0.range::<str, _>((Bound::Included(text), Bound::Unbounded));
        let longer = rest.take_while(|(other, _)| other.starts_with(text)).map(|(_, items)| items);

        let mut items: Vec<usize> = shorter.chain(longer).flatten().copied().collect();
        items.sort_unstable();
        items
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_index_finds_what_a_comparison_with_each_text_finds(
            texts in vec("[aAé/]{0,3}", 0..20),
            text in "[aAé/]{0,4}",
        ) {
            let mut index = PrefixIndex::default();
            for (item, other) in texts.iter().enumerate() {
                index.add(other, item);
            }
            let overlaps = |other: &str| other.starts_with(text.as_str()) || text.starts_with(other);
            let expected = (0..texts.len()).filter(|item| overlaps(&texts[*item]));
            prop_assert_eq!(index.overlapping(&text), Vec::from_iter(expected));
        }
    }
}
