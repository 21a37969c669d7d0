//! What `roo doctor` says about certificates, and whether its fixes work.

mod chain;
mod fallback;
mod first_mistakes;

use serde_json::Value;

use crate::support::Result;
use crate::support::cli::roo;
use crate::support::cluster::Node;

const NAME: &str = "shop.example";

#[derive(Debug)]
struct Finding {
    message: String,
    fix: String,
}

/// The findings of the check `certificate`.
async fn findings(node: &Node) -> Result<Vec<Finding>> {
    let output = roo(Some(node), &["doctor", "--json", "--skip", "dns"]).await?;
    let diagnosis: Value = serde_json::from_slice(&output.stdout)?;

    let own = diagnosis["findings"].as_array().into_iter().flatten().filter(|found| found["check"] == "certificate");
    Ok(own.map(|found| Finding { message: found["message"].to_string(), fix: found["fix"].to_string() }).collect())
}
