//! A rolling upgrade from the binary of the previous release, and a rollback to that binary.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use roo_kv::{FEATURE_LEVEL, OLDEST_LEVEL};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::host::Host;
use super::{has_level, protect, write_new_field};
use crate::support::api::Api;
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::free_addresses;
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_port_at;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

fn previous_release() -> Result<PathBuf> {
    Ok(std::fs::canonicalize(std::env::var_os("ROO_RELEASED_BIN").context("set ROO_RELEASED_BIN")?)?)
}

/// A ready cluster that runs `program`. From its first restart on, each host keeps its API port.
async fn three_hosts(context: &Context, program: &Path) -> Result<Vec<Host>> {
    let addresses = free_addresses(3)?;
    let peers = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");

    let mut hosts = Vec::new();
    for (name, address) in ["a", "b", "c"].into_iter().zip(addresses) {
        let mut host = Host::new(context, name, address, &peers, program).await?;
        host.start = host.start.clone().api(free_port_at(&[address.ip()])?);
        hosts.push(host);
    }
    for host in &hosts {
        host.node.ready().await?;
    }
    Ok(hosts)
}

/// Writes new keys through each node in turn, and returns the numbers of the acknowledged ones.
async fn write(apis: Vec<Api>, count: Arc<AtomicUsize>, stop: CancellationToken) -> Vec<usize> {
    let mut acknowledged = Vec::new();
    for (number, api) in apis.iter().cycle().enumerate().take_while(|_| !stop.is_cancelled()) {
        if api.put(&format!("rolling-{number}"), number.to_string()).await.is_ok() {
            acknowledged.push(number);
            count.fetch_add(1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    acknowledged
}

async fn writes_go_on(count: &AtomicUsize) -> Result<()> {
    let wanted = count.load(Ordering::Relaxed) + 15;
    until("more writes are acknowledged", async || {
        ensure!(count.load(Ordering::Relaxed) >= wanted);
        Ok(())
    })
    .await
}

/// Runs `roo status` and `roo doctor` on `host`, which must get a response from every other node.
async fn understands_the_others(host: &Host) -> Result<()> {
    let status = text(&roo(Some(&host.node), &["status"]).await?);
    let doctor = text(&roo(Some(&host.node), &["doctor", "--skip", "dns"]).await?);
    ensure!(status.contains("ready") && doctor.contains("descriptors"), "{status}{doctor}");

    for complaint in ["older release", "does not respond", "invalid message", "invalid request"] {
        ensure!(!status.contains(complaint), "{status}");
    }
    ensure!(!doctor.contains("older release") && !doctor.contains("was not checked"), "{doctor}");
    Ok(())
}

/// Keeps one host down until the others have purged entries that it lacks, so that it can catch up only by a snapshot.
async fn restart_from_a_snapshot(hosts: &mut [Host], index: usize, program: &Path) -> Result<()> {
    const MIB: usize = 1 << 20;
    const WRITTEN_MIB: usize = 48;
    hosts[index].kill().await?;
    let others = [1, 2].map(|step| hosts[(index + step) % 3].node.api.clone());
    for _ in 0..WRITTEN_MIB {
        until("a write is taken", async || others[0].put("large", vec![b'x'; MIB]).await).await?;
    }
    for api in &others {
        until("the log is purged", async || {
            let disk = api.status().await?["disk"].take();
            ensure!(disk["log"].as_u64().is_some_and(|bytes| bytes < ((WRITTEN_MIB - 4) * MIB) as u64), "{disk}");
            Ok(())
        })
        .await?;
    }
    hosts[index].restart(program).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release in ROO_RELEASED_BIN; `make soak PARTS=released` builds it"]
async fn a_rolling_upgrade_loses_no_write_and_keeps_a_password() -> Result<()> {
    let old = previous_release()?;
    let (context, upstream, new) = (Context::new(), Upstream::saying("content").await?, roo_bin());
    let mut hosts = three_hosts(&context, &old).await?;
    // This restart fixes the API's port, so that the writer finds each node again.
    for host in &mut hosts {
        host.restart(&old).await?;
    }
    hosts[0].node.route("shop.test:http", &upstream.url()).await?;
    ensure!(protect(&hosts[0].node, &upstream.url()).await?.status.is_success());

    let old_level: u8 = serde_json::from_value(hosts[0].node.api.status().await?["feature_level"].take())?;
    // A release may have the current level. It then knows all fields, and can still open the data afterwards.
    let raises_level = old_level < FEATURE_LEVEL;

    let (count, stop) = (Arc::new(AtomicUsize::new(0)), CancellationToken::new());
    let apis = hosts.iter().map(|host| host.node.api.clone()).collect();
    let writer = tokio::spawn(write(apis, count.clone(), stop.clone()));
    // A snapshot from the old release to the new one.
    restart_from_a_snapshot(&mut hosts, 0, &new).await?;
    // The second step is a rollback, which works until the last node is upgraded.
    for (index, program) in [(0, &new), (0, &old), (0, &new), (1, &new)] {
        hosts[index].restart(program).await?;
        // Each release leads the other once.
        for host in &hosts {
            let address = host.node.raft.to_string();
            until("the node leads", async || {
                if host.node.api.status().await?["role"] != "leader" {
                    ok(&host.node, &["node", "transfer", &address]).await?;
                }
                Ok(())
            })
            .await?;
            writes_go_on(&count).await?;
            host.answers("/admin/users", 401).await?;
        }
        has_level(&hosts[index].node, old_level).await?;
    }
    for host in &hosts {
        until("status and doctor cover both releases", async || understands_the_others(host).await).await?;
    }
    if raises_level {
        until("a new field is refused while an old node is a member", async || {
            let answer = write_new_field(&hosts[0].node).await?;
            assert!(!answer.status.is_success(), "the field was accepted");
            ensure!(answer.status == 409 && answer.text().contains("feature-level"), "{}", answer.text());
            Ok(())
        })
        .await?;
    }
    // A snapshot from the new release to the old one.
    restart_from_a_snapshot(&mut hosts, 2, &old).await?;
    hosts[2].upgrade_in_place(&new).await?;
    has_level(&hosts[0].node, FEATURE_LEVEL).await?;
    until("the new field is accepted", async || {
        let answer = write_new_field(&hosts[0].node).await?;
        ensure!(answer.status.is_success(), "{}", answer.text());
        Ok(())
    })
    .await?;
    writes_go_on(&count).await?;
    stop.cancel();

    let acknowledged = writer.await?;
    for host in &hosts {
        host.answers("/", 200).await?;
        host.answers("/admin/users", 401).await?;
        for number in &acknowledged {
            let value = host.node.api.value(&format!("rolling-{number}")).await?;
            ensure!(value == Some(number.to_string()), "write {number} is {value:?} on {}", host.node.raft);
        }
    }
    if !raises_level {
        hosts[0].restart(&old).await?;
        return hosts[0].answers("/admin/users", 401).await;
    }
    let refusal = hosts[0].refusal(&old).await?;
    ensure!(refusal.contains(&format!("feature level {FEATURE_LEVEL}")), "{refusal}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release in ROO_RELEASED_BIN; `make soak PARTS=released` builds it"]
async fn a_pinned_cluster_rolls_back_with_what_the_new_release_wrote() -> Result<()> {
    const CREDENTIAL: &str = "a-credential-for-the-upstream";
    let old = previous_release()?;
    let (context, upstream) = (Context::new(), Upstream::saying("content").await?);
    let mut hosts = three_hosts(&context, &old).await?;
    hosts[0].start = hosts[0].start.clone().environment("ROO_FEATURE_LEVEL", OLDEST_LEVEL.to_string());
    for host in &mut hosts {
        host.restart(&roo_bin()).await?;
    }

    let node = &hosts[1].node;
    let route = json!({ "to": upstream.url(), "headers": { "request": { "set": { "x-api-token": CREDENTIAL } } } });
    until("the route is written", async || node.route("shop.test:http", &route.to_string()).await).await?;
    ensure!(protect(node, &upstream.url()).await?.status.is_success());
    let lease = ok(node, &["lease", "grant", "1h"]).await?;
    ok(node, &["kv", "put", "leased", "held", "--lease", lease.trim()]).await?;

    for host in &mut hosts {
        host.restart(&old).await?;
    }
    for host in &hosts {
        has_level(&host.node, OLDEST_LEVEL).await?;
        host.answers("/", 200).await?;
        host.answers("/admin/users", 401).await?;

        for (key, part) in [("leased", "held"), ("com.roo.host:shop.test:http", CREDENTIAL)] {
            let value = until("the key is read", async || host.node.api.value(key).await).await?.unwrap_or_default();
            ensure!(value.contains(part), "{key} is `{value}`");
        }
    }
    Ok(())
}

/// The status of a read without a token.
async fn anonymous_status(host: &Host) -> Result<u16> {
    let api = Api { address: host.node.api.address, token: None };
    Ok(api.get("/roo/v1/kvs?level=stale").await?.status.as_u16())
}

async fn all_answer_anonymous_reads_with(hosts: &[Host], status: u16) -> Result<()> {
    for host in hosts {
        until("the node follows the lock", async || {
            ensure!(anonymous_status(host).await? == status, "{}", host.node.raft);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Upgrades a host, rolls it back, and then upgrades all. No node may admit a caller without a token after any step.
async fn stays_locked(hosts: &mut [Host], old: &Path, new: &Path) -> Result<()> {
    for (index, program) in [(0, new), (0, old), (0, new), (1, new), (2, new)] {
        hosts[index].restart(program).await?;
        for host in &*hosts {
            let status = anonymous_status(host).await?;
            ensure!(status == 401, "{} answers {status} after host {index} ran {}", host.node.raft, program.display());
        }
    }
    has_level(&hosts[0].node, FEATURE_LEVEL).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release in ROO_RELEASED_BIN; `make soak PARTS=released` builds it"]
async fn an_api_that_the_old_release_locked_stays_locked_on_both_releases() -> Result<()> {
    let old = previous_release()?;
    let context = Context::new();
    // The hosts have `ROO_API_LOCKED=false`, so the default cannot be what locks them.
    let mut hosts = three_hosts(&context, &old).await?;
    all_answer_anonymous_reads_with(&hosts, 200).await?;

    ok(&hosts[0].node, &["api", "lock"]).await?;
    all_answer_anonymous_reads_with(&hosts, 401).await?;
    stays_locked(&mut hosts, &old, &roo_bin()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release in ROO_RELEASED_BIN; `make soak PARTS=released` builds it"]
async fn the_default_lock_holds_on_both_releases() -> Result<()> {
    let old = previous_release()?;
    let context = Context::new();
    let mut hosts = three_hosts(&context, &old).await?;
    for host in &mut hosts {
        host.start = host.start.clone().default_lock();
        host.restart(&old).await?;
    }

    all_answer_anonymous_reads_with(&hosts, 401).await?;
    stays_locked(&mut hosts, &old, &roo_bin()).await
}
