//! `roo policy add|set|unset|ls|show|rm`.

use std::path::PathBuf;

use bytes::Bytes;
use clap::Subcommand;
use http::{Method, StatusCode};
use roo_route::{ShellWord, fields};
use serde_json::Value;

use super::route::edit::{SetArgs, Target, UnsetArgs};
use super::route::{Document, Fields, PolicyFlags, print_warnings};
use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::prompt::Consent;
use crate::cli::response::cells;
use crate::cli::{cause, output};
use crate::error::Failure;
use crate::features::routes::apply::model::EntryKind;
use crate::features::routes::file::shown;
use crate::features::routes::model::{Policy, PolicyChanged, PolicyDetails};
use crate::input::text;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the named policies
    Ls,
    /// Show the settings of a policy and the routes that use it
    Show {
        /// The name of the policy
        name: String,
    },
    /// Add a policy, or replace its settings; flags keep its hosts and exceptions unless they give others
    Add(Box<AddArgs>),
    /// Change some fields of a policy, and keep the others
    Set {
        /// The name of the policy
        name: String,
        #[command(flatten)]
        args: SetArgs,
    },
    /// Remove some fields of a policy, and keep the others
    Unset {
        /// The name of the policy
        name: String,
        #[command(flatten)]
        args: UnsetArgs,
    },
    /// Remove a policy that no route names, and that protects no route by its hosts
    Rm {
        /// The name of the policy
        name: String,
        /// Remove it even if routes use it; those that name it then answer 503, and those that it covers lose it
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct AddArgs {
    /// The name of the policy
    name: String,
    /// Read the settings from a JSON document or the output of `show --json`, instead of flags; - is standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    flags: PolicyFlags,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Ls => list(client).await,
        Command::Show { name } => show(client, name).await,
        Command::Add(args) => add(client, args).await,
        Command::Set { name, args } => args.run(client, Target::Policy(name)).await,
        Command::Unset { name, args } => args.run(client, Target::Policy(name)).await,
        Command::Rm { name, force, consent } => remove(client, name, *force, *consent).await,
    }
}

async fn remove(client: &ClientArgs, name: &str, force: bool, consent: Consent) -> Result<(), Failure> {
    let mut confirmation = consent.confirmation(false);
    let path = format!("{}?force={force}", path(name));
    let response = confirmation.send(client, Method::DELETE, &path, Bytes::new()).await?;
    client.done(&response, format_args!("removed policy {name}"))?;
    print_warnings(&response);
    Ok(())
}

async fn list(client: &ClientArgs) -> Result<(), Failure> {
    let row = |Policy { name, used_by, policy, error, .. }: &_| {
        let settings = policy.iter().filter_map(|policy| policy.as_object()).flat_map(|fields| fields.keys());
        cells![name, used_by, settings.collect::<Vec<_>>(), error]
    };
    client.table("/roo/v1/policies", &["NAME", "ROUTES", "SETTINGS", "ERROR"], row).await
}

async fn show(client: &ClientArgs, name: &str) -> Result<(), Failure> {
    client.print(&client.get(&path(name)).await?, |PolicyDetails { summary, routes }| {
        let document = Document::new(summary.policy.clone().unwrap_or_default());
        let mut lines = vec![("name".to_owned(), summary.name.clone())];
        lines.extend(document.settings.keys().map(|name| (name.clone(), document.text(name))));
        let rest = ["routes", "revision", "error"].map(str::to_owned).into_iter().zip(cells![
            routes,
            summary.revision,
            summary.error
        ]);
        lines.extend(rest.filter(|(_, text)| !text.is_empty()));
        output::details(&lines);
    });
    Ok(())
}

