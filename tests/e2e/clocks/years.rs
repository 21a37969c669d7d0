//! Eleven years on one node, in steps of ten days. Its operator acts only on what `roo doctor` has said.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context as _;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::ca::Ca;
use super::day;
use super::expiry::client_ca;
use super::machine::{Machine, SITE};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Shorter than every warning period.
const STEP_DAYS: usize = 10;
/// The log is compacted in segments of 16 MiB, so the number of keys shows a leak sooner.
const DATA_BYTES_MAX: u64 = 48 << 20;
const KEYS_MAX: usize = 60;
/// `--backup-keep`, and three for backups that are off the schedule.
const BACKUPS_MAX: usize = 2 + 3;

fn bytes_below(path: &Path) -> u64 {
    let inside: u64 = std::fs::read_dir(path).into_iter().flatten().flatten().map(|it| bytes_below(&it.path())).sum();
    inside + path.metadata().map_or(0, |metadata| metadata.len())
}

fn time(value: &Value) -> Result<Timestamp> {
    Ok(value.as_str().context("a time")?.parse()?)
}

/// The internal root as clients have it. Rustls ignores the end of a root, but most clients do not.
async fn install_root(machine: &Machine) -> Result<(String, Timestamp)> {
    let pem = machine.internal_root().await?;
    Ok((pem, time(&machine.get("ca/facts").await?["root"]["not_after"])?))
}

/// Creates or replaces what a finding is about, for 400 days.
async fn renew(machine: &Machine, pki: &Pki, subject: &str) -> Result<()> {
    let (node, today) = (&machine.node, machine.today);
    let issue = |name| pki.issue(&[name], 1 - today, today + 400);
    match subject {
        "client-certificate billing" => machine.upload("client-certificates/billing", &issue("roo.example")?).await,
        "client-ca staff.example:https" => {
            let client_tls = json!({ "ca": client_ca("Staff", today - 1, today + 400)?, "optional": true });
            node.route("staff.example:https", &json!({ "respond": "here", "client_tls": client_tls }).to_string()).await
        }
        "token deploy" => {
            node.api.call(http::Method::DELETE, "/roo/v1/tokens/deploy", "").await?;
            ok(node, &["token", "add", "deploy", "--read", "a", "--ttl", "400d"]).await.map(drop)
        }
        name => machine.upload("certs", &issue(name)?).await,
    }
}

#[tokio::test]
#[ignore = "takes minutes; `make soak PARTS=years` runs it"]
async fn every_site_has_a_valid_certificate_or_was_named_beforehand() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let backups = context.path("backups");
    let start = Start::new(&context, "node").args(["--backup-dir", &backups.to_string_lossy(), "--backup-keep", "2"]);
    let (ca, start) = Ca::start(&context, start).await?;
    let mut machine = Machine::start(&context, start).await?;
    let renewed =
        ["wiki.internal", "*.corp.lan", "client-certificate billing", "client-ca staff.example:https", "token deploy"];
    // Nobody renews these. An ACME CA takes over the public names, and nothing the private ones.
    let neglected = ["lost.internal", "*.lost.lan", "moved.example", "*.moved.example"];
    for subject in renewed.iter().chain(&neglected) {
        renew(&machine, &pki, subject).await?;
    }
    // Each site with the name under which the doctor reports it.
    let sites = [
        ("shop.example", ""),
        ("staff.example", ""),
        ("app.test", ""),
        ("wiki.internal", ""),
        ("a.corp.lan", ""),
        ("moved.example", ""),
        ("a.moved.example", ""),
        ("lost.internal", "lost.internal"),
        ("a.lost.lan", "*.lost.lan"),
    ];
    for (name, _) in sites.iter().filter(|(name, _)| *name != "staff.example") {
        let is_private = !name.ends_with(".example");
        let route = if is_private { r#"{"respond": "here", "certificate_issuer": "internal"}"# } else { SITE };
        machine.node.route(&format!("{name}:https"), route).await?;
    }
    let upstream = json!({ "to": "https://127.0.0.1:1", "tls": { "client_certificate": "billing" } });
    machine.node.route("pay.example:http", &upstream.to_string()).await?;
    machine.shows("/roo/v1/certs/app.test", |text| text.contains("ready")).await?;
    let (mut root, mut named, mut largest) = (install_root(&machine).await?, BTreeSet::new(), 0);

    for today in (0..=11 * 365).step_by(STEP_DAYS) {
        ca.set_day(today);
        if today % 360 == 180 {
            machine.restart_on(today).await?;
        }
        machine.go_to(today).await?;
        let now = Timestamp::try_from(day(today))?;
        ensure!(now < root.1, "day {today}: the installed root has expired");
        for (name, reported_as) in sites {
            let is_valid = async || {
                let mut result = machine.handshake(name, &pki.root()).await;
                for other in [&ca.root(), &root.0] {
                    if result.is_err() {
                        result = machine.handshake(name, other).await;
                    }
                }
                result
            };
            match today >= 400 && !reported_as.is_empty() {
                true => ensure!(named.contains(reported_as), "day {today}: {name} has expired without a warning"),
                false => until("the site has a valid certificate", is_valid).await?,
            }
        }
        until("no renewal is due", async || {
            let rows = machine.get("certs").await?;
            let is_due = |row: &&Value| {
                !row["name"].to_string().contains('*') && time(&row["renew_at"]).is_ok_and(|at| at < now)
            };
            let due: Vec<_> = rows.as_array().context("a list")?.iter().filter(is_due).collect();
            ensure!(due.is_empty(), "day {today}: {due:?}");
            Ok(())
        })
        .await?;
        for finding in machine.findings().await? {
            match finding.split_once(' ').context("a subject")? {
                (_, "internal-root root") => root = install_root(&machine).await?,
                ("warning", subject) if renewed.contains(&subject) => renew(&machine, &pki, subject).await?,
                ("warning", subject) => drop(named.insert(subject.to_owned())),
                (_, subject) => ensure!(subject.contains("lost.") && today >= 400, "day {today}: {finding}"),
            }
        }
        largest = largest.max(bytes_below(&context.path("node")));
        ensure!(largest < DATA_BYTES_MAX, "day {today}: the data directory has {largest} bytes");
        let keys = ok(&machine.node, &["kv", "ls", "com.roo."]).await?;
        ensure!(keys.lines().count() < KEYS_MAX, "day {today}: {keys}");
        // One more may just have been written.
        ensure!(std::fs::read_dir(&backups).map_or(0, Iterator::count) <= BACKUPS_MAX + 1, "day {today}");
    }
    machine.reports(&["error lost.internal", "error *.lost.lan", "error a.lost.lan"]).await?;
    println!("the data directory had at most {} KiB", largest >> 10);
    Ok(())
}
