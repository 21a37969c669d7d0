//! The directories that the rules of a table name in `accel_redirect`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::RouteTable;
use super::rules::Rules;
use crate::fields::keys;

/// Each directory, without a final slash, and the number of rules that name it.
#[derive(Clone, Default)]
pub(crate) struct AccelDirectories(Arc<BTreeMap<String, usize>>);

impl AccelDirectories {
    pub(super) fn add(&mut self, rules: &Rules) {
        for directory in directories(rules) {
            *Arc::make_mut(&mut self.0).entry(directory).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, rules: &Rules) {
        for directory in directories(rules) {
            let counts = Arc::make_mut(&mut self.0);
            if let Some(count @ 2..) = counts.remove(&directory) {
                counts.insert(directory, count - 1);
            }
        }
    }

    /// Whether the absolute `path` is, or is in, one of the directories that are below `parent`. `path` starts with
    /// `parent`, which ends with a slash.
    pub(crate) fn contain(&self, path: &str, parent: &str) -> bool {
        if self.0.is_empty() {
            return false;
        }

        let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
        ends.filter(|end| *end > parent.len()).any(|end| self.0.contains_key(&path[..end]))
    }
}

impl RouteTable {
    /// Whether `directory` is, or is in, a directory of any rule's `accel_redirect`.
    pub fn is_accel_directory(&self, directory: &Path) -> bool {
        let is_named = |path: &Path| path.to_str().is_some_and(|path| self.accel_directories.0.contains_key(path));
        directory.ancestors().any(is_named)
    }
}

fn directories(rules: &Rules) -> impl Iterator<Item = String> {
    rules.iter().flat_map(|rule| rule.entry.route.get(keys::ACCEL_REDIRECT)).map(|(_, directory)| directory)
}
