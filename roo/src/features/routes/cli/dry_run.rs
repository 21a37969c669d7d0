//! Asks the node what a write would do to the routes that policies with `hosts` cover.

use http::Method;
use roo_route::RuleKey;
use serde::Deserialize;

use crate::cli::client::{self, ClientArgs, escape};
use crate::error::Failure;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Validated {
    weakens: Vec<String>,
    closes: Vec<String>,
}

/// What the user must agree to before a policy becomes `body`, as sentences.
pub(super) async fn policy_risks(client: &ClientArgs, name: &str, body: &str) -> Result<Vec<String>, Failure> {
    let path = format!("/roo/v1/validate-policy/{}", escape(name));
    let Validated { weakens, .. } = client::parse(&client.send(Method::POST, &path, body.to_owned().into()).await?)?;
    Ok(weakens.iter().map(|loss| format!("policy {name} {loss}")).collect())
}

/// A sentence if a policy would close the route `body`. The write itself reports any other error.
pub(super) async fn route_conflict(client: &ClientArgs, rule: &RuleKey, body: &[u8]) -> Option<String> {
    let path = format!("/roo/v1/validate/{}", escape(&rule.to_string()));
    let Validated { closes, .. } =
        client::parse(&client.send(Method::POST, &path, body.to_vec().into()).await.ok()?).ok()?;
    closes.first().map(|sentence| format!("route {rule} {sentence}"))
}
