//! `roo token`, `roo token add|ls|rm`.

use std::collections::BTreeMap;

use bytes::Bytes;
use clap::{Parser, Subcommand};
use http::Method;
use roo_route::files::SiteName;
use serde_json::json;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::response::{Response, cells};
use crate::config::{Process, data_dir_token, given_token, has_given_secret, present_secret, secret_from_flag};
use crate::error::Failure;
use crate::model::access::{Token, TokenCreated};
use crate::store::keys;

#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// The cluster secret [env: ROO_SECRET, ROO_SECRET_FILE]
    #[arg(long, value_name = "TEXT")]
    secret: Option<String>,
    /// Read the secret from the data directory of a local node [env: ROO_DATA_DIR]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a scoped token and print it once
    Add {
        /// The token's name: letters, digits, dots, dashes and underscores
        name: String,
        /// Hosts whose routes it may read and write, such as shop.example or '*.preview.example'
        #[arg(long, value_name = "HOST", num_args = 1..)]
        host: Vec<String>,
        /// Key prefixes that it may read; '' for all
        #[arg(long, value_name = "PREFIX", num_args = 1..)]
        read: Vec<String>,
        /// Key prefixes that it may write and delete; '' for all
        #[arg(long, value_name = "PREFIX", num_args = 1..)]
        write: Vec<String>,
        /// Sites that it may publish, roll back and remove
        #[arg(long, value_name = "NAME", num_args = 1..)]
        site: Vec<SiteName>,
        /// Allow everything except exporting private keys
        #[arg(long)]
        admin: bool,
        /// Allow exporting certificates with private keys; only the root token can grant this
        #[arg(long)]
        export: bool,
        /// Expire the token after this time, such as 12h or 30d [default: never]
        #[arg(long, value_name = "DURATION")]
        ttl: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the tokens and their permissions
    Ls(ClientArgs),
    /// Remove a token
    Rm {
        /// The token's name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    match &args.command {
        None => client::block_on(async { print_root(args) }),
        Some(command) => client::block_on(call(command)),
    }
}

/// Prints the token that was given, or that follows from the given secret, or else the local node's.
fn print_root(args: &Args) -> Result<(), Failure> {
    // A token in the environment may be for something else.
    let token = match &args.secret {
        Some(text) => secret_from_flag(text).map_err(Failure::Usage)?.api_token(),
        None => root_token(args.data_dir.as_deref())?,
    };
    println!("{token}");
    Ok(())
}

fn root_token(data_dir: Option<&str>) -> Result<String, Failure> {
    if let Some(token) = given_token(&Process).map_err(Failure::Usage)? {
        return Ok(token);
    }

    let flags = BTreeMap::from_iter(data_dir.map(|text| ("data-dir".to_owned(), text.to_owned())));
    if has_given_secret(&flags, &Process) {
        return present_secret(&BTreeMap::new(), &Process).map(|secret| secret.api_token()).map_err(Failure::Usage);
    }
    match client::ask_local_node(&flags) {
        Some(node) => Ok(node.token),
        None => data_dir_token(&flags, &Process).map_err(Failure::Failed),
    }
}

/// Those of a token's `prefixes` that do not stand for one of its sites. The empty prefix is called `all`.
fn other_prefixes(token: &Token, prefixes: &[String]) -> Vec<String> {
    let is_site =
        |prefix: &str| keys::site_of_prefix(prefix).is_some_and(|site| token.sites.contains(&site.to_string()));
    prefixes
        .iter()
        .filter(|prefix| !is_site(prefix))
        .map(|prefix| if prefix.is_empty() { "all" } else { prefix }.to_owned())
        .collect()
}

async fn call(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Add { name, host, read, write, site, admin, export, ttl, client } => {
            let sites: Vec<String> = site.iter().map(keys::site_prefix).collect();
            let [read, write] = [read, write].map(|prefixes| [&prefixes[..], &sites[..]].concat());
            let wanted = json!({
                "name": name, "hosts": host, "read": read, "write": write, "admin": admin, "export": export, "ttl": ttl,
            });

            let answer = client.send(Method::POST, "/roo/v1/tokens", Bytes::from(wanted.to_string())).await?;
            client.print(&Response::parse(&answer)?, |TokenCreated { token, .. }| println!("{token}"));
            client.report(format_args!("added token {name}; save it now, it is not shown again"));
            Ok(())
        }
        Command::Ls(client) => {
            let row = |it: &Token| {
                let read = other_prefixes(it, &it.read);
                let write = other_prefixes(it, &it.write);
                cells![it.name, read, write, it.admin, it.export, it.expires, it.state, it.hosts, it.sites]
            };
            let header = ["NAME", "READ", "WRITE", "ADMIN", "EXPORT", "EXPIRES", "STATE", "HOSTS", "SITES"];
            client.table("/roo/v1/tokens", &header, row).await
        }
        Command::Rm { name, client } => {
            let answer = client.send(Method::DELETE, &format!("/roo/v1/tokens/{}", escape(name)), Bytes::new()).await?;
            client.done(&answer, format_args!("removed token {name}"))
        }
    }
}
