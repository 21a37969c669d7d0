//! Checks the settings of the next process before a handover begins.

use std::collections::BTreeMap;

use tokio::sync::mpsc;

use crate::app::check_route_file;
use crate::config::reload::{RestartSettings, Variables};
use crate::config::{Config, Mode, Process};
use crate::process::systemd::reload::{self, Environment, Reload};
use crate::task::spawn_blocking;

/// The requests of `systemctl reload`, and the settings that this process started with.
pub(in crate::app) struct Reloads {
    pub(super) requests: mpsc::Receiver<Reload>,
    flags: BTreeMap<String, String>,
    running: RestartSettings,
}

impl Reloads {
    pub(in crate::app) fn listen(flags: &BTreeMap<String, String>, config: &Config) -> Self {
        Self { requests: reload::listen(), flags: flags.clone(), running: RestartSettings::of(config) }
    }

    /// Refuses an environment with an invalid setting, or with one that needs a restart.
    pub(super) async fn check(&self, environment: Environment) -> Result<(), String> {
        let flags = self.flags.clone();
        let running = self.running.clone();
        let checked = spawn_blocking(move || {
            let next = Config::resolve(Mode::Run, &flags, &Variables(&environment));
            let next = next.map_err(|mistakes| mistakes.to_string())?;
            check_route_file(&next).map_err(|failure| failure.to_string())?;
            running.check(&next)
        });
        checked.await.map_err(|error| format!("cannot read the settings: {error}"))?
    }

    /// An upgrade reads the configuration file again. It goes ahead even if that file has a change that needs a restart.
    pub(super) async fn warn_of_ignored_changes(&self) {
        let flags = self.flags.clone();
        let running = self.running.clone();
        // The next process may be of a later release, so it alone decides whether the settings are valid.
        let checked =
            spawn_blocking(move || Config::resolve(Mode::Run, &flags, &Process).map(|next| running.check(&next)));
        if let Ok(Ok(Err(changes))) = checked.await {
            tracing::warn!("the upgrade does not apply all settings: {changes}");
        }
    }
}
