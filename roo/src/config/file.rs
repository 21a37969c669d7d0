//! The configuration file: JSON with the settings' own names, or the form of the original.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value};

use super::setting::{Literals, SETTINGS, Setting};
use super::source::{Origin, Written};
use super::spelling::{Meaning, fold, meaning, suggestion};
use crate::input::{json, nearest, quote};

/// Keys of the original that it never acted on, or that have no meaning any more.
const DEAD: &[&str] = &[
    "DefaultRedirect",
    "IgnoreInsecureTLS",
    "ProxyUrlFilter",
    "UrlFilter",
    "UrlFilterMatchGroup",
    "AccountHashMixer",
    "IgnoreQueryParamsKey",
    "ScanDockerSwarmSeconds",
    "SwarmRole",
    "ClusterDNS",
    "SchemaVersion",
    "TestsAll",
];

/// Keys of the original whose job Roo does by itself, or does not do yet: accepted without effect.
const WITHOUT_EFFECT: &[&str] = &[
    "ApiVersion",
    "SwarmRefreshSeconds",
    "CheckHostnames",
    "ProxyDailyLimitChecker",
    "ProxyForceJson",
    "ReadTimeoutSeconds",
    "WriteTimeoutSeconds",
    "LogDB",
    "CacheSeconds",
    "PermissionCheckExact",
    "Notify",
    "Consume",
    "Test",
    "Tests",
    "Cluster.ReplicaID",
    "Cluster.ShardID",
    "Cluster.Service",
];

/// Keys of the original in which 0 stands for its default.
const ZERO_IS_DEFAULT: &[&str] =
    &["MaximumConnections", "ReadHeaderTimeoutSeconds", "IdleTimeoutSeconds", "MaxHeaderBytes"];

/// Legacy Roo's switch for looking up `Cluster.DNS`. As a list it is `peers`.
const BOOTSTRAP_HOSTS: &str = "Cluster.BootstrapHosts";

/// A parsed configuration file.
pub(crate) struct ConfigFile {
    path: PathBuf,
    entries: Vec<Entry>,
}

/// Shows no values, because they may be secrets.
impl std::fmt::Debug for ConfigFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfigFile").field("path", &self.path).finish_non_exhaustive()
    }
}

struct Entry {
    /// The keys of nested objects are joined by dots: `Cluster.DNS`, `acme.email`.
    key: String,
    value: Value,
    meaning: Option<Meaning>,
}

/// Whether `content` is the YAML that `roo apply` takes.
fn is_route_file(content: &[u8]) -> bool {
    content.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"routes:") || line.starts_with(b"policies:"))
}

impl ConfigFile {
    /// Parses `content`, read from `path`.
    ///
    /// # Errors
    /// A sentence naming file, line and column.
    pub(crate) fn parse(path: &Path, content: &[u8]) -> Result<Self, String> {
        let root: Map<String, Value> = json::parse_with_comments(content).map_err(|error| {
            if is_route_file(content) {
                return format!("{0} is a route file, not a configuration file: use `--apply {0}`", path.display());
            }

            let is_other_format = path
                .extension()
                .is_some_and(|end| ["yml", "yaml", "toml", "env", "ini"].iter().any(|other| end == *other));
            let format = if is_other_format { "the configuration file must be JSON: " } else { "" };
            format!("{}: {format}{error}", path.display())
        })?;
        let mut entries = Vec::new();
        flatten("", root, &mut entries);
        drop_legacy_discovery(&mut entries);
        Ok(Self { path: path.to_owned(), entries })
    }

    /// The value given for `setting`, under any of its spellings.
    ///
    /// # Errors
    /// If it has the wrong type.
    pub(super) fn find(&self, setting: &Setting) -> Result<Option<Written>, String> {
        let mut found = None;
        for (entry, is_file) in self.entries_of(setting) {
            let origin = Origin::File { path: self.path.clone(), key: entry.key.clone() };
            let text = as_text(&entry.value, setting, is_file).map_err(|problem| format!("{origin} {problem}"))?;
            // The original's way to say that nothing is said.
            let is_default = text == "0" && contains(ZERO_IS_DEFAULT, &entry.key);
            if found.is_none() && !is_default && !text.trim().is_empty() {
                let array = entry.value.as_array();
                let items =
                    array.and_then(|items| items.iter().map(|item| as_text(item, setting, is_file).ok()).collect());
                found = Some(Written { text, origin, is_file, items });
            }
        }
        Ok(found)
    }

