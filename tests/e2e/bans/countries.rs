//! Country rules, with databases from an independent writer.

use std::path::Path;

use http::Method;
use serde_json::json;
use tokio::process::Command;

use super::{TRUSTING, all_answer, logged, visit};
use crate::support::api::{request, send};
use crate::support::cli::{ok, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::process::python;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

const DENIED: &str = "403 country-denied";

pub(crate) async fn database(context: &Context, entries: &[&str]) -> Result<Vec<u8>> {
    let path = context.path("written.mmdb");
    let output =
        Command::new(python()).args(["-c", include_str!("countries.py")]).arg(&path).args(entries).output().await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(std::fs::read(path)?)
}

fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    std::fs::write(path.with_extension("new"), bytes)?;
    Ok(std::fs::rename(path.with_extension("new"), path)?)
}

#[tokio::test]
async fn rules_are_closed_without_a_database_and_a_damaged_update_is_ignored() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let path = context.path("countries.mmdb");
    let nodes = [Start::new(&context, "a").args(TRUSTING).args(["--geoip", &path.to_string_lossy()]).spawn().await?];
    let node = &nodes[0];
    node.ready().await?;
    node.route("open.test:http", &upstream.url()).await?;
    node.route("deny.test:http", &json!({"to": upstream.url(), "deny_countries": "FR"}).to_string()).await?;
    node.route("inside.test:http", &json!({"to": upstream.url(), "allow_countries": "XX"}).to_string()).await?;
    ok(node, &["route", "add", "http://allow.test", &upstream.url(), "--allow-country", "de"]).await?;
    for host in ["allow.test", "deny.test"] {
        all_answer(&nodes, "192.0.2.7", host, "503 geoip-unavailable").await?;
    }
    ensure!(visit(node, "192.0.2.7", "open.test").await? == "200");
    logged(&nodes, "cannot update the country database").await?;

    let first = database(&context, &["192.0.2.0/24=DE", "198.51.100.0/24=FR", "2001:db8::/32=DE"]).await?;
    replace(&path, &first)?;
    all_answer(&nodes, "192.0.2.7", "allow.test", "200").await?;
    for (client, expected) in [
        ("::ffff:192.0.2.7", ["200", "200", DENIED]),
        ("2001:db8::1", ["200", "200", DENIED]),
        ("198.51.100.1", [DENIED, DENIED, DENIED]),
        ("10.0.0.1", [DENIED, "200", "200"]),
    ] {
        for (host, expected) in ["allow.test", "deny.test", "inside.test"].into_iter().zip(expected) {
            ensure!(visit(node, client, host).await? == expected, "{client} at {host}");
        }
    }
    let explained = ok(node, &["route", "explain", "http://allow.test", "--client", "198.51.100.1"]).await?;
    ensure!(explained.contains("198.51.100.1 (FR) is not in [DE] and gets 403"), "{explained}");

    // A country does not say who the visitor is, so a cache in front of Roo may keep the response.
    let mut admitted = request(Method::GET, "allow.test", "/", "");
    admitted.headers_mut().insert("x-forwarded-for", "192.0.2.7".parse()?);
    let admitted = send(node.http, admitted).await?;
    ensure!(admitted.status == 200 && admitted.header("cache-control").is_empty(), "{admitted:?}");

    // The metadata at its end is intact.
    let mut damaged = first;
    damaged[..600].fill(0xff);
    replace(&path, &damaged)?;
    logged(&nodes, "it is damaged").await?;
    ensure!(node.api.get("/roo/v1/attention").await?.text().contains("cannot update the country database"));
    ensure!(visit(node, "192.0.2.7", "allow.test").await? == "200");
    replace(&path, &database(&context, &["192.0.2.0/24=FR"]).await?)?;
    all_answer(&nodes, "192.0.2.7", "allow.test", DENIED).await
}
