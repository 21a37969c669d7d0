//! `roo route`, and route documents in `roo kv put` and `roo txn`.

use serde_json::{Value, json};

use super::{Shell, utf16};
use crate::support::cli::ok;
use crate::support::cluster::Cluster;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn every_subcommand_takes_every_spelling_of_an_origin() -> Result<()> {
    let shell = Shell::start().await?;
    for origin in ["https://shop.test", "shop.test", "Shop.Test:443:https", "com.roo.host:shop.test:https"] {
        shell.ok(&format!("route add {origin} localhost:3000")).await?;
        ensure!(shell.stored_route("shop.test:https").await? == "http://localhost:3000");
        ensure!(shell.ok(&format!("route show {origin}")).await?.contains("com.roo.host:shop.test:https"));
        until("explain finds the route", async || {
            let explained: Value = serde_json::from_str(&shell.ok(&format!("route explain {origin} --json")).await?)?;
            ensure!(explained["route"]["origin"] == "shop.test:https", "{explained}");
            Ok(())
        })
        .await?;
        shell.ok(&format!("route rm {origin}")).await?;
        for command in ["show", "rm"] {
            let missing = shell.roo(&format!("route {command} {origin}")).await?;
            missing.expect(1, &["there is no route shop.test:https", "roo route ls"])?;
        }
    }
    shell.roo("route add https://shop.test/api//v1 localhost:3000").await?.expect(2, &["/api//v1"])?;
    Ok(())
}

#[tokio::test]
async fn settings_are_shown_and_a_replacement_names_what_it_dropped() -> Result<()> {
    let shell = Shell::start().await?;
    shell.file("ca.pem", Pki::new()?.root())?;
    let flags = "--client-ca ca.pem --min-tls 1.3 --request-id keep --idle-timeout 1.5m";
    shell.roo(&format!("route add m.test 127.0.0.1:9 {flags}")).await?.expect(0, &["added", "(mTLS, TLS1.3)"])?;
    until("the list shows the protection", async || {
        let list = shell.ok("route ls").await?;
        let words: Vec<_> = list.lines().last().unwrap_or_default().split_whitespace().collect();
        ensure!(words == ["m.test:https", "http://127.0.0.1:9", "manual", "mTLS,TLS1.3"], "{list}");
        Ok(())
    })
    .await?;
    let shown = shell.ok("route show m.test").await?;
    ensure!(["CN=Own Root", "mTLS, TLS1.3", "1m30s", "keep"].iter().all(|part| shown.contains(part)), "{shown}");
    let shown: Value = serde_json::from_str(&shell.ok("route show m.test --json").await?)?;
    ensure!(shown["protection"] == json!(["mTLS", "TLS1.3"]) && shown["route"]["request_id"] == "keep", "{shown}");

    let report = [
        "replaced route m.test:https -> http://127.0.0.1:9/v2\n",
        "dropped `client_tls.ca` (was CN=Own Root)",
        "dropped `request_id` (was keep)",
        "changed `to` (was http://127.0.0.1:9)",
        "warning: route m.test:https no longer has client authentication (mTLS",
    ];
    shell.roo("route add m.test http://127.0.0.1:9/v2 --yes").await?.expect(0, &report)?;
    Ok(())
}

#[tokio::test]
async fn routes_are_listed_and_shown_without_a_quorum() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 3, &[]).await?;
    let leader = cluster.leader().await?;
    let survivor = cluster.nodes.swap_remove(leader);
    ok(&survivor, &["route", "add", "m.test", "127.0.0.1:9", "--min-tls", "1.3"]).await?;
    for node in &mut cluster.nodes {
        node.process.kill().await?;
    }
    until("the list shows the protection", async || {
        ensure!(ok(&survivor, &["route", "ls"]).await?.contains("TLS1.3"));
        Ok(())
    })
    .await?;
    ensure!(ok(&survivor, &["route", "show", "m.test"]).await?.contains("TLS1.3"));
    Ok(())
}

#[tokio::test]
async fn kv_put_and_txn_warn_of_a_dropped_protection_even_with_json() -> Result<()> {
    let shell = Shell::start().await?;
    let key = "com.roo.host:m.test:https";
    let put = json!({ "op": "put", "key": key, "text": "http://127.0.0.1:9" });
    shell.file("put.json", utf16(&json!({ "success": [put] }).to_string()))?;
    shell.file("else.json", json!({ "compare": [{ "key": key, "exists": true }], "failure": [put] }).to_string())?;
    shell.file(
        "sweep.json",
        json!({ "success": [{ "op": "delete-prefix", "prefix": "com.roo.host:m" }] }).to_string(),
    )?;
    for (line, report) in [
        (format!("kv put {key} http://127.0.0.1:9 --json --yes"), "no longer has the TLS 1.3 minimum"),
        ("txn put.json --json --yes".to_owned(), "no longer has the TLS 1.3 minimum"),
        ("txn sweep.json --yes".to_owned(), "removed route m.test:https (TLS1.3)"),
        ("txn else.json".to_owned(), ""),
    ] {
        shell.ok("route add m.test 127.0.0.1:9 --min-tls 1.3").await?;
        let run = shell.roo(&line).await?.expect(0, &[report])?;
        ensure!(run.stderr.is_empty() == report.is_empty(), "{line}: {run:?}");
    }
    Ok(())
}