async fn add(client: &ClientArgs, args: &AddArgs) -> Result<(), Failure> {
    let name = &args.name;
    let mut fields = Fields::default();
    args.flags.add_to(&mut fields)?;
    let document = args.document(&fields)?;
    let stored = stored(client, name).await?;
    if let Some(stored) = stored.as_ref().and_then(|stored| stored.policy.as_ref()).filter(|_| document.is_none()) {
        refuse_only_hosts(name, &fields, stored)?;
    }
    let value = document.unwrap_or_else(|| with_stored_hosts(fields, stored.as_ref()).to_string());

    let old = Document::new(stored.as_ref().and_then(|stored| stored.policy.clone()).unwrap_or_default());
    let new = Document::of_policy(&value);

    let stdin_is_used = args.flags.reads_stdin() || args.file.as_ref().is_some_and(|file| file.as_os_str() == "-");
    let revision = stored.as_ref().map(|stored| stored.revision);
    let mut confirmation = args.consent.confirmation(stdin_is_used).for_revision(revision);
    let response = confirmation.send(client, Method::PUT, &path(name), value.into()).await?;
    let PolicyChanged { used_by: routes, .. } = client::parse(&response)?;
    let action = if stored.is_some() { "replaced" } else { "added" };
    client.done(&response, format_args!("{action} policy {name} (used by {})", output::counted(routes, "route")))?;
    new.iter().flat_map(|new| old.differences_in(new)).for_each(|line| client.report(line));
    print_warnings(&response);
    Ok(())
}

/// Flags replace all settings. The node refuses this write too, but cannot name the command that was meant.
fn refuse_only_hosts(name: &str, given: &Fields, stored: &Value) -> Result<(), Failure> {
    let given: Value = given.to_string().parse().unwrap_or_default();
    let is_list = |field: &String| fields::policy_hosts().iter().any(|own| own.path() == field);
    if given.as_object().is_some_and(|all| !all.keys().all(is_list)) {
        return Ok(());
    }
    let edits = given.as_object().into_iter().flatten().map(|(field, items)| {
        // `--except` replaces the list, but a command with nothing else is meant to add to it.
        let kept = stored[field].as_array().filter(|_| field == "except").into_iter().flatten();
        let added = items.as_array().map_or(std::slice::from_ref(items), Vec::as_slice);
        let all = kept.filter(|item| !added.contains(item)).chain(added).filter_map(Value::as_str);
        let edit = format!("{field}={}", Vec::from_iter(all).join(","));
        format!(" {}", ShellWord(edit))
    });
    Err(Failure::Usage(format!(
        "this would remove all settings of the policy `{name}`; to keep them, run `roo policy set {}{}`",
        ShellWord(name),
        String::from_iter(edits)
    )))
}

/// A command that changes a password must not take the policy off its routes.
fn with_stored_hosts(mut given: Fields, stored: Option<&Policy>) -> Fields {
    let Some(stored) = stored.and_then(|stored| stored.policy.as_ref().or(stored.covers.as_ref())) else {
        return given;
    };
    for name in fields::policy_hosts().iter().map(|field| field.path()) {
        if given.get(name).is_none() {
            given.option(name, &stored.get(name));
        }
    }
    given
}

/// `None` also for a token that may write the policy but not read it.
async fn stored(client: &ClientArgs, name: &str) -> Result<Option<Policy>, Failure> {
    let (head, stored) = client.request(Method::GET, &path(name), Bytes::new()).await?;
    match head.status {
        StatusCode::OK => client::parse(&stored).map(Some),
        StatusCode::NOT_FOUND | StatusCode::FORBIDDEN => Ok(None),
        status => Err(cause::refusal(status, &stored)),
    }
}

impl AddArgs {
    /// The content of `--file`; `None` if the flags have given `fields` instead.
    fn document(&self, fields: &Fields) -> Result<Option<String>, Failure> {
        match (&self.file, fields.is_empty()) {
            (None, false) => Ok(None),
            (Some(file), true) => {
                let text = text::read_file_or_stdin(file, roo_kv::VALUE_BYTES_MAX);
                let text = text.map_err(|error| Failure::Failed(error.to_string()))?;
                match text
                    .lines()
                    .position(|line| ["//", "/*", "#"].iter().any(|mark| line.trim_start().starts_with(mark)))
                {
                    Some(line) => Err(Failure::Failed(format!(
                        "line {} is a comment, which JSON does not have: remove it",
                        line + 1
                    ))),
                    None => Ok(Some(shown::document(EntryKind::Policy, text.as_bytes()).unwrap_or(text))),
                }
            }
            (None, true) => Err(Failure::Usage("a policy needs a setting; `roo policy add --help` lists them".into())),
            (Some(_), false) => Err(Failure::Usage("give the settings either by flags or with --file".into())),
        }
    }
}

fn path(name: &str) -> String {
    format!("/roo/v1/policies/{}", escape(name))
}
