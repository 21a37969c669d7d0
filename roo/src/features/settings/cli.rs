//! `roo config set|unset|ls`.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Subcommand;
use http::Method;
use serde_json::json;

use super::model::{
    ChangeState, NewSettings, NodeState, Setting, Settings, SettingsChange, SettingsChanged, SettingsNode,
};
use crate::cli::client::{self, ClientArgs};
use crate::cli::output;
use crate::cli::response::{body, cells};
use crate::cli::stdio::EMPTY_STDIN_FIX;
use crate::error::Failure;
use crate::features::Examples;
use crate::input::{quote, text};

const PATH: &str = "/roo/v1/settings";
const STDIN_BYTES_MAX: usize = 64 << 10;
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// Longer than the cluster waits for any node.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(240);

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Store settings in the cluster, and apply them on all nodes without a restart
    Set {
        /// A flag of `roo run` without its dashes, or a DNS provider's variable. The value - is read from standard input
        #[arg(value_name = "NAME=VALUE", required = true)]
        settings: Vec<String>,
        /// Do not wait for the nodes
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove stored settings
    Unset {
        /// The settings, as `roo config ls` shows them
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Do not wait for the nodes
        #[arg(long)]
        no_wait: bool,
    },
    /// List the settings that are not the default, with their sources and nodes
    Ls,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Set { settings, no_wait } => {
            change(client, &NewSettings { set: assignments(settings)?, unset: Vec::new() }, *no_wait).await
        }
        Command::Unset { names, no_wait } => {
            change(client, &NewSettings { set: BTreeMap::new(), unset: names.clone() }, *no_wait).await
        }
        Command::Ls => {
            client.print(&client.get(PATH).await?, print);
            Ok(())
        }
    }
}

fn assignments(arguments: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut values = BTreeMap::new();
    for (index, argument) in arguments.iter().enumerate() {
        // The argument may be a secret that has lost its name, so it is not quoted.
        let no_name =
            || Failure::Usage(format!("argument {} is not NAME=VALUE; write for example idle-timeout=2m", index + 1));
        let (name, value) = argument.split_once('=').ok_or_else(no_name)?;

        // `--access-log -` means standard output.
        let value = if value == "-" && name != "access-log" { read_stdin(name)? } else { value.to_owned() };
        if values.insert(name.to_owned(), value).is_some() {
            return Err(Failure::Usage(format!("{} is given twice; separate a list with commas", quote(name))));
        }
    }
    Ok(values)
}

fn read_stdin(name: &str) -> Result<String, Failure> {
    if std::io::stdin().is_terminal() {
        output::report(format_args!("type the value of {name}, and then press Enter and Ctrl-D"));
    }
    match text::read_file_or_stdin(Path::new("-"), STDIN_BYTES_MAX) {
        Ok(value) if value.trim().is_empty() => {
            Err(Failure::Usage(format!("{name}: standard input is empty; {EMPTY_STDIN_FIX}")))
        }
        read => read.map_err(|error| Failure::Usage(format!("{name}: {error}"))),
    }
}

async fn change(client: &ClientArgs, request: &NewSettings, no_wait: bool) -> Result<(), Failure> {
    let response = client.send(Method::POST, PATH, body(request)).await?;
    let mut changed: SettingsChanged = client::parse(&response)?;
    changed.written.warnings.iter().for_each(output::warn);

    let Some(begun) = changed.change.take() else { return client.done(&response, "nothing has changed") };
    if no_wait && begun.error.is_none() {
        return client.done(&response, format_args!("the nodes are applying change {}", begun.id));
    }

    let ended = wait(client, begun).await?;
    if let Some(error) = ended.error {
        return Err(Failure::Failed(format!("{error}\nthe change was rolled back")));
    }
    let done = ended.nodes.iter().filter(|node| node.state == NodeState::Done).count();
    let summary = format!("applied on {done} of {}", output::counted(ended.nodes.len(), "node"));
    changed.change = Some(ended);
    client.done(json!(changed).to_string().as_bytes(), summary)
}

