//! Rewrites the accepted short forms of a command line into the form that clap parses.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, Command};

use super::plural;
use crate::cli::client::CONNECTION;

/// Commands that never connect. They ignore connection options that precede them, so that a shell alias with
/// `--addr` works for every command. `run` and `dev` refuse them, since there `--addr` looks like a listen address.
const OFFLINE: [&str; 5] = ["check", "completion", "man", "token", "version"];

/// A connection option that precedes the last subcommand.
struct EarlyOption<'a> {
    arg: &'a Arg,
    words: &'a [OsString],
    /// It precedes the first subcommand too.
    is_leading: bool,
}

/// - `roo config.json` becomes `roo run config.json`.
/// - `roo routes` becomes `roo routes ls`.
/// - `roo --addr A route ls` becomes `roo route ls --addr A`.
pub(super) fn normalize(root: &Command, mut args: Vec<OsString>) -> Vec<OsString> {
    if args.get(1).is_some_and(|first| is_config_file(root, first)) {
        args.insert(1, "run".into());
        return args;
    }

    let Some((program, mut rest)) = args.split_first() else { return args };
    let mut command = root;
    let mut path = Vec::new();
    let mut options = Vec::new();
    while let Some(word) = rest.first() {
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            path.push(word.clone());
            rest = &rest[1..];
        } else if let Some((arg, words)) = connection_option(root, rest).filter(|_| command.has_subcommands()) {
            options.push(EarlyOption { arg, words, is_leading: path.is_empty() });
            rest = &rest[words.len()..];
        } else {
            break;
        }
    }
    if path.is_empty() {
        return args;
    }

    if rest.is_empty()
        && matches!(&path[..], [name] if plural(command.get_name()).is_some_and(|plural| name == plural))
        && let Some(list) = command.find_subcommand("ls")
    {
        command = list;
        path.push("ls".into());
    }

    options.retain(|option| !(option.is_leading && ignores(command, option.arg)));
    let options = options.into_iter().flat_map(|option| option.words.iter().cloned());
    std::iter::once(program.clone()).chain(path).chain(options).chain(rest.iter().cloned()).collect()
}

fn ignores(command: &Command, option: &Arg) -> bool {
    let has_it = command.get_arguments().any(|own| own.get_long() == option.get_long());
    OFFLINE.contains(&command.get_name()) && !has_it && option.get_id() != "json"
}

fn is_config_file(root: &Command, word: &OsStr) -> bool {
    let text = word.to_string_lossy();
    let is_command = root.find_subcommand(word).is_some() || text == "help";
    !is_command && !text.starts_with('-') && (text.ends_with(".json") || Path::new(word).is_file())
}

/// The connection option at the start of `words`, and the words that it and its value take.
fn connection_option<'a, 'w>(root: &'a Command, words: &'w [OsString]) -> Option<(&'a Arg, &'w [OsString])> {
    let word = words.first()?.to_string_lossy();
    let flag = word.strip_prefix("--")?;
    let (name, has_value) = flag.split_once('=').map_or((flag, false), |(name, _)| (name, true));
    let mut options = root.get_arguments().filter(|arg| arg.get_help_heading() == Some(CONNECTION));
    let option = options.find(|arg| arg.get_long() == Some(name))?;
    let length = if option.get_action().takes_values() && !has_value { 2 } else { 1 };
    Some((option, words.get(..length)?))
}
