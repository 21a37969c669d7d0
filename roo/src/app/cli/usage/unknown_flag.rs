//! Suggests a flag for an unknown one by the words of its help.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};

/// A word in the help of more flags than this identifies none of them.
const SUGGESTIONS_MAX: usize = 3;

/// Replaces clap's tips, which go by spelling, with the flags whose help has the unknown name: `--gzip` gets `--compress`.
pub(super) fn suggest(mut error: Error, root: &Command, args: &[OsString]) -> Error {
    if error.kind() != ErrorKind::UnknownArgument {
        return error;
    }
    let Some(ContextValue::String(unknown)) = error.get(ContextKind::InvalidArg) else { return error };
    let Some(name) = unknown.strip_prefix("--") else { return error };
    let commands = args.iter().skip(1).scan(root, |command, word| {
        *command = command.find_subcommand(word)?;
        Some(*command)
    });
    let flags = commands.last().unwrap_or(root).get_arguments().filter(|flag| mentions(flag, name));
    let flags: Vec<String> = flags.filter_map(Arg::get_long).map(|long| format!("--{long}")).collect();
    if (1..=SUGGESTIONS_MAX).contains(&flags.len()) {
        error.remove(ContextKind::Suggested);
        // The usage line repeats clap's own suggestion.
        error.remove(ContextKind::Usage);
        error.insert(ContextKind::SuggestedArg, ContextValue::Strings(flags));
    }
    error
}

fn mentions(flag: &Arg, word: &str) -> bool {
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
    help.split(|c: char| !c.is_alphanumeric() && c != '-').any(|own| own.eq_ignore_ascii_case(word))
}
