//! `roo domain add|ls|rm`.

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use serde_json::json;

use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::cli::response::{body, cells};
use crate::error::Failure;
use crate::features::Examples;
use crate::features::routes::cli::route::print_warnings;
use crate::model::domains::{Domain, DomainList};
use crate::model::name_of;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Serve a customer's name with all rules of a route's host
    Add {
        /// The customer's name, such as shop.example
        name: String,
        /// The host of an HTTPS route, such as app.example
        #[arg(long, value_name = "RULE")]
        route: String,
    },
    /// List the domains with their status
    Ls {
        /// Only the domains of this route
        #[arg(long, value_name = "RULE")]
        route: Option<String>,
        /// Only the domains with this status
        #[arg(long, value_parser = ["waiting_for_dns", "ordering", "ready", "failed"])]
        status: Option<String>,
        /// The most domains to list
        #[arg(long, value_name = "N", default_value_t = 1000)]
        limit: usize,
    },
    /// Stop serving a domain
    Rm {
        /// The customer's name
        name: String,
    },
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    let path = |name: &str| format!("/roo/v1/domains/{}", escape(name));
    match command {
        Command::Add { name, route } => {
            let response = client.send(Method::PUT, &path(name), body(&json!({ "route": route }))).await?;
            let Domain { name, route, detail, .. } = client::parse(&response)?;
            let detail = detail.map(|detail| format!("; {detail}")).unwrap_or_default();
            client.done(&response, format_args!("added {name} to {route}{detail}"))?;
        }
        Command::Ls { route, status, limit } => {
            let mut query = url::form_urlencoded::Serializer::new(String::new());
            query.append_pair("limit", &limit.to_string());
            query.extend_pairs(route.iter().map(|route| ("route", route)));
            query.extend_pairs(status.iter().map(|status| ("status", status)));
            client.print(&client.get(&format!("/roo/v1/domains?{}", query.finish())).await?, print);
        }
        Command::Rm { name } => {
            let response = client.send(Method::DELETE, &path(name), Bytes::new()).await?;
            client.done(&response, format_args!("removed {name}"))?;
            print_warnings(&response);
        }
    }
    Ok(())
}

fn print(DomainList { domains, total, .. }: &DomainList) {
    let row = |it: &Domain| {
        cells![it.name, it.route, name_of(it.source), name_of(it.status), it.detail.as_deref().unwrap_or_default()]
    };
    output::table(&["NAME", "ROUTE", "SOURCE", "STATUS", "DETAIL"], &domains.iter().map(row).collect::<Vec<_>>());
    if domains.len() < *total {
        output::report(format_args!("{} of {total} domains; --limit shows more", domains.len()));
    }
}

pub(super) const EXAMPLES: &[Examples] = &[
    ("domain add", &["roo domain add shop.example --route app.example"]),
    ("domain ls", &["roo domain ls", "roo domain ls --route app.example --status waiting_for_dns"]),
    ("domain rm", &["roo domain rm shop.example"]),
];
