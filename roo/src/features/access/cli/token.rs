//! `roo token`, `roo token add|ls|rm`.

use std::collections::BTreeMap;

use bytes::Bytes;
use clap::{Parser, Subcommand};
use http::Method;
use roo_route::files::SiteName;
use serde_json::json;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::response::{Response, cells};
use crate::config::{Process, api_token, data_dir_token, secret_from_flag};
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
        None => print_root(args),
        Some(command) => client::block_on(call(command)),
    }
}

/// Prints the token that follows from the secret.
fn print_root(args: &Args) -> Result<(), Failure> {
    let mut flags = BTreeMap::new();
    flags.extend(args.data_dir.clone().map(|text| ("data-dir".to_owned(), text)));
    // A token in the environment may be for something else.
    let said = args.secret.as_deref().map(secret_from_flag).transpose();
    let said = said.map_err(Failure::Usage)?.map(|secret| secret.api_token());
    let token =
        match said.map_or_else(|| api_token(&flags, &Process), |token| Ok(Some(token))).map_err(Failure::Usage)? {
            Some(token) => token,
            None => data_dir_token(&flags, &Process).map_err(Failure::Failed)?,
        };
    println!("{token}");
    Ok(())
}

/// Those of a token's `prefixes` that do not stand for one of its sites.
fn other_prefixes(token: &Token, prefixes: &[String]) -> Vec<String> {
    let is_site =
        |prefix: &str| keys::site_of_prefix(prefix).is_some_and(|site| token.sites.contains(&site.to_string()));
    prefixes.iter().filter(|prefix| !is_site(prefix)).cloned().collect()
}

async fn call(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Add { name, host, read, write, site, admin, export, ttl, client } => {
            // Only the root token may grant exports, also on a node that lets callers in without a token.
            let mut client = client.clone();
            if *export
                && !client.has_token()?
                && let Some(token) = client.local_token()?
            {
                client.give_token(token);
            }

            let sites: Vec<String> = site.iter().map(keys::site_prefix).collect();
            let [read, write] = [read, write].map(|prefixes| [&prefixes[..], &sites[..]].concat());
            let mut wanted = json!({
                "name": name, "read": read, "write": write, "admin": admin, "export": export, "ttl": ttl,
            });
            // A node of 0.11.0 refuses this field even if it is empty.
            if !host.is_empty() {
                wanted["hosts"] = json!(host);
            }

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