/// Prints the progress until the change has ended.
async fn wait(client: &ClientArgs, mut change: SettingsChange) -> Result<SettingsChange, Failure> {
    let mut last_progress = Instant::now();
    while matches!(change.state, ChangeState::Applying | ChangeState::RollingBack) {
        tokio::time::sleep((last_progress.elapsed() / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        // The API may fail for a moment, for example during an election.
        let polled = client.json::<Vec<SettingsChange>>("/roo/v1/settings/changes").await;
        let latest = polled.map(|all| all.into_iter().find(|it| it.id == change.id && *it != change));

        match latest {
            Ok(Some(latest)) => {
                print_progress(client, &change, &latest);
                change = latest;
                last_progress = Instant::now();
            }
            outcome if last_progress.elapsed() >= PROGRESS_TIMEOUT => {
                let cause = outcome.err().map(|error| format!("\n{error}")).unwrap_or_default();
                return Err(Failure::Failed(format!(
                    "no progress was seen for {} s, but the nodes go on with the change; check `roo status` and `roo config ls`{cause}",
                    PROGRESS_TIMEOUT.as_secs()
                )));
            }
            _ => {}
        }
    }
    Ok(change)
}

fn print_progress(client: &ClientArgs, before: &SettingsChange, now: &SettingsChange) {
    let begins_rollback = now.error != before.error;
    if begins_rollback {
        client.report("a node cannot start with the change; rolling back");
    }

    for node in now.nodes.iter().filter(|node| begins_rollback || !before.nodes.contains(node)) {
        let state = match node.state {
            NodeState::Waiting => continue,
            NodeState::HandingOver => "handing over",
            NodeState::Done if now.error.is_some() => "has the former settings",
            NodeState::Done => "done",
            NodeState::Away => "away; it takes the stored settings when it returns",
        };
        client.report(format_args!("{}: {state}", node.name));
    }
}

fn print(Settings { settings, nodes }: &Settings) {
    let rows: Vec<_> = settings.iter().flat_map(|setting| rows(setting, nodes)).collect();
    output::table(&["NAME", "VALUE", "SOURCE", "NODES"], &rows);

    for node in nodes {
        if !node.reachable {
            output::warn(format_args!("node {} did not respond, so its own settings are not listed", node.name));
        } else if !node.current {
            output::warn(format_args!("node {} has not applied the latest change", node.name));
        }
        for (name, reason) in &node.ignored {
            output::warn(format_args!("node {} ignores the stored {name}: {reason}", node.name));
        }
    }
}

/// One row for each value and source. A node that is in no row has the default.
fn rows(setting: &Setting, nodes: &[SettingsNode]) -> Vec<Vec<String>> {
    let is_default = setting.stored.is_none() && setting.own.iter().all(|own| own.value == setting.default);
    if is_default {
        return Vec::new();
    }

    let stored = setting.stored.as_deref().map(|value| (value, "cluster"));
    // The stored value has a row even if every node overrides it.
    let mut groups: Vec<((&str, &str), Vec<&str>)> = stored.iter().map(|stored| (*stored, Vec::new())).collect();
    let reachable: Vec<_> = nodes.iter().filter(|node| node.reachable).collect();
    for node in &reachable {
        let group = match setting.own.iter().find(|own| own.node == node.id) {
            Some(own) => Some((own.value.as_deref().unwrap_or("-"), own.source.as_str())),
            None => stored.filter(|_| !node.ignored.contains_key(&setting.name)),
        };
        let Some(group) = group else { continue };
        match groups.iter_mut().find(|(known, _)| *known == group) {
            Some((_, names)) => names.push(&node.name),
            None => groups.push((group, vec![&node.name])),
        }
    }

    let rows = groups.into_iter().map(|((value, source), names)| {
        let names = match names.len() {
            0 => "none".to_owned(),
            count if count == reachable.len() => "all".to_owned(),
            _ => names.join(", "),
        };
        cells![setting.name, value, source, names]
    });
    rows.collect()
}

pub(super) const EXAMPLES: &[Examples] = &[
    (
        "config set",
        &[
            "roo config set access-log=stdout dashboard-host=roo.example.com",
            "roo config set acme-dns=cloudflare CF_DNS_API_TOKEN=- < token.txt",
        ],
    ),
    ("config unset", &["roo config unset access-log"]),
    ("config ls", &["roo config ls"]),
];
