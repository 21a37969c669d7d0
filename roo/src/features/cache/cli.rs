//! `roo cache purge`.

use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::cli::client::{self, ClientArgs};
use crate::cli::response::body;
use crate::error::Failure;
use crate::features::Examples;
use crate::features::cache::model::Purged;
use crate::features::routes::cli::route::print_warnings;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Drop cached responses on all nodes
    Purge {
        /// A host, optionally with the start of a path, such as example.com/news/
        #[arg(value_name = "HOST[/PREFIX]")]
        target: String,
        /// Only this page, and not the paths below it
        #[arg(long)]
        exact: bool,
        /// Only responses with this tag in Cache-Tag or Surrogate-Key
        #[arg(long, value_name = "TAG")]
        tag: Option<String>,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let Command::Purge { target, exact, tag } = command;
    // A purge covers both schemes, so a URL can be pasted as it is.
    let target = target.strip_prefix("https://").or_else(|| target.strip_prefix("http://")).unwrap_or(target);
    let (host, prefix) = target.split_at(target.find('/').unwrap_or(target.len()));
    let purge = json!({ "host": host, "prefix": prefix, "tag": tag, "exact": exact });
    let response = client.send(Method::POST, "/roo/v1/cache/purge", body(&purge)).await?;
    let Purged { applied, pending, .. } = client::parse(&response)?;
    let nodes = applied.len() + pending.len();
    client.done(&response, format_args!("purged {target} on {} of {nodes} nodes", applied.len()))?;
    print_warnings(&response);
    Ok(())
}

pub(super) const EXAMPLES: &[Examples] = &[(
    "cache purge",
    &[
        "roo cache purge example.com",
        "roo cache purge example.com/news/",
        "roo cache purge example.com/ --exact",
        "roo cache purge example.com --tag post-17",
    ],
)];
