//! Settings that are accepted but probably do not do what was meant.

use super::setting::{SETTINGS, Setting, by_name};
use super::source::{Origin, Sources, Written, unquoted};
use super::spelling::{is_typo_of, meaning, suggestion};
use crate::input::{boolean, printable};

/// Names that start with `ROO_` and belong to subcommands or the stack file, not to the daemon.
const OTHER_NAMES: &[&str] = &[
    "ROO_LOG",
    "ROO_ADDR",
    "ROO_CA_FILE",
    "ROO_IMAGE",
    "ROO_NETWORK",
    "ROO_PLACEMENT",
    "ROO_DOCKER_SOCKET",
    "ROO_HOST_ADDRESS",
    "ROO_PUBLISH_ADDRESS",
    "ROO_PUBLISH_HTTP",
    super::PUBLISHED_HTTPS,
    super::machine::NAME_VARIABLE,
    "ROO_BIN",
    "ROO_HANDOVER",
];

/// Settings that are off by default, each with those that only adjust it.
const ADJUSTMENTS: &[(&str, &[&str])] = &[
    ("access-log", &["access-log-format", "access-log-only"]),
    ("backup-dir", &["backup-every", "backup-keep"]),
    ("crowdsec", &["crowdsec-key", "crowdsec-interval"]),
    ("notify", &["notify-format", "notify-after"]),
];

/// One sentence for each.
pub(super) fn collect(sources: &Sources<'_>) -> Vec<String> {
    let mut warnings = sources.file.map(|file| file.warnings()).unwrap_or_default();
    warnings.extend(unknown_variables(sources));
    for setting in SETTINGS {
        warnings.extend(overridden_variables(sources, setting));
        let written = sources.written(setting).ok().flatten();
        warnings.extend(written.and_then(|written| taken_literally(setting, &written)));
    }
    warnings.extend(unused_staging(sources));
    warnings.extend(unused_adjustments(sources));
    warnings
}

/// The errors for variables that are one typing mistake away from a setting which is not set. With `ROO_BAKUP_DIR`, a node
/// would make no backups.
pub(super) fn misspelled_variables(sources: &Sources<'_>) -> Vec<String> {
    let is_set = |name: &str| sources.surroundings.env(name).is_some_and(|text| !text.trim().is_empty());
    let is_unset = |name: &String| meaning(name).is_some_and(|it| matches!(sources.written(it.setting), Ok(None)));

    let names = unknown_names(sources).into_iter().filter(|name| is_set(name));
    let errors = names.filter_map(|name| {
        let meant = known_names().filter(|known| is_typo_of(&name, known)).find(is_unset)?;
        Some(format!("unknown environment variable {}; rename it to {meant}, or remove it", printable(&name)))
    });
    errors.collect()
}

fn known_names() -> impl Iterator<Item = String> {
    let file = |setting: &Setting| setting.secret.then(|| format!("{}_FILE", setting.env()));
    SETTINGS.iter().flat_map(move |setting| std::iter::once(setting.env()).chain(file(setting)))
}

fn unknown_names(sources: &Sources<'_>) -> Vec<String> {
    let mut names = sources.surroundings.roo_names();
    names.retain(|name| !OTHER_NAMES.contains(&name.as_str()) && meaning(name).is_none());
    names.sort();
    names
}

fn unknown_variables(sources: &Sources<'_>) -> Vec<String> {
    let warning = |name: String| {
        let similar = suggestion(&name, known_names());
        let hint = similar.map(|known| format!("; did you mean {known}?")).unwrap_or_default();
        format!("ignoring unknown environment variable {}{hint}", printable(&name))
    };
    unknown_names(sources).into_iter().map(warning).collect()
}

fn overridden_variables(sources: &Sources<'_>, setting: &Setting) -> Vec<String> {
    let is_set = |name: &String| sources.surroundings.env(name).is_some_and(|text| !text.trim().is_empty());
    let mut names = sources.variables_of(setting).into_iter().map(|(name, _)| name).filter(is_set).map(Origin::Env);
    let Some(used) = names.next() else { return Vec::new() };
    names.map(|name| format!("{name} is ignored because {used} sets the same; remove one")).collect()
}

/// Shell syntax that no shell has expanded.
fn taken_literally(setting: &Setting, Written { text, origin, .. }: &Written) -> Option<String> {
    let text = text.trim();
    let problem = if setting.secret && text.is_empty() {
        "is empty, so it is not set"
    } else if text.contains("${") {
        "contains `${`, but variables are not expanded here; write the value itself"
    } else if text.starts_with("~/") {
        "starts with `~`, which is not expanded here; write the full path"
    } else if (setting.secret || setting.name == "data-dir") && unquoted(text) != text {
        "is in quotes, which are part of the value"
    } else {
        return None;
    };
    Some(format!("{origin} {problem}"))
}

fn unused_staging(sources: &Sources<'_>) -> Option<String> {
    let staging = sources.find("acme-staging").ok()?.filter(|staging| boolean(&staging.text) == Ok(true))?;
    let directory = sources.find("acme-directory").ok()??;
    Some(format!("{} is ignored because {} is set", staging.origin, directory.origin))
}

fn unused_adjustments(sources: &Sources<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (needed, adjustments) in ADJUSTMENTS.iter().filter(|(needed, _)| matches!(sources.find(needed), Ok(None))) {
        for given in adjustments.iter().filter_map(|name| sources.find(name).ok()?) {
            warnings.push(format!("{} has no effect without --{needed} ({})", given.origin, by_name(needed).env()));
        }
    }
    warnings
}
