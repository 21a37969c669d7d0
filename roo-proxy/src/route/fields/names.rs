//! Finds a field by any of its names: its path, its flag or its label.

use super::field::Field;
use super::table::{all, get};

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

/// As [`find`], or else the field whose name is nearest, if `name` looks like a typo of it.
pub fn suggest(name: &str) -> Option<&'static Field> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    find(name).or_else(|| {
        let name = folded(name);
        let distance = |field| names(field).map(|own| strsim::osa_distance(&own, &name)).min();
        let (edits, nearest) =
            all().iter().filter_map(|field| Some((distance(field)?, field))).min_by_key(|(edits, _)| *edits)?;
        (edits <= (name.len() / 4).min(2)).then_some(nearest)
    })
}

const NAME_BYTES_MAX: usize = 64;

fn names(field: &Field) -> impl Iterator<Item = String> {
    [Some(field.path()), field.label(), field.label_alias(), field.flag()].into_iter().flatten().map(folded)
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
