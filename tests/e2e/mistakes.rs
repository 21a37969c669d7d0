//! An operator's mistakes with secrets, data directories and members. The store's simulation has rescues and snapshots.

use anyhow::Context as _;
use http::Method;

use crate::support::api::{request, send};
use crate::support::cli::ok;
use crate::support::cluster::{Cluster, Node, SECRET, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Waits for a finding of the doctor that contains `part`. Returns its message and its fix.
pub async fn finding(node: &Node, part: &str) -> Result<String> {
    until(&format!("the doctor reports {part}"), async || {
        let doctor = node.api.get("/roo/v1/doctor?skip=dns,peers,mtu,clock").await?.json()?;
        let findings = doctor["findings"].as_array().into_iter().flatten();
        let mut texts = findings.map(|finding| format!("{} {}", finding["message"], finding["fix"]));
        texts.find(|text| text.contains(part)).with_context(|| doctor.to_string())
    })
    .await
}

async fn health_becomes(node: &Node, status: u16) -> Result<()> {
    until(&format!("/.roo/health answers {status}"), async || {
        let answer = send(node.http, request(Method::GET, "127.0.0.1", "/.roo/health", "")).await?;
        ensure!(answer.status == status, "{}", answer.status);
        Ok(())
    })
    .await
}

/// Starts a single node, which has encrypted a value when this returns.
async fn with_encrypted_data(start: &Start) -> Result<Node> {
    let node = start.spawn().await?;
    node.https_client().await?;
    Ok(node)
}

#[tokio::test]
async fn a_secret_that_cannot_decrypt_the_data_is_refused() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").secret()?;
    let quoted = start.clone().with_secret(&format!("\"{SECRET}\""));
    with_encrypted_data(&start).await?.stop().await?;

    let said = quoted.refused().await?;
    ensure!(said.contains("the secret cannot decrypt the data") && said.contains("accept-secret-loss"), "{said}");

    // After a rotation, the data directory has a keyring that could decrypt the data.
    let mut node = with_encrypted_data(&start).await?;
    let next = context.path("next-secret").display().to_string();
    ok(&node, &["secret", "rotate", "--to", &next, "--secret", SECRET]).await?;
    node.stop().await?;
    quoted.refused().await?;
    let mut node = start.clone().with_secret(std::fs::read_to_string(&next)?.trim()).spawn().await?;
    node.ready().await?;
    node.stop().await?;

    // Without the secret, the operator can still start the node to take a backup.
    std::fs::write(context.path("node/accept-secret-loss"), "")?;
    quoted.spawn().await?.ready().await?;
    ensure!(!context.path("node/accept-secret-loss").exists());
    Ok(())
}

#[tokio::test]
async fn a_secret_that_is_changed_on_all_nodes_without_a_rotation_is_refused() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    for node in &cluster.nodes {
        node.https_client().await?;
    }
    for node in &mut cluster.nodes {
        node.process.kill().await?;
    }

    let [first, second] =
        [0, 1].map(|node| cluster.starts[node].clone().with_secret("a secret that nobody rotated to"));
    let (first, second) = tokio::try_join!(first.refused(), second.refused())?;
    for said in [first, second] {
        ensure!(said.contains("the secret cannot decrypt the data"), "{said}");
    }
    Ok(())
}

#[tokio::test]
async fn a_voter_with_another_secret_is_up_and_prevents_a_rescue() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    cluster.nodes[1].process.kill().await?;
    let address = cluster.nodes[1].raft;
    let stranger = Start::new(&context, "stranger").raft(address).secret()?.with_secret("the secret of other machines");
    let _stranger = stranger.spawn().await?;

    let node = &cluster.nodes[0];
    let wait = finding(node, &format!("the voters at {address} are up, but have another secret")).await?;
    ensure!(!wait.contains("rescue"), "{wait}");
    finding(node, "is up, but has another secret").await?;

    let (code, said) = node.rescue(&["--yes"]).await?;
    ensure!(code == Some(1) && said.contains("another secret") && said.contains("--force"), "{said}");
    let (code, said) = node.rescue(&["--yes", "--force"]).await?;
    ensure!(code == Some(0), "{said}");
    Ok(())
}

#[tokio::test]
async fn a_node_that_first_ran_without_peers_joins_them() -> Result<()> {
    let context = Context::new();
    let real = Start::new(&context, "real").secret()?.spawn().await?;
    real.ready().await?;
    real.api.put("key", "value").await?;
    let start = Start::new(&context, "new").secret()?;
    with_encrypted_data(&start).await?.stop().await?;

    let new = start.args(["--peers", &real.raft.to_string()]).spawn().await?;
    until("the new node has the data", async || new.api.value("key").await?.context("it has not")).await?;
    ensure!(new.cluster_id().await? == real.cluster_id().await?);
    Ok(())
}

#[tokio::test]
async fn an_empty_cluster_names_itself_and_only_it_fails_the_health_check() -> Result<()> {
    let context = Context::new();
    let mut cluster = Cluster::start(&context, 2, &[]).await?;
    cluster.nodes[0].route("app.test:http", r#"{"respond": "here"}"#).await?;
    cluster.nodes[1].process.kill().await?;
    // The machine has lost its disk, and has no --peers.
    let empty = Start::new(&context, "empty").raft(cluster.nodes[1].raft).secret()?.spawn().await?;
    let real = &cluster.nodes[0];

    let advice = finding(&empty, "1 route, last write 2").await?;
    ensure!(advice.contains("stop Roo on this machine") && !advice.contains("stop Roo on the node at"), "{advice}");
    let advice = finding(real, "keep this node's data").await?;
    ensure!(advice.contains(&format!("stop Roo on the node at {}", empty.raft)), "{advice}");

    health_becomes(&empty, 503).await?;
    let advice = finding(real, "waits for a leader of its cluster").await?;
    ensure!(advice.contains("keep this node's data") && !advice.contains("this machine"), "{advice}");
    health_becomes(real, 200).await
}

#[tokio::test]
async fn a_deleted_data_directory_is_reported_and_can_still_be_backed_up() -> Result<()> {
    let context = Context::new();
    let node = with_encrypted_data(&Start::new(&context, "node").secret()?).await?;
    node.api.put("key", "value").await?;
    until("the directory is deleted", async || Ok(std::fs::remove_dir_all(context.path("node"))?)).await?;

    let advice = finding(&node, "was deleted while the node runs").await?;
    ensure!(advice.contains("`roo backup FILE` now"), "{advice}");
    let backup = context.path("backup").display().to_string();
    ok(&node, &["backup", &backup]).await?;

    let restored = with_encrypted_data(&Start::new(&context, "restored").secret()?).await?;
    ok(&restored, &["restore", &backup]).await?;
    ensure!(restored.api.value("key").await?.as_deref() == Some("value"));
    Ok(())
}

#[tokio::test]
async fn a_single_voter_among_three_nodes_is_reported_and_a_removed_node_fails_the_health_check() -> Result<()> {
    let context = Context::new();
    let cluster = Cluster::start(&context, 3, &[]).await?;
    let [first, second, third] = &cluster.nodes[..] else { anyhow::bail!("there are not three nodes") };
    for node in [second, third] {
        ok(first, &["node", "demote", &node.id().await?]).await?;
    }
    finding(first, "only 1 of the cluster's 3 nodes votes").await?;

    health_becomes(third, 200).await?;
    ok(first, &["node", "remove", &third.id().await?, "--force"]).await?;
    finding(third, "was removed from the cluster").await?;
    health_becomes(second, 200).await
}
