//! `roo ban add|ls|rm`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::cli::response::{body, cells};
use crate::error::Failure;
use crate::features::Examples;
use crate::features::bans::model::{Ban, BanAdded, BanList};
use crate::features::routes::cli::route::print_warnings;
use crate::input::address::{client_network, network_text};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Ban an address or a network on all nodes, and close its connections
    Add {
        /// An address, or a network such as 192.0.2.0/24
        network: String,
        /// End the ban after this time, such as 4h or 7d [default: never]
        #[arg(long = "for", value_name = "DURATION")]
        duration: Option<String>,
        /// A note for other operators; clients do not see it
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// List the bans with their causes
    Ls {
        /// Only the bans that overlap this address or network
        network: Option<String>,
        /// Only the bans of this cause
        #[arg(long, value_parser = ["manual", "automatic", "crowdsec"])]
        cause: Option<String>,
        /// The most bans to list
        #[arg(long, value_name = "N", default_value_t = 1000)]
        limit: usize,
    },
    /// Remove the manual or automatic ban of an address or a network
    Rm {
        /// The address or network, as `roo ban ls` shows it
        network: String,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Add { network, duration, reason } => {
            let ban = json!({ "network": checked(network)?, "for": duration, "reason": reason });
            let response = client.send(Method::POST, "/roo/v1/bans", body(&ban)).await?;
            let BanAdded { ban, .. } = client::parse(&response)?;
            let until = ban.until.map_or("it is removed".to_owned(), |until| until.0);
            client.done(&response, format_args!("banned {} until {until}", ban.network))?;
            print_warnings(&response);
        }
        Command::Ls { network, cause, limit } => {
            let mut query = url::form_urlencoded::Serializer::new(String::new());
            query.append_pair("limit", &limit.to_string());
            query.extend_pairs(network.as_deref().map(checked).transpose()?.map(|network| ("network", network)));
            query.extend_pairs(cause.iter().map(|cause| ("cause", cause)));
            client.print(&client.get(&format!("/roo/v1/bans?{}", query.finish())).await?, print);
        }
        Command::Rm { network } => {
            let network = checked(network)?;
            let response =
                client.send(Method::DELETE, &format!("/roo/v1/bans/{}", escape(&network)), Bytes::new()).await?;
            client.done(&response, format_args!("removed the ban of {network}"))?;
            print_warnings(&response);
        }
    }
    Ok(())
}

fn checked(network: &str) -> Result<String, Failure> {
    client_network(network).map(network_text).map_err(Failure::Usage)
}

fn print(BanList { bans, total, .. }: &BanList) {
    let row = |ban: &Ban| {
        let scope = if ban.route.is_some() { "; from this route only" } else { "" };
        let reason = format!("{}{scope}", ban.reason);
        cells![ban.network, ban.cause, ban.until.as_ref().map_or("removed", |it| &it.0), ban.by, reason]
    };
    output::table(&["NETWORK", "CAUSE", "UNTIL", "BY", "REASON"], &bans.iter().map(row).collect::<Vec<_>>());
    if bans.len() < *total {
        output::report(format_args!("{} of {total} bans; --limit shows more", bans.len()));
    }
}

pub(super) const EXAMPLES: &[Examples] = &[
    ("ban add", &["roo ban add 192.0.2.7 --for 4h --reason scraping", "roo ban add 2001:db8::/32"]),
    ("ban ls", &["roo ban ls", "roo ban ls 192.0.2.7", "roo ban ls --cause automatic"]),
    ("ban rm", &["roo ban rm 192.0.2.7"]),
];
