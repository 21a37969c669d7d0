//! `/roo/v1/attention`.

use std::net::TcpListener;

use http::Method;
use serde_json::json;

use super::{advice, findings, route, scoped, shows, start, visit};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const PATH: &str = "/roo/v1/attention";

#[tokio::test]
async fn problems_of_routes_come_and_go_and_follow_a_tokens_scope() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let nodes = [start(Start::new(&context, "node").secret()?).await?];
    let (node, url) = (&nodes[0], upstream.url());
    route(&nodes, "fine.test:http", &url).await?;
    assert_eq!(visit(node, "fine.test", "/").await?, 200);
    assert_eq!(node.api.get(PATH).await?.json()?, json!({ "findings": [], "omitted": 0 }));

    let taken = TcpListener::bind("127.0.0.1:0")?;
    let taken = taken.local_addr()?;
    for (rule, document) in [
        ("dead.test:http".to_owned(), format!("http://{}", free_address()?)),
        ("empty.test:http".to_owned(), "http://nobody.service.roo".to_owned()),
        ("closed.test:http".to_owned(), json!({ "to": [url], "policies": ["missing"] }).to_string()),
        ("fine.test:http/half/".to_owned(), json!({ "to": [url], "weight": 50 }).to_string()),
        ("paused.test:http".to_owned(), url.clone()),
        (format!("port.test:{}:http", taken.port()), url.clone()),
    ] {
        route(&nodes, &rule, &document).await?;
    }
    ok(node, &["route", "pause", "paused.test"]).await?;
    let port = format!("error port {taken}");
    let on_port = format!("error route port.test:{}:http", taken.port());
    let expected = [
        "error instances dead.test:http",
        "error instances empty.test:http",
        &port,
        "error route closed.test:http",
        &on_port,
        "warning pause paused.test",
        "warning route fine.test:http/half/",
    ];
    until("all problems are listed", async || {
        visit(node, "dead.test", "/").await?;
        let found = node.api.get(PATH).await?.json()?;
        ensure!(findings(&found) == expected, "{found}");
        Ok(())
    })
    .await?;
    let limited = scoped(node, "com.roo.host:dead.").await?;
    assert_eq!(findings(&limited.get(PATH).await?.json()?), [expected[0], &port]);

    node.route("dead.test:http", &url).await?;
    ok(node, &["service", "add", "nobody", &upstream.address.to_string()]).await?;
    shows(&node.api, PATH, |found| findings(found) == expected[2..]).await?;

    for number in 0..25 {
        node.route(&format!("r{number}.test:http"), "http://none.service.roo").await?;
    }
    shows(&node.api, PATH, |found| found["omitted"] == 5 && findings(found).len() == 25).await.map(drop)
}

#[tokio::test]
async fn failing_expiring_and_expired_certificates_are_listed() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let unreachable_ca = format!("https://{}/directory", free_address()?);
    let node =
        start(Start::new(&context, "node").without_authority().args(["--acme-directory", &unreachable_ca])).await?;
    for (name, days_left) in [("fine.example", 60), ("soon.example", 3), ("old.example", -1)] {
        let issued = pki.issue(&[name], 80, days_left)?;
        let pair = json!({ "certificate": issued.chain(), "key": issued.key, "force": true });
        assert_eq!(node.api.call(Method::PUT, "/roo/v1/certs", pair.to_string()).await?.status, 200);
    }
    for name in ["fine.example", "soon.example", "old.example", "new.example"] {
        node.route(&format!("{name}:https"), r#"{"respond": "up"}"#).await?;
    }
    let expected =
        ["error certificate new.example", "error certificate old.example", "warning certificate soon.example"];
    let found = shows(&node.api, PATH, |found| findings(found) == expected).await?;
    let advice = advice(&found, "certificate");
    // If another name met the outage first, this one waits for the CA.
    let causes = ["new.example failed".to_owned(), format!("{unreachable_ca} has failed")];
    ensure!(causes.iter().any(|cause| advice.contains(cause)), "{advice}");
    ensure!(advice.contains("roo cert renew new.example`"), "{advice}");
    Ok(())
}

#[tokio::test]
async fn a_store_near_its_quota_is_listed_and_a_full_one_notifies() -> Result<()> {
    let (context, (server, inbox)) = (Context::new(), super::notify::webhook().await?);
    let flags = ["--store-bytes", "16777216", "--notify", &server.url(), "--notify-after", "1s"];
    let node = start(Start::new(&context, "node").args(flags)).await?;
    for number in 0..30 {
        node.api.put(&format!("large/{number}"), vec![b'x'; 512 << 10]).await?;
    }
    shows(&node.api, PATH, |found| findings(found) == ["warning store"]).await?;

    for number in 30..32 {
        node.api.put(&format!("large/{number}"), vec![b'x'; 512 << 10]).await?;
    }
    inbox.ends_with("store", "firing").await
}
