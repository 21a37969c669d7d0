//! The tips for unknown flags and subcommands. Those of clap go by spelling alone, and offer `--weight` for `--whitelist`.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};
use roo_route::fields::{self, Field};
use roo_route::parse::suggest::{self, Candidate};

use super::walk;

/// What other programs call the flags that are no fields of a route.
const FLAG_NAMES: &[(&str, &[&str])] = &[
    ("swarm", &["docker", "compose"]),
    ("ca-file", &["cacert"]),
    ("docker-host", &["docker socket"]),
    ("http", &["port", "listen", "bind", "http port"]),
    ("https", &["port", "listen", "bind", "https port"]),
    ("api", &["admin", "dashboard", "api port"]),
    ("apply", &["routes", "file"]),
    ("acme-email", &["email", "mail", "letsencrypt"]),
    ("acme-dns", &["dns challenge", "dns provider"]),
    ("trusted-proxies", &["real ip", "trusted ips", "cloudflare"]),
];

/// What other programs call the subcommands.
const COMMAND_NAMES: &[(&str, &[&str])] = &[
    ("run", &["start", "serve", "up"]),
    ("route add", &["add"]),
    ("apply", &["reload"]),
    ("check", &["validate", "test"]),
    ("tail", &["log", "logs"]),
    ("import", &["add", "upload"]),
];

/// Replaces clap's tip in `error`, which is about the command line `args`.
pub(super) fn replace(mut error: clap::Error, root: &Command, args: &[OsString]) -> clap::Error {
    let command = args.iter().skip(1).fold(root, |command, word| command.find_subcommand(word).unwrap_or(command));
    let typed = |kind| error.get(kind).map(ToString::to_string);

    match (error.kind(), typed(ContextKind::InvalidArg), typed(ContextKind::InvalidSubcommand)) {
        (ErrorKind::UnknownArgument, Some(flag), _) if flag.starts_with("--") => {
            // The usage repeats clap's suggestion.
            if error.remove(ContextKind::SuggestedArg).is_some() {
                error.remove(ContextKind::Usage);
            }
            if let Some(tip) = flag_tip(command, &flag) {
                error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
            }
        }
        (ErrorKind::InvalidSubcommand, _, Some(name)) => {
            let similar = similar_subcommands(command, &name);
            if !similar.is_empty() {
                error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
            }
        }
        _ => {}
    }
    error
}

fn flag_tip(command: &Command, typed: &str) -> Option<String> {
    let has_argument = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id);

    // `set` and `unset` take fields, where `add` takes flags.
    if has_argument("edits")
        && let Some(field) = fields::suggest(typed)
    {
        let value = if command.get_name() == "set" { "=VALUE" } else { "" };
        return Some(format!("this command takes fields instead of flags: write '{}{value}'", field.path()));
    }

    let has_route_flags = has_argument("compress");
    if let Some(sentence) = suggest::needs_no_setting(typed).filter(|_| has_route_flags) {
        return Some(sentence.to_owned());
    }

    let flags = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let similar = suggest::closest(typed, flags.filter_map(|arg| flag_candidate(arg, has_route_flags)));
    let quoted = similar.iter().map(|flag| format!("'--{flag}'"));
    (!similar.is_empty()).then(|| format!("did you mean {}?", suggest::alternatives(quoted)))
}

fn flag_candidate(arg: &Arg, has_route_flags: bool) -> Option<Candidate<'_, &str>> {
    let long = arg.get_long()?;
    let field = fields::all().iter().find(|field| has_route_flags && field.flag() == Some(long));
    if !field.is_none_or(Field::may_be_suggested) {
        return None;
    }

    // So `--allow-clients`, after the field `allow_clients`, leads to `--allow-client`.
    let field_names = field.into_iter().flat_map(|field| [Some(field.path()), field.label()]).flatten();
    let names = std::iter::once(long).chain(field_names);
    let common_names = field.map_or_else(|| common_names(FLAG_NAMES, long), Field::common_names);
    Some(Candidate::new(long, names, common_names))
}

/// The subcommands at any depth below `command` that `typed` may stand for, such as `route add` for `add`.
fn similar_subcommands(command: &Command, typed: &str) -> Vec<String> {
    let below = walk(command, "");
    let paths = below.iter().skip(1).filter(|(_, command)| !command.is_hide_set()).map(|(path, _)| path.as_str());
    suggest::closest(
        typed,
        paths.map(|path| Candidate::new(path.to_owned(), [path], common_names(COMMAND_NAMES, path))),
    )
}

fn common_names(table: &[(&str, &'static [&'static str])], name: &str) -> &'static [&'static str] {
    table.iter().find(|(own, _)| *own == name).map_or(&[], |(_, names)| names)
}
