//! Finds the items that may match a path, by the [literal starts](roo_route::policy::Match::path_starts) of their paths.

use std::collections::BTreeMap;
use std::iter::{from_fn, successors};
use std::ops::Range;

/// Items are numbers, such as the places of choices.
pub(super) struct StartIndex {
    /// Sorted by text.
    starts: Vec<Start>,
}

struct Start {
    /// In lower case.
    text: String,
    /// The longest other start with which this one begins.
    parent: Option<usize>,
    /// Ascending.
    items: Vec<usize>,
}

impl StartIndex {
    /// The items must be ascending. An item may have several starts.
    pub(super) fn new(items: impl IntoIterator<Item = (String, usize)>) -> StartIndex {
        let mut by_text = BTreeMap::<String, Vec<usize>>::new();
        for (text, item) in items {
            by_text.entry(text.to_ascii_lowercase()).or_default().push(item);
        }

        let mut index = StartIndex { starts: Vec::with_capacity(by_text.len()) };
        for (text, items) in by_text {
            let previous = index.starts.len().checked_sub(1);
            let parent = index.with_parents(previous).find(|at| text.starts_with(index.starts[*at].text.as_str()));
            index.starts.push(Start { text, parent, items });
        }
        index
    }

    /// The items `within` a range that have a start of `path`, ascending. Case does not matter, and `/a` has the start `/a/`.
    pub(super) fn candidates(&self, path: &str, mut within: Range<usize>) -> impl Iterator<Item = usize> {
        let longest = self.longest(path);
        from_fn(move || {
            let lists = self.with_parents(longest).map(|at| &self.starts[at].items);
            let firsts = lists.filter_map(|items| items.get(items.partition_point(|item| *item < within.start)));
            let next = firsts.copied().min().filter(|item| *item < within.end)?;
            within.start = next + 1;
            Some(next)
        })
    }

    /// Every text that sorts between a start of `path` and `path` itself begins with that start. So the longest start is the
    /// last text up to `path`, or one of its parents.
    fn longest(&self, path: &str) -> Option<usize> {
        let key = || path.bytes().map(|byte| byte.to_ascii_lowercase()).chain(*b"/");
        let last = self.starts.partition_point(|start| start.text.bytes().le(key())).checked_sub(1);
        self.with_parents(last).find(|at| {
            let text = &self.starts[*at].text;
            text.bytes().eq(key().take(text.len()))
        })
    }

    fn with_parents(&self, first: Option<usize>) -> impl Iterator<Item = usize> {
        successors(first, move |at| self.starts[*at].parent)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_candidates_are_the_items_with_a_start_of_the_path(
            starts in vec("[ab/]{0,3}", 0..20),
            path in "[abA/]{0,4}",
            from in 0usize..5,
        ) {
            let index = StartIndex::new(starts.iter().cloned().zip(0..));
            let key = format!("{}/", path.to_ascii_lowercase());
            let expected = (from..starts.len().min(15)).filter(|item| key.starts_with(starts[*item].as_str()));
            prop_assert_eq!(Vec::from_iter(index.candidates(&path, from..15)), Vec::from_iter(expected));
        }
    }
}
