//! Finds a field by any of its names: its path, its flag or its label.

use super::field::Field;
use super::table::{all, get};
use crate::parse::suggest::{Candidate, closest};

/// The field that has this path, flag or label. Case, separators, and a leading `--` or `roo.` do not matter.
///
/// The result may be an object without a label or a flag; its [`Field::shorthand`] has both.
pub fn find(name: &str) -> Option<&'static Field> {
    let by = |own: fn(&Field) -> Option<&str>, name: Option<&str>| {
        name.and_then(|name| all().iter().find(|field| own(field) == Some(name)))
    };
    get(name).or_else(|| by(Field::label, Some(name))).or_else(|| by(Field::flag, name.strip_prefix("--"))).or_else(
        || {
            let name = folded(name);
            all().iter().find(|field| names(field).any(|own| own == name))
        },
    )
}

/// The first of the [`suggestions`].
pub fn suggest(name: &str) -> Option<&'static Field> {
    suggestions(name).first().copied()
}

/// The field that [`find`] finds, or else up to three fields that `name` most likely means.
pub fn suggestions(name: &str) -> Vec<&'static Field> {
    if let Some(field) = find(name) {
        return vec![field];
    }

    let fields = all().iter().filter(|field| field.may_be_suggested());
    closest(name, fields.map(|field| Candidate::new(field, spellings(field), field.common_names())))
}

fn spellings(field: &Field) -> impl Iterator<Item = &str> {
    [Some(field.path()), field.label(), field.label_alias(), field.flag()].into_iter().flatten()
}

fn names(field: &Field) -> impl Iterator<Item = String> {
    spellings(field).map(folded)
}

fn folded(name: &str) -> String {
    let name = name.trim().to_ascii_lowercase();
    name.strip_prefix("roo.").unwrap_or(&name).replace(['.', '-', '_'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_finds_its_own_field() {
        for field in all() {
            assert_eq!(find(field.path()), Some(field));
            let others = [field.label().map(str::to_owned), field.flag().map(|flag| format!("--{flag}"))];
            for name in others.into_iter().flatten() {
                assert_eq!(find(&name), Some(field), "{name}");
            }
        }
    }

    #[test]
    fn another_form_or_a_typo_suggests_the_field() {
        for (name, path) in [
            ("roo.rate-limit", Some("rate_limit")),
            ("limit", Some("rate_limit.rate")),
            ("roo.basic-auth", Some("auth.basic")),
            ("--clients-allow", Some("allow_clients")),
            ("responseTimeout", Some("response_timeout")),
            ("alow_clients", Some("allow_clients")),
            ("description", None),
            ("?", None),
        ] {
            assert_eq!(suggest(name).map(Field::path), path, "{name}");
        }
    }
}
