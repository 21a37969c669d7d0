//! The flags of the daemon, made from the table of settings.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use crate::config::SETTINGS;

/// What was given on the command line, by the name of the setting. An agent has only some of them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flags<const IS_AGENT: bool = false> {
    pub(crate) given: BTreeMap<String, String>,
}

/// The original's only argument: the path of its configuration file.
const POSITIONAL: &str = "config-path";

impl<const IS_AGENT: bool> Args for Flags<IS_AGENT> {
    fn augment_args(mut command: Command) -> Command {
        for setting in SETTINGS.iter().filter(|setting| !IS_AGENT || setting.is_for_agents()) {
            let mut arg = Arg::new(setting.name)
                .long(setting.name)
                .aliases(setting.flag_aliases.iter().copied())
                .value_name(setting.value)
                .help(setting.flag_help())
                .help_heading(setting.heading)
                .action(ArgAction::Set);
            if setting.switch {
                arg = arg.num_args(0..=1).require_equals(true).default_missing_value("true");
            }
            command = command.arg(arg);
        }
        if IS_AGENT {
            return command;
        }
        command.arg(
            Arg::new(POSITIONAL)
                .value_name("CONFIG")
                .help("Configuration file; the same as --config")
                .conflicts_with("config"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_AGENT: bool> FromArgMatches for Flags<IS_AGENT> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SETTINGS.iter().filter(|setting| !IS_AGENT || setting.is_for_agents()) {
            if let Some(text) = matches.get_one::<String>(setting.name) {
                self.given.insert(setting.name.to_owned(), text.clone());
            }
        }
        if !IS_AGENT && let Some(path) = matches.get_one::<String>(POSITIONAL) {
            self.given.insert("config".to_owned(), path.clone());
        }
        Ok(())
    }
}