    /// The entries for `setting` in order of precedence: its own key, the legacy key, other spellings.
    fn entries_of(&self, setting: &Setting) -> Vec<(&Entry, bool)> {
        let is_for = |meaning: &Meaning| meaning.setting.name == setting.name;
        let mut entries: Vec<_> =
            self.entries.iter().filter_map(|entry| Some((entry, entry.meaning.filter(is_for)?.is_file))).collect();
        entries.sort_by_key(|(entry, _)| (entry.key != setting.file_key(), entry.key != setting.original.join(".")));
        entries
    }

    /// One sentence for each key that has no effect, naming the nearest one that has.
    pub(super) fn warnings(&self) -> Vec<String> {
        let warnings = self.entries.iter().filter_map(|entry| self.warning(entry));
        warnings.map(|warning| format!("{}: {warning}", self.path.display())).collect()
    }

    /// An error for the first unknown key that was probably meant to set the secret or the token.
    pub(super) fn misspelled_credential(&self) -> Option<String> {
        let is_credential = |key: &str| meaning(key).is_some_and(|key| ["secret", "token"].contains(&key.setting.name));
        let entry = self.entries.iter().filter(|entry| entry.meaning.is_none()).find(|entry| {
            nearest(&entry.key, known_keys()).is_some_and(|key| is_credential(&key))
                || entry.value.as_object().is_some_and(|inner| inner.keys().any(|key| is_credential(key)))
        });
        let key = entry.map(|entry| &entry.key).filter(|key| !contains(DEAD, key) && !contains(WITHOUT_EFFECT, key))?;
        Some(format!(
            "{}: unknown key {}; without a secret or token the API would be open: write `secret`, `secret_file`, `token` or \
             `token_file` at the top level, or remove the key",
            self.path.display(),
            quote(key)
        ))
    }

    fn warning(&self, entry: &Entry) -> Option<String> {
        let key = quote(&entry.key);
        let Some(Meaning { setting, .. }) = entry.meaning else {
            return Some(if contains(DEAD, &entry.key) {
                format!("{key} never had an effect and can be deleted")
            } else if contains(WITHOUT_EFFECT, &entry.key) || contains(&[BOOTSTRAP_HOSTS], &entry.key) {
                format!("{key} is a key of legacy Roo and has no effect in this version")
            } else {
                let similar = suggestion(&entry.key, known_keys()).map(|name| format!("; did you mean `{name}`?"));
                format!("ignoring unknown key {key}{}", similar.unwrap_or_default())
            });
        };
        if setting.name == "config" {
            return Some(format!("{key} is ignored: a configuration file cannot include another"));
        }
        match self.find(setting).ok()? {
            Some(Written { origin: Origin::File { key: used, .. }, .. }) if used != entry.key => {
                Some(format!("{key} is ignored because {} sets the same; remove one", quote(&used)))
            }
            None if setting.secret => Some(format!("{key} is empty and is ignored")),
            _ => None,
        }
    }
}

/// Collects the keys, and those of objects that group settings, such as `Cluster` or `acme`.
fn flatten(prefix: &str, object: Map<String, Value>, entries: &mut Vec<Entry>) {
    for (name, value) in object {
        let key = format!("{prefix}{name}");
        let meaning = meaning(&key);
        match value {
            _ if meaning.is_none() && json::is_comment_key(&name) => {}
            Value::Object(inner) if meaning.is_none() && is_group(&key) => flatten(&format!("{key}."), inner, entries),
            value => entries.push(Entry { key, value, meaning }),
        }
    }
}

fn is_group(key: &str) -> bool {
    let folded = fold(key);
    ["cluster", "roo"].contains(&folded.as_str())
        || SETTINGS.iter().any(|setting| setting.name.split_once('-').is_some_and(|(group, _)| group == folded))
}

/// A boolean `BootstrapHosts` is no list of peers. `false` with the name `localhost` describes a single node.
fn drop_legacy_discovery(entries: &mut Vec<Entry>) {
    let is_switch = |entry: &&mut Entry| contains(&[BOOTSTRAP_HOSTS], &entry.key) && entry.value.is_boolean();
    let Some(switch) = entries.iter_mut().find(is_switch) else { return };
    switch.meaning = None;
    if switch.value == false {
        entries.retain(|entry| !(contains(&["Cluster.DNS"], &entry.key) && entry.value == "localhost"));
    }
}

