//! The instances that come from the labels of a process's own host.

use super::gossip::{KEY, member};
use crate::lobby::dns::{listener, wait_for_records};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

#[tokio::test]
async fn a_gossip_agent_resolves_its_own_services() -> Result<()> {
    let context = Context::new();
    for (name, flags, expected) in [
        ("listening", "--labels service:web", "127.0.0.1"),
        ("advertised", "--labels service:web --gossip-advertise 127.0.0.7", "127.0.0.7"),
        ("labelled", "--labels service:web,ip:127.0.0.8", "127.0.0.8"),
    ] {
        let arguments: Vec<_> = flags.split(' ').chain(["--dns-listen", "127.0.0.1:0"]).collect();
        let (agent, _) = member(&context, name, KEY, &arguments).await?;

        let dns = listener(&agent.process).await?;
        wait_for_records(dns, "web.service.roo", &[expected]).await?;
        wait_for_records(dns, &format!("{name}.node.roo"), &[expected]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn changing_a_labelled_instance_names_the_label() -> Result<()> {
    let context = Context::new();
    let node =
        Start::new(&context, "node").args(["--hostname", "box", "--labels", "service:mail:2525"]).spawn().await?;
    node.ready().await?;
    until("the instance is listed", async || {
        ensure!(cli::ok(&node, &["service", "ls", "mail"]).await?.contains("lobby@box:2525"));
        Ok(())
    })
    .await?;

    for subcommand in ["stop", "resume", "rm"] {
        let output = cli::roo(Some(&node), &["service", subcommand, "mail", "lobby@box:2525"]).await?;
        let text = cli::text(&output);
        ensure!(!output.status.success() && text.contains("label `service:mail:2525` of host box"), "{text}");
    }
    Ok(())
}
