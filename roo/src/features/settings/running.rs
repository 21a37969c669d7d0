//! The stored settings that this process has started with.
//!
//! A node may be unable to use a stored value, for example because its Docker secret for the stored DNS provider is gone. It then
//! starts without that value, and keeps all the others.

use std::collections::BTreeSet;

use crate::config::stored::{OwnSettings, Values};
use crate::config::{Config, machine};
use crate::otlp;

pub(crate) struct Running {
    pub(crate) own: OwnSettings,
    /// All of them, also those that the node's own settings override.
    pub(crate) values: Values,
    pub(super) ignored: Option<Ignored>,
    pub(super) node_name: String,
    warnings: Vec<String>,
}

/// The stored settings that this node cannot use.
pub(super) struct Ignored {
    pub(super) names: BTreeSet<String>,
    pub(super) reason: String,
}

impl Running {
    /// Adds the stored `values` to `config`, which was read from `own` alone. It may read files.
    pub(crate) fn start(own: OwnSettings, config: Config, values: Values) -> (Self, Config) {
        let node_name = config.discovery.lobby.hostname.as_ref().map_or_else(machine::name, ToString::to_string);
        let mut running = Self { own, values, ignored: None, node_name, warnings: Vec::new() };

        let taken: BTreeSet<String> = running.values.keys().filter(|name| running.own.takes(name)).cloned().collect();
        let config = match (!taken.is_empty()).then(|| running.config_with(&taken)) {
            None => config,
            Some(Ok(config)) => config,
            Some(Err(reason)) => {
                let (usable, config) = running.usable_part(&taken, config);
                let names = &taken - &usable;
                running.ignored = Some(Ignored { names, reason });
                config
            }
        };
        running.warnings.clone_from(&config.warnings);
        (running, config)
    }

    /// As many of `names` as work together. Some work only in pairs, as `dashboard-oidc-policy` and `dashboard-admin-groups`.
    fn usable_part(&self, names: &BTreeSet<String>, mut config: Config) -> (BTreeSet<String>, Config) {
        let mut usable = BTreeSet::new();
        for allows_pairs in [false, true] {
            let mut has_grown = true;
            while has_grown {
                has_grown = false;
                for addition in additions(&(names - &usable), allows_pairs) {
                    let candidate = &usable | &addition;
                    if candidate.len() > usable.len()
                        && let Ok(larger) = self.config_with(&candidate)
                    {
                        (usable, config, has_grown) = (candidate, larger, true);
                    }
                }
            }
        }
        (usable, config)
    }

    fn config_with(&self, names: &BTreeSet<String>) -> Result<Config, String> {
        self.resolve(&self.values, |name| names.contains(name))
    }

    /// Also checks what else of the stored settings can make a start fail.
    fn resolve(&self, values: &Values, is_used: impl Fn(&str) -> bool) -> Result<Config, String> {
        let config = self.own.resolve(values, is_used).map_err(|mistakes| mistakes.0.join("; "))?;
        config.otlp.as_ref().map_or(Ok(()), otlp::check)?;
        Ok(config)
    }

    /// Whether a new process with `values` would differ from this one.
    pub(super) fn is_outdated_by(&self, values: &Values) -> bool {
        // Even an overridden value can make an ignored one usable: see `config::stored::own_credentials`.
        let matters = |name: &str| self.ignored.is_some() || self.own.takes(name);
        let mut names = self.values.keys().chain(values.keys());
        names.any(|name| self.values.get(name) != values.get(name) && matters(name))
    }

    /// Checks that this node could start with `values`, in which the settings `edited` have changed. Blocks.
    pub(super) fn check_start(&self, values: &Values, edited: &[String]) -> Result<(), String> {
        let is_edited = |name: &str| edited.iter().any(|it| it == name);
        self.resolve(values, |name| self.own.takes(name) && (is_edited(name) || !self.ignores(name))).map(drop)
    }

    /// Checks the settings `edited` in `values`, even if this node overrides them. Returns the new warnings. Blocks.
    pub(super) fn check_values(&self, values: &Values, edited: &[String]) -> Result<Vec<String>, String> {
        let is_edited = |name: &str| edited.iter().any(|it| it == name);
        let config = self.resolve(values, |name| is_edited(name) || (self.own.takes(name) && !self.ignores(name)))?;
        Ok(config.warnings.into_iter().filter(|warning| !self.warnings.contains(warning)).collect())
    }

    /// A value that the node ignores already must not block the change of another one.
    fn ignores(&self, name: &str) -> bool {
        self.ignored.as_ref().is_some_and(|ignored| ignored.names.contains(name))
    }
}

/// Each of `names` alone, and optionally each pair of them.
fn additions(names: &BTreeSet<String>, allows_pairs: bool) -> Vec<BTreeSet<String>> {
    let mut additions = Vec::new();
    for first in names {
        let seconds = names.iter().filter(|second| *second == first || (allows_pairs && *second > first));
        additions.extend(seconds.map(|second| BTreeSet::from([first.clone(), second.clone()])));
    }
    additions
}
