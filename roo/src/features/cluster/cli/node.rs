//! `roo node ls|remove|promote|demote|transfer`.

use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;

use crate::cli::client::ClientArgs;
use crate::cli::response::cells;
use crate::error::Failure;
use crate::features::cluster::model::NodeDetails;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the nodes of the cluster
    Ls,
    /// Remove a node that is down
    Remove {
        #[command(flatten)]
        which: Which,
        /// Remove it even if it is up; it rejoins when it restarts
        #[arg(long)]
        force: bool,
    },
    /// Make a learner a voter
    Promote(Which),
    /// Make a voter a learner until it is promoted again
    Demote(Which),
    /// Transfer leadership to another voter
    Transfer {
        /// The new leader: its name, its ID, an ID prefix or its Raft address [default: the most up-to-date voter]
        #[arg(value_name = "NODE")]
        node: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// The node's name, its ID, an ID prefix or its Raft address
    #[arg(value_name = "NODE")]
    node: String,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Ls => {
            let header = ["ID", "RAFT ADDRESS", "ROLE", "STATE", "LEVEL", "VERSION", "NAME"];
            let row = |NodeDetails { member: node, name, version, .. }: &_| {
                cells![node.id, node.address, node.role, node.state, node.feature_level, version, name]
            };
            client.table("/roo/v1/nodes", &header, row).await
        }
        Command::Remove { which, force } => {
            let id = find(client, &which.node).await?;
            let query = if *force { "?force=true" } else { "" };
            act(client, Method::DELETE, &format!("/roo/v1/nodes/{id}{query}"), &format!("removed node {id}")).await
        }
        Command::Promote(which) => post(client, &which.node, "promote", "promoted").await,
        Command::Demote(which) => post(client, &which.node, "demote", "demoted").await,
        Command::Transfer { node: Some(node) } => post(client, node, "transfer", "transferred leadership to").await,
        Command::Transfer { node: None } => {
            act(client, Method::POST, "/roo/v1/nodes/transfer", "transferred leadership").await
        }
    }
}

async fn post(client: &ClientArgs, node: &str, action: &str, report: &str) -> Result<(), Failure> {
    let id = find(client, node).await?;
    act(client, Method::POST, &format!("/roo/v1/nodes/{id}/{action}"), &format!("{report} node {id}")).await
}

async fn act(client: &ClientArgs, method: Method, path: &str, report: &str) -> Result<(), Failure> {
    client.send(method, path, Bytes::new()).await?;
    client.report(report);
    Ok(())
}

/// The id of the one node that is meant.
async fn find(client: &ClientArgs, text: &str) -> Result<String, Failure> {
    choose(client.json("/roo/v1/nodes").await?, text)
}

fn choose(nodes: Vec<NodeDetails>, text: &str) -> Result<String, Failure> {
    let exact = nodes.iter().find(|node| node.member.id.0.eq_ignore_ascii_case(text) || node.member.address == text);
    let matching: Vec<&NodeDetails> = match exact {
        Some(node) => vec![node],
        None => nodes.iter().filter(|node| may_be_meant(node, text)).collect(),
    };

    let ids: Vec<&str> = matching.iter().map(|node| node.member.id.0.as_str()).collect();
    match ids[..] {
        [id] if !text.is_empty() => Ok(id.to_owned()),
        [] | [_] => Err(Failure::Failed(format!("there is no node `{text}`; `roo node ls` lists the nodes"))),
        _ => Err(Failure::Usage(format!(
            "`{text}` matches {} nodes; write one of the IDs {}",
            ids.len(),
            ids.join(", ")
        ))),
    }
}

/// A name need not be unique: a machine that has lost its disk returns as a second node.
fn may_be_meant(node: &NodeDetails, text: &str) -> bool {
    node.name.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(text))
        || node.member.id.0.starts_with(&text.to_ascii_lowercase())
        || node.member.address.rsplit_once(':').is_some_and(|(host, _)| host == text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::cluster::model::Node;
    use crate::model::Id;

    #[test]
    fn a_node_is_found_by_what_is_unique_to_it() {
        let nodes = || {
            [("00ab", "10.0.0.1:6300", "web"), ("00cd", "10.0.0.2:6300", "twin"), ("12cd", "10.0.0.2:6301", "twin")]
                .map(|(id, address, name)| NodeDetails {
                    member: Node { id: Id::of(id), address: address.to_owned(), ..Node::default() },
                    name: Some(name.to_owned()),
                    version: None,
                    backup: None,
                })
                .into()
        };
        for (text, expected) in [
            ("00ab", Some("00ab")),
            ("00A", Some("00ab")),
            ("1", Some("12cd")),
            ("12", Some("12cd")),
            ("10.0.0.1", Some("00ab")),
            ("10.0.0.2", None),
            ("10.0.0.2:6301", Some("12cd")),
            ("00", None),
            ("ff", None),
            ("Web", Some("00ab")),
            ("we", None),
            ("twin", None),
            ("", None),
        ] {
            assert_eq!(choose(nodes(), text).ok().as_deref(), expected, "{text}");
        }
    }
}
