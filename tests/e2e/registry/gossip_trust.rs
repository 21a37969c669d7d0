//! Gossip with a member of 0.1.0, with a relay on the path, and with the largest messages.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::Agent;
use super::gossip::{KEY, ON_REQUEST, gossip_address, member, round};
use super::gossip_caller::{Caller, signed_entry};
use super::limits::{capped_agent, peak_mib};
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

fn host(name: &str, labels: &str) -> String {
    format!(r#"{{"host":{{"name":"{name}","labels":[{labels}],"source":"lobby"}}}}"#)
}

#[tokio::test]
async fn a_member_without_tls_is_told_to_upgrade() -> Result<()> {
    let context = Context::new();
    let (_agent, address) = member(&context, "one", KEY, &ON_REQUEST).await?;

    // The handshake of 0.1.0: the greeting, a nonce and a proof of the key.
    let mut stream = TcpStream::connect(&address).await?;
    stream.read_exact(&mut [0; 45]).await?;
    stream.write_all(&[&b"roo-gossip 1\n"[..], &[7; 64]].concat()).await?;

    let mut refusal = String::new();
    stream.read_to_string(&mut refusal).await?;
    ensure!(refusal.starts_with('-') && refusal.contains("has no TLS; upgrade that member"), "{refusal}");
    Ok(())
}

#[tokio::test]
async fn a_relay_at_the_address_of_a_seed_does_not_become_its_address() -> Result<()> {
    let context = Context::new();
    for (name, advertise, expected) in [("plain", "", "127.0.0.1"), ("translated", "127.0.0.3", "127.0.0.3")] {
        let mut command = Agent::command(&context, &roo_bin());
        command.args(["agent", "--listen", "127.0.0.1:0", "--hostname", name, "--labels", "service:shop:1"]);
        command.args(["--gossip-listen", "0.0.0.0:0", "--gossip-key", KEY]).env("ROO_GOSSIP_ADVERTISE", advertise);
        let seed = Agent::spawn(command, &context.path(&format!("{name}.log"))).await?;
        let target = gossip_address(&seed.process).await?.replace("0.0.0.0", "127.0.0.1");
        let relay = TcpListener::bind("127.0.0.2:0").await?;
        let relay_address = relay.local_addr()?.to_string();
        let relayed = tokio::spawn(async move {
            let (mut near, mut far) = (relay.accept().await?.0, TcpStream::connect(target).await?);
            let ((from_near, mut to_near), (mut from_far, mut to_far)) = (near.split(), far.split());
            let mut from_near = tokio::io::BufReader::new(from_near);
            let forward = async {
                let first = tokio::io::AsyncBufReadExt::fill_buf(&mut from_near).await?.first().copied();
                let _ = tokio::io::copy(&mut from_near, &mut to_far).await;
                anyhow::Ok(first)
            };
            tokio::join!(forward, tokio::io::copy(&mut from_far, &mut to_near)).0
        });
        let args = [&ON_REQUEST[..], &["--gossip-seeds", &relay_address]].concat();
        let (agent, _) = member(&context, &format!("{name}-caller"), KEY, &args).await?;
        round(&agent.api).await?;
        let listed = agent.api.get("/etcd/services/shop?bare=1").await?.json()?;
        ensure!(listed == json!([{ "ip": expected, "port": 1 }]), "{listed}");
        ensure!(relayed.await?? == Some(22), "the caller did not begin with a TLS handshake record");
    }
    Ok(())
}

#[tokio::test]
async fn the_most_expensive_messages_take_a_limited_amount_of_memory() -> Result<()> {
    let context = Context::new();
    let args = [&ON_REQUEST[..], &["--gossip-listen", "127.0.0.1:0", "--gossip-key", KEY]].concat();
    let agent = capped_agent(&context, &args).await?;
    let (address, before) = (gossip_address(&agent.process).await?, peak_mib(&agent.process)?);
    let labels = |count: u32| (0..count).map(|number| format!(r#""{number:x}""#)).collect::<Vec<_>>().join(",");

    // Each entry is built before its connection, because the agent ends an exchange after 10 s.
    let entry = format!(r#"{{"records":[{}]}}"#, host("h", &labels(1_000_000)));
    let refused = Caller::connect(&address).await?.ask(&entry).await?;
    ensure!(refused["error"].as_str().is_some_and(|error| error.contains("more than 256 labels")), "{refused}");
    let grown = peak_mib(&agent.process)? - before;
    ensure!(grown < 32, "a refused message took {grown} MiB");

    // Short labels take ten times their size in memory. The first member fills most of the table.
    let labels = labels(256);
    for id in [1, 2] {
        let hosts: Vec<String> = (0..2000).map(|number| host(&format!("h{id}-{number}"), &labels)).collect();
        let entry = signed_entry(id, &hosts)?;
        let mut caller = Caller::connect(&address).await?;
        caller.ask("").await?;
        ensure!(caller.ask(&entry).await? == "done");
    }
    let hosts = agent.api.get("/v1/resolve?label=0").await?.json()?;
    let (kept, grown) = (hosts.as_array().map_or(0, Vec::len), peak_mib(&agent.process)? - before);
    ensure!(kept == 2000 && grown < 160, "{kept} hosts take {grown} MiB");
    Ok(())
}
