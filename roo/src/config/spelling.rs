//! Which setting a file key or an environment variable names.
//!
//! Case, punctuation and a `ROO_` prefix do not matter: `acme-staging`, `acmeStaging` and `ROO_ACME_STAGING` are the same.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::setting::{SETTINGS, Setting};
use crate::input::nearest;

/// Including `roo`.
const TYPO_LETTERS_MIN: usize = 9;

/// What a name stands for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Meaning {
    pub(super) setting: &'static Setting,
    /// The value is the path of a file that holds the secret, as with `secret_file`.
    pub(super) is_file: bool,
}

pub(super) fn meaning(name: &str) -> Option<Meaning> {
    static MEANINGS: LazyLock<BTreeMap<String, Meaning>> = LazyLock::new(|| spellings().collect());
    let folded = fold(name);
    MEANINGS.get(&folded).or_else(|| MEANINGS.get(folded.strip_prefix("roo")?)).copied()
}

/// The known name for "did you mean". A common start is not enough: `acme_rehearsal` is not close to `acme_email`.
pub(super) fn suggestion(name: &str, known: impl Iterator<Item = String>) -> Option<String> {
    nearest(name, known.filter(|known| is_close(name, known)))
}

/// Compares two names without `ROO_`, which alone makes them look similar.
fn is_close(name: &str, known: &str) -> bool {
    let [name, known] = [name, known].map(|it| fold(it).trim_start_matches("roo").to_owned());
    known.contains(&name) || name.contains(&known) || strsim::osa_distance(&name, &known) <= known.len() / 3
}

/// Whether one letter of `known` is missing, added, changed or swapped. Short names, such as `ROO_APP` and `ROO_API`, are that
/// close by chance. A further digit, as in `ROO_SECRET2`, is on purpose.
pub(super) fn is_typo_of(name: &str, known: &str) -> bool {
    let is_numbered = name.ends_with(|last: char| last.is_ascii_digit());
    let [name, known] = [name, known].map(fold);
    known.len() >= TYPO_LETTERS_MIN && !is_numbered && strsim::osa_distance(&name, &known) == 1
}

/// `name` in lower case and without punctuation.
pub(super) fn fold(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).map(|c| c.to_ascii_lowercase()).collect()
}

fn spellings() -> impl Iterator<Item = (String, Meaning)> {
    SETTINGS.iter().flat_map(|setting| {
        let legacy = (!setting.original.is_empty()).then(|| setting.original.concat());
        let names = setting.aliases.iter().chain([&setting.name]).map(|name| (*name).to_owned()).chain(legacy);
        let suffixes: &[&str] = if setting.secret { &["", "file", "path"] } else { &[""] };
        names.flat_map(move |name| {
            suffixes.iter().map(move |suffix| (fold(&name) + suffix, Meaning { setting, is_file: !suffix.is_empty() }))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_names_two_settings() {
        for (spelling, expected) in spellings() {
            let found = meaning(&spelling).expect("a known spelling");
            assert_eq!((found.setting.name, found.is_file), (expected.setting.name, expected.is_file), "{spelling}");
        }
    }
}
