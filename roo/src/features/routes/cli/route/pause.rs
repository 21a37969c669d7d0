//! `roo route pause` and `roo route resume`.

use bytes::Bytes;
use http::Method;

use super::{Fields, invalid_rule, print_warnings, without_key_prefix};
use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::output;
use crate::error::Failure;
use crate::features::routes::model::PauseChanged;
use crate::features::routes::pause::Target;

pub(super) const TARGET_HELP: &str =
    "A host with all its routes, such as shop.example; or an origin, a path with everything below it, or a named rule";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[arg(help = TARGET_HELP)]
    target: String,
    /// The text of the 503 response
    #[arg(long, value_name = "TEXT")]
    message: Option<String>,
    /// Hold each request for up to this time, at most 5m, and forward it if the route resumes
    #[arg(long, value_name = "DURATION")]
    hold: Option<String>,
    /// The Retry-After of the 503 response
    #[arg(long, value_name = "DURATION")]
    retry_after: Option<String>,
    /// Keep serving these addresses and networks
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    allow_client: Vec<String>,
}

pub(super) async fn pause(client: &ClientArgs, args: &Args) -> Result<(), Failure> {
    let mut fields = Fields::default();
    fields.option("message", &args.message);
    fields.option("hold", &args.hold);
    fields.option("retry_after", &args.retry_after);
    fields.list("allow_clients", &args.allow_client);
    let body = if fields.is_empty() { Bytes::new() } else { fields.to_string().into() };
    send(client, Method::PUT, &args.target, body, "paused").await
}

pub(super) async fn resume(client: &ClientArgs, target: &str) -> Result<(), Failure> {
    send(client, Method::DELETE, target, Bytes::new(), "resumed").await
}

async fn send(client: &ClientArgs, method: Method, text: &str, body: Bytes, done: &str) -> Result<(), Failure> {
    let target: Target = without_key_prefix(text).parse().map_err(|error| invalid_rule(text, &error))?;
    let response = client.send(method, &format!("/roo/v1/pauses/{}", escape(&target.to_string())), body).await?;
    let PauseChanged { routes, .. } = client::parse(&response)?;
    client.done(&response, format_args!("{done} {target} ({})", output::counted(routes, "route")))?;
    print_warnings(&response);
    Ok(())
}