/// Legacy Roo matched keys regardless of case.
fn contains(keys: &[&str], key: &str) -> bool {
    keys.iter().any(|known| known.eq_ignore_ascii_case(key))
}

fn known_keys() -> impl Iterator<Item = String> {
    SETTINGS.iter().flat_map(|setting| {
        let original = (!setting.original.is_empty()).then(|| setting.original.join("."));
        let file = setting.secret.then(|| format!("{}_file", setting.file_key()));
        std::iter::once(setting.file_key()).chain(original).chain(file)
    })
}

/// A JSON value as the text that a flag would hold; lists are joined by commas. The error does not repeat the value.
fn as_text(value: &Value, setting: &Setting, is_file: bool) -> Result<String, String> {
    let literals = if is_file { Literals::None } else { setting.literals };
    let wrong = |found: &str| {
        let expected = match literals {
            _ if setting.switch => "true or false",
            _ if setting.list && !is_file => "text or an array of text",
            Literals::Numbers if !setting.secret => "text or a number",
            _ => "text",
        };
        let file_key = format!("; to read it from a file, write \"{}_file\": \"PATH\"", setting.file_key());
        format!("must be {expected}, not {found}{}", if setting.secret && !is_file { &file_key } else { "" })
    };
    let scalar = |value: &Value| match (value, literals) {
        (Value::Null, _) => Ok(String::new()),
        (Value::String(text), _) => Ok(text.clone()),
        (Value::Bool(flag), Literals::Booleans) => Ok(flag.to_string()),
        (Value::Number(number), Literals::Booleans) if matches!(number.as_u64(), Some(0 | 1)) => Ok(number.to_string()),
        // A float has lost digits, which would change a secret.
        (Value::Number(number), Literals::Numbers) if !(setting.secret && number.is_f64()) => Ok(number.to_string()),
        (Value::Bool(flag), _) => Err(wrong(&flag.to_string())),
        (Value::Number(_), _) => Err(wrong("a number")),
        (Value::Array(_), _) => Err(wrong("a nested array")),
        (Value::Object(_), _) => Err(wrong("an object")),
    };
    match value {
        Value::Array(items) if items.len() == 1 || (setting.list && !is_file) => {
            let items: Vec<String> = items.iter().map(scalar).collect::<Result<_, _>>()?;
            Ok(items.join(","))
        }
        Value::Array(_) => Err(wrong("an array")),
        _ => scalar(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::setting::by_name;

    fn file(text: &str) -> ConfigFile {
        ConfigFile::parse(Path::new("c.json"), text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn both_forms_are_read() {
        let file = file(
            r#"{"http": 81, "Cluster": {"DNS": "tasks.x", "BootstrapHosts": ["a:1", "b:2"]}, "AcmeStaging": true}"#,
        );
        for (name, expected) in [("http", "81"), ("dns", "tasks.x"), ("peers", "a:1,b:2"), ("acme-staging", "true")] {
            assert_eq!(
                file.find(by_name(name)).expect("valid").map(|found| found.text).as_deref(),
                Some(expected),
                "{name}"
            );
        }
        assert!(file.find(by_name("api")).expect("valid").is_none());
        assert!(file.warnings().is_empty());
    }

    #[test]
    fn unknown_and_dead_keys_are_named_with_the_nearest() {
        let warnings =
            file(r#"{"acme_emial": "x", "SwarmRole": "y", "LogDB": "tan", "Cluster": {"DSN": "z"}}"#).warnings();
        let all = warnings.join("\n");
        assert!(all.contains("`acme_emial`; did you mean `acme_email`?"), "{all}");
        assert!(all.contains("`SwarmRole` never had an effect"), "{all}");
        assert!(all.contains("`LogDB` is a key of legacy Roo"), "{all}");
        assert!(all.contains("`Cluster.DSN`; did you mean `Cluster.DNS`?"), "{all}");
    }

    #[test]
    fn a_key_without_a_close_name_gets_no_suggestion() {
        for key in ["acme_rehearsal", "gossip_require_tls"] {
            let warnings = file(&format!(r#"{{"{key}": true}}"#)).warnings().concat();
            assert!(warnings.ends_with(&format!("ignoring unknown key `{key}`")), "{warnings}");
        }
    }

    #[test]
    fn broken_files_are_refused_by_name() {
        for text in ["", "[]", "{"] {
            let error = ConfigFile::parse(Path::new("c.json"), text.as_bytes()).expect_err("refused");
            assert!(error.starts_with("c.json: "), "{error}");
        }
    }
}
