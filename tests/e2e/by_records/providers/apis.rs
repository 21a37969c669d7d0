//! Orders through the providers' APIs, which are mocks.

use anyhow::Context as _;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt, stream};
use serde_json::json;

use super::mock::Mock;
use crate::support::cluster::Node;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// mock.py expects it. No message has a part of it by chance.
pub const CREDENTIAL: &str = "Zq7xK2vW9pLm4TnB";
const MANUAL: &str = include_str!("../../../../docs/reference/dns-providers.md");

/// Each provider in the manual's table, with its required variables.
fn providers() -> Vec<(&'static str, Vec<&'static str>)> {
    let rows = MANUAL.lines().skip_while(|line| !line.starts_with("| `--acme-dns` |")).skip(2);
    let quoted = |cell: &'static str| cell.split(", ").filter_map(|item| item.split('`').nth(1)).collect::<Vec<_>>();
    let cells = rows.take_while(|line| !line.is_empty()).map(|line| line.split('|').map(quoted).collect::<Vec<_>>());
    cells.map(|cells| (cells[1][0], cells[3].clone())).collect()
}

/// Starts a node with valid variables of `provider`, and has it order certificates for `names`.
pub(super) async fn order(mock: &Mock, provider: &str, names: &[&str]) -> Result<Node> {
    let (_, mut variables) = providers().into_iter().find(|(name, _)| *name == provider).context("no such provider")?;
    variables.extend((provider == "cloudns").then_some("CLOUDNS_AUTH_ID"));
    let key_file = mock.context.path("mock-key.pem");
    let account = json!({
        "private_key": std::fs::read_to_string(&key_file)?, "private_key_id": CREDENTIAL, "id": CREDENTIAL,
        "service_account_id": "1", "project_id": "shop", "client_email": "roo@shop.example", "token_uri": "https://api.example/token",
    });
    let mut start = mock.node(provider);
    for name in variables {
        let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
        start = match name {
            "GCE_SERVICE_ACCOUNT" => start.environment(name, account.to_string()),
            "YANDEX_CLOUD_IAM_TOKEN" => start.environment(name, STANDARD.encode(account.to_string())),
            "HURRICANE_TOKENS" => start.environment(name, format!("a.example:1,{}:{CREDENTIAL}", names[0])),
            "OVH_ENDPOINT" => start.environment(name, "ovh-eu"),
            _ if has(&["PRIVATE_KEY"]) => start.environment(&format!("{name}_PATH"), &key_file),
            _ if has(&["KEY", "TOKEN", "SECRET", "PASSWORD"]) => start.environment(name, CREDENTIAL),
            _ if has(&["_URL"]) => start.environment(name, "https://api.example/"),
            _ if has(&["_HOST"]) => start.environment(name, "api.example"),
            _ => start.environment(name, "1"),
        };
    }
    let node = start.spawn().await?;
    node.ready().await?;
    for name in names {
        node.route(&format!("{name}:https"), "http://127.0.0.1:9").await?;
    }
    Ok(node)
}

async fn last_error(node: &Node, name: &str) -> Result<String> {
    until("the order fails", async || {
        let certificate = node.api.get(&format!("/roo/v1/certs/{name}")).await?.json()?;
        certificate["last_error"].as_str().map(str::to_owned).with_context(|| certificate.to_string())
    })
    .await
}

#[tokio::test]
async fn a_failure_of_the_api_gets_its_own_advice() -> Result<()> {
    let cases = [
        ("s403.example", "check that the credentials are valid"),
        ("s404.example", "check that the account has this zone"),
        ("s409.example", "another change to the zone"),
        ("s429.example", "rate limit"),
        ("s502.example", "API is failing"),
        ("failing.example", "the action went wrong"),
    ];
    let mock = Mock::start("serve", &cases.map(|(zone, _)| (zone, ""))).await?;
    for (provider, cases) in [("hetzner", &cases[..]), ("ovh", &cases[..5]), ("cloudflare", &cases[..5])] {
        let node = order(&mock, provider, &cases.iter().map(|(zone, _)| *zone).collect::<Vec<_>>()).await?;
        for (zone, advice) in cases {
            let error = last_error(&node, zone).await?;
            ensure!(error.contains(advice) && error.contains("credentials") == zone.contains("403"), "{error}");
        }
    }
    Ok(())
}

/// The mock answers with a copy of the request, credentials included.
#[tokio::test]
async fn every_provider_calls_its_api_and_shows_no_credential() -> Result<()> {
    let mock = Mock::start("refuse", &[("shop.example", ""), ("duckdns.org", ""), ("freemyip.com", "")]).await?;
    let refused = async |provider: &str| {
        let name = match provider {
            "duckdns" => "shop.duckdns.org".to_owned(),
            "freemyip" => "shop.freemyip.com".to_owned(),
            _ => format!("{provider}.shop.example"),
        };
        let node = order(&mock, provider, &[&name]).await?;
        let error = last_error(&node, &name).await?;
        // The library does not quote the responses of three providers.
        let cause = match provider {
            "gcloud" => "error decoding response body",
            "lightsail" | "oraclecloud" => "Unauthorized",
            _ => "refused by the mock",
        };
        ensure!(error.contains(&format!("{provider} cannot update the zone")) && error.contains(cause), "{error}");
        for output in [error, node.process.output()] {
            let shown = output.lines().find(|line| line.contains(&CREDENTIAL[..8]) || line.contains("PRIVATE KEY"));
            ensure!(shown.is_none(), "{provider}: {shown:?}");
        }
        Ok(())
    };
    let names: Vec<&str> = providers().into_iter().map(|(name, _)| name).collect();
    ensure!(names.iter().copied().eq(roo_acme::DnsProvider::names()), "the manual lists {names:?}");
    let results: Vec<Result<()>> = stream::iter(names).map(refused).buffer_unordered(8).collect().await;
    let failures: Vec<String> = results.into_iter().filter_map(|result| Some(format!("{:#}", result.err()?))).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
