//! The names that `roo config` knows: the table of settings, and the variables of the DNS providers.

use std::sync::LazyLock;

use roo_acme::DnsProvider;
use roo_route::policy::REDACTED;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::config::setting::{Fallback, SETTINGS, Setting, Storage, by_name};
use crate::config::source::{PATH_PREFIXES, is_variable};
use crate::config::spelling::{meaning, suggestion};
use crate::input::quote;

/// Enough for a private key in a service account's JSON.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// In the order of the help.
pub(crate) static CATALOG: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let mut all: Vec<Definition> = SETTINGS.iter().map(Definition::of_setting).collect();
    for variable in DnsProvider::all_variables() {
        match all.iter_mut().find(|known| known.name == variable.name) {
            Some(known) => known.providers.push(variable.provider),
            None => all.push(Definition::of_variable(&variable)),
        }
    }
    all
});

/// A setting, or a variable of a DNS provider.
pub(crate) struct Definition {
    pub(crate) name: &'static str,
    pub(crate) heading: &'static str,
    pub(crate) help: &'static str,
    pub(crate) placeholder: &'static str,
    pub(crate) kind: Kind,
    /// A value, or a description.
    pub(crate) default: Option<&'static str>,
    pub(crate) is_secret: bool,
    /// The DNS providers that read this variable. Empty for a setting.
    pub(crate) providers: Vec<&'static str>,
    pub(super) alias: Option<&'static str>,
    storage: Storage,
}

/// A list is text with commas.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "SettingKind")]
pub(crate) enum Kind {
    Text,
    Switch,
    List,
}

impl Definition {
    fn of_setting(setting: &Setting) -> Self {
        Self {
            name: setting.name,
            heading: setting.heading,
            help: setting.help,
            placeholder: setting.value,
            kind: match setting {
                Setting { switch: true, .. } => Kind::Switch,
                Setting { list: true, .. } => Kind::List,
                _ => Kind::Text,
            },
            default: match setting.default {
                Fallback::Value(text) | Fallback::Derived(text) => Some(text),
                Fallback::None => None,
            },
            is_secret: setting.secret,
            providers: Vec::new(),
            alias: None,
            storage: setting.storage,
        }
    }

    fn of_variable(variable: &roo_acme::ProviderVariable) -> Self {
        Self {
            name: variable.name,
            heading: by_name("acme-dns").heading,
            help: "A variable of the DNS provider",
            placeholder: "TEXT",
            kind: Kind::Text,
            default: None,
            is_secret: variable.is_credential,
            providers: vec![variable.provider],
            alias: variable.alias,
            storage: Storage::Stored,
        }
    }

    /// By its exact name.
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        CATALOG.iter().find(|definition| definition.name == name)
    }

    /// By any spelling, such as `dashboard_host` or `ROO_DASHBOARD_HOST`.
    ///
    /// # Errors
    /// If there is no such setting, or if the cluster cannot store it.
    pub(crate) fn storable(name: &str) -> Result<&'static Self, String> {
        let file_of = name.strip_suffix("_FILE").or_else(|| name.strip_suffix("_PATH"));
        let setting_file_of = meaning(name).filter(|it| it.is_file).map(|it| it.setting.name);
        let secret_in_file = setting_file_of.and_then(Self::find).or_else(|| file_of.and_then(Self::variable));
        let found = secret_in_file.or_else(|| Self::find(meaning(name)?.setting.name)).or_else(|| Self::variable(name));

        let Some(definition) = found else {
            let similar = suggestion(name, CATALOG.iter().map(|it| it.name.to_owned()));
            let hint = similar.map_or("`roo run --help` lists them".to_owned(), |it| format!("did you mean {it}?"));
            // If a user leaves out `notify=` before `https://hooks.example/abc?id=1`, `name` is most of that credential.
            let shown = if is_like_a_name(name) { quote(name) } else { "one of the names".to_owned() };
            return Err(format!("{shown} is not a setting; {hint}"));
        };
        if !definition.is_storable() {
            return Err(format!("the cluster cannot store {}; {}", definition.name, definition.local_fix()));
        }
        if secret_in_file.is_some() {
            return Err(definition.file_refusal());
        }
        Ok(definition)
    }

    fn variable(name: &str) -> Option<&'static Self> {
        let is_named = |it: &Self| it.alias.into_iter().chain([it.name]).any(|own| own.eq_ignore_ascii_case(name));
        CATALOG.iter().find(|it| !it.providers.is_empty() && is_named(it))
    }

    pub(crate) fn is_storable(&self) -> bool {
        !matches!(self.storage, Storage::Local)
    }

    pub(super) fn is_about_labels(&self) -> bool {
        matches!(self.storage, Storage::Labels)
    }

    /// Checks that the cluster may store `value`. It does not parse it.
    ///
    /// # Errors
    /// A sentence without the value.
    pub(crate) fn check(&self, value: &str) -> Result<(), String> {
        let name = self.name;
        if value.is_empty() {
            return Err(format!("{name}: the value is empty; to remove it, run `roo config unset {name}`"));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("{name}: the value has {} bytes; the limit is {VALUE_BYTES_MAX}", value.len()));
        }
        if value.contains(REDACTED) {
            return Err(format!("{name}: {} is a placeholder; give the credential itself", quote(REDACTED)));
        }
        if is_variable(value) {
            return Err(format!("{name}: variables are not expanded here; give the value itself"));
        }
        if matches!(self.storage, Storage::StoredUnless(is_local) if is_local(value)) {
            return Err(format!("{name}: the cluster stores no file or program; {}", self.local_fix()));
        }

        // A node reads a secret such as `/run/secrets/key` from that file, so the user would expect the same here.
        let path = value.strip_prefix('@').unwrap_or(value);
        if self.is_secret && PATH_PREFIXES.iter().any(|prefix| path.starts_with(prefix)) {
            return Err(self.file_refusal());
        }
        Ok(())
    }

    fn local_fix(&self) -> String {
        format!("set --{} or {} on each node", self.name, by_name(self.name).env())
    }

    fn file_refusal(&self) -> String {
        let name = self.name;
        format!("{name}: the cluster stores no path of a file; store its content with `roo config set {name}=- < FILE`")
    }
}

/// Whether `text` is written as flags and variables are: in one case, as short words between `-` and `_`, and with few digits.
/// A hexadecimal token or a UUID is not.
fn is_like_a_name(text: &str) -> bool {
    const WORD_BYTES_MAX: usize = 15;
    /// As in `rfc2136`.
    const DIGITS_MAX: usize = 4;

    let has_one_case = text == text.to_ascii_lowercase() || text == text.to_ascii_uppercase();
    let is_word = |word: &str| word.len() <= WORD_BYTES_MAX && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    has_one_case && digits <= DIGITS_MAX && text.split(['-', '_']).all(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_directory_program_or_listener_is_storable() {
        let local = ["FILE", "DIR", "DIRS", "PATH", "COMMAND"];
        for definition in CATALOG.iter().filter(|it| it.is_storable()) {
            let name = definition.name;
            assert!(!local.contains(&definition.placeholder), "{name}");
            assert!(!["-listen", "_FILE", "_PATH"].iter().any(|end| name.ends_with(end)), "{name}");
            assert_eq!(Definition::storable(name).map(|it| it.name), Ok(name));
        }
    }
}
