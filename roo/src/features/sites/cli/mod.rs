//! `roo site publish|ls|rollback|rm`.

mod archive;
mod bundle;
mod directory;
mod publish;
mod selection;

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use indicatif::HumanBytes;
use roo_route::files::SiteName;

use crate::cli::client::{self, ClientArgs};
use crate::cli::output;
use crate::cli::response::cells;
use crate::error::Failure;
use crate::features::Examples;
use crate::features::sites::model::{Site, SiteList, SiteVersion};

const SITES: &str = "/roo/v1/sites";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Upload a directory or a tar archive, and switch all nodes to it
    Publish(publish::Args),
    /// List the sites and their sizes
    Ls,
    /// Switch back to the previous version; a second rollback undoes that
    Rollback {
        /// The name of the site
        name: SiteName,
    },
    /// Remove a site that no route serves
    Rm {
        /// The name of the site
        name: SiteName,
        /// Remove it even if routes serve it; they then answer 503
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Publish(args) => publish::run(client, args).await,
        Command::Ls => list(client).await,
        Command::Rollback { name } => {
            let response = client.send(Method::POST, &format!("{SITES}/{name}/rollback"), Bytes::new()).await?;
            let SiteVersion { id, published, .. } = client::parse(&response)?;
            client.done(&response, format_args!("rolled site {name} back to version {id} of {published}"))
        }
        Command::Rm { name, force } => {
            let response = client.send(Method::DELETE, &format!("{SITES}/{name}?force={force}"), Bytes::new()).await?;
            client.done(&response, format_args!("removed site {name}"))
        }
    }
}

async fn list(client: &ClientArgs) -> Result<(), Failure> {
    let row = |Site { name, current, previous, stored_bytes }: &Site| {
        let (previous, stored) = (previous.as_ref().map(|version| &version.id), size(*stored_bytes));
        match current {
            Some(it) => cells![name, it.id, it.files, size(it.size), stored, it.published, it.by, previous],
            None => cells![name, "unfinished", "", "", stored, "", "", previous],
        }
    };
    let list = client.get::<SiteList>(SITES).await?;
    client.print(&list, |list| {
        let header = ["NAME", "VERSION", "FILES", "SIZE", "STORED", "PUBLISHED", "BY", "PREVIOUS"];
        output::table(&header, &list.sites.iter().map(row).collect::<Vec<_>>());
    });
    client.report(format_args!("all sites take {} of {}", size(list.stored_bytes), size(list.bytes_max)));
    Ok(())
}

fn size(bytes: usize) -> String {
    HumanBytes(bytes as u64).to_string()
}

pub(super) const EXAMPLES: &[Examples] = &[
    ("site publish", &["roo site publish docs ./public"]),
    ("site ls", &["roo site ls"]),
    ("site rollback", &["roo site rollback docs"]),
    ("site rm", &["roo site rm docs"]),
];
