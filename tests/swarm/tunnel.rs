//! The Compose file of the recipe "Cloudflare Tunnel". curl in the network of an idle container plays cloudflared.

use anyhow::{Context as _, Result, ensure};

use crate::fleet::Fleet;
use crate::support::page::blocks;
use crate::support::wait::until;
use crate::{deploy, guide, one_machine, shell};

const STAND_IN: &str = r#"services:
  cloudflared: {image: "roo:latest", container_name: sidecar, command: "demo --listen :80"}
"#;
const SITES: &str = "routes: {shop.example: {respond: hello, allow_clients: [192.0.2.7]}}";
const VISIT: &str = r#"
    roo=$(docker inspect -f '{{.NetworkSettings.Networks.misc_tunnel.IPAddress}}' roo)
    nsenter -t "$(docker inspect -f '{{.State.Pid}}' sidecar)" -n curl -sS --noproxy '*' -m 20 \
        -H Host:shop.example -H X-Forwarded-For:192.0.2.7 -H X-Forwarded-Proto:https "http://$roo/"
"#;

pub async fn survives_a_restart(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node(1);
    let script = async |text: &str| shell::output(guide::shell(node, text)).await;
    one_machine::prepare(node).await?;

    let page = std::fs::read_to_string(deploy::repository("docs/recipes.md"))?;
    let file =
        blocks(&page)?.into_iter().find(|block| block.body.contains("cloudflared:")).context("no Compose file")?;
    for (name, content) in [("tunnel.yaml", file.body.as_str()), ("stand-in.yaml", STAND_IN), ("sites.yml", SITES)] {
        std::fs::write(node.path(name), content)?;
    }
    let files = "-f misc/compose.yaml -f tunnel.yaml -f stand-in.yaml";
    script(&format!("DOCKER_CONFIG=$PWD/client ROO_ACME_DIRECTORY=off docker compose {files} up -d")).await?;

    let apply = page.split('`').find(|code| code.starts_with("docker exec -i")).context("no command for Compose")?;
    for command in [apply, "docker restart roo"] {
        until(command, async || script(command).await).await?;
        until("the visitor's address passes the tunnel", async || {
            let body = script(VISIT).await?;
            ensure!(body == "hello", "{body}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