#[tokio::test]
async fn route_documents_are_read_as_editors_save_them() -> Result<()> {
    let shell = Shell::start().await?;
    for (document, part) in [
        ("\u{feff}{\"to\": \"http://127.0.0.1:1\"}\r\n".into(), "http://127.0.0.1:1\n"),
        (utf16("{\n\"to\": \"http://127.0.0.1:2\"\n}"), "http://127.0.0.1:2\n"),
        ("http://127.0.0.1:3/,http://127.0.0.1:4/\n".into(), "http://127.0.0.1:3 http://127.0.0.1:4\n"),
        (r#"{"to": "http://127.0.0.1:5", "client_tls": {"min_version": 1.3}}"#.into(), "TLS1.3"),
    ] {
        shell.pipe(&document, "kv put com.roo.host:x.test:https -").await?.expect(0, &[part])?;
        let shown = shell.ok("route show x.test").await?;
        ensure!(shown.contains(part) && !shown.contains("error"), "{shown}");
    }
    Ok(())
}

#[tokio::test]
async fn a_private_key_is_never_sent_with_a_route() -> Result<()> {
    let shell = Shell::start().await?;
    let pki = Pki::new()?;
    let key = pki.issue(&["anna.test"], 1, 1)?.key;
    let combined = format!("{}{key}", pki.root());
    shell.file("combined.pem", &combined)?;
    shell.roo("route add m.test 127.0.0.1:9 --client-ca combined.pem").await?.expect(0, &["contains a private key"])?;
    let stored: Value = serde_json::from_str(&shell.stored_route("m.test:https").await?)?;
    ensure!(stored["client_tls"]["ca"] == pki.root(), "{stored}");

    // Nothing listens on this port, so exit code 2 shows that the command did not connect.
    let document = json!({ "to": "http://127.0.0.1:9", "client_tls": { "ca": combined } }).to_string();
    let txn = json!({ "success": [{ "op": "put", "key": "com.roo.host:m.test:https", "text": document }] }).to_string();
    for (input, command) in [(document, "kv put com.roo.host:m.test:https"), (txn, "txn")] {
        shell.pipe(input.as_bytes(), &format!("{command} - --addr 127.0.0.1:9")).await?.expect(2, &["private key"])?;
    }

    let root = pki.root();
    for (content, cause) in [
        (key.as_str(), "a private key but no certificate"),
        ("", "no certificate"),
        (&format!("{root}{}", &root[..root.len() - 30]), "block 2"),
    ] {
        shell.file("bad.pem", content)?;
        shell.roo("route add n.test 127.0.0.1:9 --client-ca bad.pem").await?.expect(2, &["bad.pem", cause])?;
    }
    ensure!(shell.stored_route("n.test:https").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn every_ca_in_a_windows_file_admits_its_clients() -> Result<()> {
    let shell = Shell::start().await?;
    let upstream = Upstream::saying("welcome").await?;
    let (a, b) = (Pki::new()?, Pki::new()?);
    for (name, pki) in [("anna", &a), ("bob", &b)] {
        let issued = pki.issue(&[name], 1, 1)?;
        shell.file(name, format!("{}{}", issued.chain(), issued.key))?;
    }
    shell.node.https_client().await?;
    shell.file("root.pem", shell.ok("ca root").await?)?;
    let port = shell.node.https.port();
    let is_admitted = async |host: &str, client: &str| -> Result<bool> {
        let mut curl = shell.command("curl");
        curl.args(["-sS", "--max-time", "60", "--cacert", "root.pem", "--cert", client]);
        curl.args(["--resolve", &format!("{host}:{port}:127.0.0.1"), &format!("https://{host}:{port}/")]);
        Ok(curl.output().await?.stdout == b"welcome")
    };
    for (host, file, admits_bob) in [
        ("one.localhost", format!("\u{feff}{}", a.root()).into_bytes(), false),
        ("two.localhost", format!("\u{feff}{}{}", a.root(), b.root()).into_bytes(), true),
        ("wide.localhost", utf16(&format!("{}{}", a.root(), b.root())), true),
    ] {
        shell.file("ca.pem", file)?;
        shell.ok(&format!("route add {host} {} --client-ca ca.pem", upstream.url())).await?;
        until("anna is admitted", async || {
            ensure!(is_admitted(host, "anna").await?, "{host}");
            Ok(())
        })
        .await?;
        ensure!(is_admitted(host, "bob").await? == admits_bob, "{host}");
    }
    Ok(())
}
