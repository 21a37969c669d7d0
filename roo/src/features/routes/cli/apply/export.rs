//! `roo export`: prints a route file.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cli::client::{ClientArgs, escape};
use crate::cli::{output, stdio};
use crate::error::Failure;
use crate::features::routes::apply::model::RouteExport;
use crate::features::routes::file::variables;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only the entries of this set [default: all, except routes from labels]
    #[arg(long, value_name = "SET")]
    name: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) async fn run(args: &Args) -> Result<(), Failure> {
    let query = args.name.as_ref().map(|name| format!("?name={}", escape(name))).unwrap_or_default();
    let RouteExport { policies, routes, warnings } = args.client.json(&format!("/roo/v1/export{query}")).await?;
    warnings.iter().for_each(output::warn);
    print(policies, routes, args.client.json)
}

pub(super) fn print(
    policies: BTreeMap<String, Value>,
    routes: BTreeMap<String, Value>,
    as_json: bool,
) -> Result<(), Failure> {
    let mut file = json!({ "routes": routes });
    if !policies.is_empty() {
        file["policies"] = json!(policies);
    }
    variables::escape(&mut file);
    let text = match as_json {
        true => format!("{file:#}\n"),
        false => serde_saphyr::to_string(&file)
            .map_err(|error| Failure::Failed(format!("cannot write YAML: {error}; use --json")))?,
    };
    stdio::write(text.as_bytes())
}
