//! A clock that is years ahead for a moment destroys nothing.

use std::collections::BTreeSet;
use std::path::Path;

use http::Method;

use super::ca::Ca;
use super::machine::{Machine, SITE};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Returns once the issuer has looked at all earlier names, which it does before it orders a new one.
async fn issuer_has_run(machine: &Machine, new_name: &str) -> Result<()> {
    machine.node.route(&format!("{new_name}:https"), SITE).await?;
    machine.serves(new_name, &machine.internal_root().await?).await
}

#[tokio::test]
async fn the_internal_ca_replaces_an_import_only_on_request() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let mut machine = Machine::start(&context, Start::new(&context, "node")).await?;
    machine.upload("certs", &pki.issue(&["wiki.internal", "*.corp.lan"], 300, 5)?).await?;
    let names = ["wiki.internal", "a.corp.lan"];
    for name in names {
        machine.node.route(&format!("{name}:https"), SITE).await?;
    }
    issuer_has_run(&machine, "one.test").await?;
    machine.set_day(2000)?;
    issuer_has_run(&machine, "two.test").await?;
    machine.reports(&["error wiki.internal", "error *.corp.lan", "error a.corp.lan"]).await?;
    machine.go_to(0).await?;
    for name in names {
        machine.serves(name, &pki.root()).await?;
    }
    machine.reports(&["warning wiki.internal", "warning *.corp.lan"]).await?;
    ensure!(machine.get("certs/wiki.internal").await?["renew_at"].is_null());
    ok(&machine.node, &["cert", "renew", "wiki.internal"]).await?;
    machine.serves("wiki.internal", &machine.internal_root().await?).await
}

#[tokio::test]
async fn an_acme_ca_replaces_an_import_only_if_its_own_clock_agrees() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let (ca, start) = Ca::start(&context, Start::new(&context, "node")).await?;
    let mut machine = Machine::start(&context, start).await?;
    machine.upload("certs", &pki.issue(&["shop.example"], 100, 200)?).await?;
    machine.node.route("shop.example:https", SITE).await?;
    machine.go_to(2000).await?;
    machine.shows("/roo/v1/certs/shop.example", |text| text.contains("clock is ahead")).await?;
    machine.go_to(0).await?;
    machine.serves("shop.example", &pki.root()).await?;
    machine.reports(&[]).await?;
    machine.shows("/roo/v1/certs", |text| text.contains("shop.example") && !text.contains("clock is ahead")).await?;

    ca.set_day(195);
    machine.set_day(195)?;
    machine.upload("certs", &pki.issue(&["due.example"], 100, 200)?).await?;
    machine.node.route("due.example:https", SITE).await?;
    machine.serves("due.example", &ca.root()).await
}

fn files(directory: &Path) -> BTreeSet<String> {
    let names = std::fs::read_dir(directory).into_iter().flatten().flatten();
    names
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name.ends_with(".backup"))
        .collect()
}

#[tokio::test]
async fn a_jump_deletes_no_backup_token_or_unused_certificate() -> Result<()> {
    let context = Context::new();
    let directory = context.path("backups");
    let flags = ["--backup-dir", &directory.to_string_lossy(), "--backup-keep", "1"];
    let mut machine = Machine::start(&context, Start::new(&context, "node").args(flags)).await?;
    let has_backups = async |count: usize| {
        until("a backup is written", async || {
            let found = files(&directory);
            ensure!(found.len() == count, "{found:?}");
            Ok(found)
        })
        .await
    };
    let first = has_backups(1).await?;
    ok(&machine.node, &["token", "add", "deploy", "--read", "a", "--ttl", "40d"]).await?;
    issuer_has_run(&machine, "old.test").await?;
    // The proxy gets a certificate before the API shows it.
    let serial = until("the API shows the certificate", async || {
        let serial = machine.get("certs/old.test").await?["serial"].take();
        ensure!(serial.is_string());
        Ok(serial)
    })
    .await?;
    machine.node.api.call(Method::DELETE, "/roo/v1/kv/com.roo.host:old.test:https", "").await?;
    until("the name is marked as unused", async || {
        ensure!(ok(&machine.node, &["kv", "ls", "com.roo.acme.unused:"]).await?.contains("old.test"));
        Ok(())
    })
    .await?;

    machine.set_day(2000)?;
    issuer_has_run(&machine, "one.test").await?;
    has_backups(2).await?;
    machine.restart_on(3000).await?;
    issuer_has_run(&machine, "two.test").await?;
    has_backups(3).await?;
    machine.set_day(0)?;
    issuer_has_run(&machine, "three.test").await?;
    machine
        .shows("/roo/v1/nodes", |text| text.contains(r#""age_seconds":"#) && !text.contains(r#""age_seconds":null"#))
        .await?;

    ensure!(has_backups(3).await?.is_superset(&first));
    let certificate = machine.get("certs/old.test").await?;
    ensure!(certificate["serial"] == serial, "{certificate} had the serial {serial}");
    ensure!(machine.get("tokens").await?[0]["state"] == "valid");
    Ok(())
}
