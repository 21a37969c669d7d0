//! `roo host ls|show` and `roo label add|rm`. They call Lobby's API, which nodes and agents both serve.

use bytes::Bytes;
use clap::Subcommand;
use http::{Method, StatusCode};
use roo_discovery::Label;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::cli::client::{ClientArgs, parse};
use crate::cli::{cause, output};
use crate::error::Failure;
use crate::input::quote;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the hosts and their labels
    Ls {
        /// Only hosts with this label; can be repeated
        #[arg(long, value_name = "LABEL")]
        label: Vec<String>,
        /// Only hosts with a label that begins with this text; can be repeated
        #[arg(long, value_name = "TEXT")]
        prefix: Vec<String>,
    },
    /// Show a host with all its labels
    Show {
        /// The host name [default: the host of the node or agent]
        name: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum LabelCommand {
    /// Add labels to the host of a node or agent; they are kept across restarts
    Add {
        /// The labels, such as service:smtp:25
        #[arg(required = true, value_name = "LABEL")]
        labels: Vec<Label>,
    },
    /// Remove labels that `roo label add` has added
    Rm {
        /// The labels
        #[arg(required = true, value_name = "LABEL")]
        labels: Vec<Label>,
    },
}

/// A host as Lobby's API returns it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Host {
    pub(crate) hostname: String,
    #[serde(deserialize_with = "null_as_empty")]
    pub(crate) labels: Vec<String>,
    last_check: i64,
}

fn null_as_empty<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Host {
    fn last_seen(&self) -> String {
        jiff::Timestamp::from_second(self.last_check).map(|time| time.to_string()).unwrap_or_default()
    }
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Ls { label, prefix } => list(client, label, prefix).await,
        Command::Show { name } => show(client, name.as_deref()).await,
    }
}

async fn list(client: &ClientArgs, labels: &[String], prefixes: &[String]) -> Result<(), Failure> {
    let mut hosts = all_hosts(client).await?;
    // The API's own filters would hide the other labels of a host.
    let matches = |label: &String| labels.contains(label) || prefixes.iter().any(|prefix| label.starts_with(prefix));
    hosts.retain(|host| (labels.is_empty() && prefixes.is_empty()) || host.labels.iter().any(matches));
    if client.json {
        output::json(&json!(hosts));
    } else {
        let row = |host: &Host| vec![host.hostname.clone(), host.last_seen(), host.labels.join(" ")];
        output::table(&["HOST", "LAST SEEN", "LABELS"], &hosts.iter().map(row).collect::<Vec<_>>());
    }
    Ok(())
}

async fn show(client: &ClientArgs, name: Option<&str>) -> Result<(), Failure> {
    let host = match name {
        None => local_host(client).await?,
        Some(name) => {
            let found = all_hosts(client).await?.into_iter().find(|host| host.hostname.eq_ignore_ascii_case(name));
            found
                .ok_or_else(|| Failure::Failed(format!("there is no host {}; `roo host ls` lists them", quote(name))))?
        }
    };
    if client.json {
        output::json(&json!(host));
    } else {
        let mut lines = vec![("host".to_owned(), host.hostname.clone()), ("last seen".to_owned(), host.last_seen())];
        lines.extend(host.labels.into_iter().map(|label| ("label".to_owned(), label)));
        output::details(&lines);
    }
    Ok(())
}

pub(crate) async fn edit_labels(client: &ClientArgs, command: &LabelCommand) -> Result<(), Failure> {
    let (method, labels) = match command {
        LabelCommand::Add { labels } => (Method::POST, labels),
        LabelCommand::Rm { labels } => (Method::DELETE, labels),
    };
    let labels: Vec<&str> = labels.iter().map(Label::as_str).collect();
    let before = local_host(client).await?;
    call(client, method, "/v1/labels", labels.join("\n")).await?;
    let after = local_host(client).await?;
    let has = |host: &Host, label: &str| host.labels.iter().any(|own| own == label);
    let (name, count) = (&after.hostname, output::counted(labels.len(), "label"));
    let response = json!(after).to_string();
    if matches!(command, LabelCommand::Add { .. }) {
        return client.done(response.as_bytes(), format_args!("added {count} to host {name}"));
    }
    let refusal = |label: &&str| match (has(&before, label), has(&after, label)) {
        (_, true) => Some(format!("{} comes from --labels or --labels-path; remove it there", quote(label))),
        (false, _) => Some(format!("host {name} has no label {}; `roo host show` lists them", quote(label))),
        (true, false) => None,
    };
    match labels.iter().filter_map(refusal).collect::<Vec<_>>().as_slice() {
        [] => client.done(response.as_bytes(), format_args!("removed {count} from host {name}")),
        refusals => Err(Failure::Failed(refusals.join("\n"))),
    }
}

async fn all_hosts(client: &ClientArgs) -> Result<Vec<Host>, Failure> {
    parse(&call(client, Method::GET, "/v1/discoveries", String::new()).await?)
}

async fn local_host(client: &ClientArgs) -> Result<Host, Failure> {
    parse(&call(client, Method::GET, "/v1/discovery", String::new()).await?)
}

/// Lobby's errors are plain text, and a refusal gives no reason.
async fn call(client: &ClientArgs, method: Method, path: &str, body: String) -> Result<Bytes, Failure> {
    let (head, body) = client.request(method, path, body.into()).await?;
    let text = || String::from_utf8_lossy(&body).trim().to_owned();
    match head.status {
        StatusCode::OK => Ok(body),
        StatusCode::FORBIDDEN => Err(Failure::Failed(
            "access denied\ngive a --token that may read and write com.roo.registry.host: and com.roo.service:"
                .to_owned(),
        )),
        StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE if !body.starts_with(b"{") => {
            Err(Failure::Usage(text()))
        }
        StatusCode::INTERNAL_SERVER_ERROR => Err(Failure::Failed(text())),
        status => Err(cause::refusal(status, &body)),
    }
}
