//! `roo route explain`: its arguments and its call.

use std::net::IpAddr;

use serde::de::DeserializeOwned;

use crate::cli::client::ClientArgs;
use crate::error::Failure;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A URL or an origin; without a scheme, https is assumed
    pub(crate) url: String,
    /// The request method [default: GET]
    #[arg(long, short = 'X')]
    method: Option<String>,
    /// A request header; may be repeated
    #[arg(long, short = 'H', value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// The client's address, for client lists and matches
    #[arg(long = "client", value_name = "IP")]
    client_address: Option<IpAddr>,
}

/// Asks a node what would become of a request for `url`, and prints it.
pub(crate) async fn run<T: DeserializeOwned>(
    client: &ClientArgs,
    url: &str,
    args: &Args,
    print: fn(&T),
) -> Result<(), Failure> {
    let mut query = url::form_urlencoded::Serializer::new(String::new());
    query.append_pair("url", url);
    query.extend_pairs(args.method.iter().map(|method| ("method", method)));
    query.extend_pairs(args.client_address.map(|address| ("client", address.to_string())));
    query.extend_pairs(args.header.iter().map(|header| ("header", header)));
    client.print(&client.get(&format!("/roo/v1/explain?{}", query.finish())).await?, print);
    Ok(())
}
