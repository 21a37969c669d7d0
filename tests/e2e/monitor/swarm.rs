//! `roo doctor` on a node that is a task of a Swarm service, by a mock Docker daemon.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Value, json};

use super::{FEW_CONNECTIONS, advice, diagnosed, id, shows, start, status};
use crate::docker::daemon::{Daemon, State, container, isolated, service};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::docker::Answer;
use crate::support::{Result, ensure};

/// Publishes HTTPS and these ports.
fn publish(state: &mut State, ports: &[(u16, &str)]) {
    let ports = [ports, &[(443, "host")]].concat();
    let port = |(port, mode): &(u16, &str)| json!({ "Protocol": "tcp", "TargetPort": port, "PublishedPort": port, "PublishMode": mode });
    state.services[0]["Spec"]["EndpointSpec"] = json!({ "Ports": ports.iter().map(port).collect::<Value>() });

    let in_host_mode = ports.iter().filter(|(_, mode)| *mode == "host");
    state.containers[0]["PortBindings"] = in_host_mode.map(|(port, _)| (format!("{port}/tcp"), json!([]))).collect();
    let is_in_mesh = ports.iter().any(|(_, mode)| *mode == "ingress");
    let networks = if is_in_mesh { json!({ "ingress": { "NetworkID": "ingress" } }) } else { json!({}) };
    state.containers[0]["NetworkSettings"] = json!({ "Networks": networks });
}

#[tokio::test]
async fn published_ports_label_problems_and_a_broken_daemon_are_found() -> Result<()> {
    isolated(async {
        let (context, container) = (Context::new(), "c0".repeat(32));
        let labels = json!({ "com.docker.swarm.service.id": "roo", "com.docker.swarm.service.name": "roo" });
        let mut state = State {
            services: vec![json!({ "ID": "roo", "Spec": { "Name": "roo" } })],
            containers: vec![json!({ "Id": container, "Names": ["/roo"], "Labels": labels, "State": "running" })],
            ..State::default()
        };
        let ingress = json!({ "Ingress": true, "IPAM": { "Config": [{ "Subnet": "10.0.0.0/24" }] } });
        state.answers.insert("/networks/ingress".to_owned(), Answer::json(&ingress));
        publish(&mut state, &[(80, "host")]);
        let daemon = Daemon::start(&context, "manager", state)?;
        // A process finds its container's ID in the source of this mount.
        let hosts = context.path(&container).join("hosts");
        std::fs::create_dir(context.path(&container))?;
        std::fs::write(&hosts, "")?;
        let script = format!(r#"mount --bind '{}' /etc/hosts && exec "$0" "$@""#, hosts.display());
        let node = Start::new(&context, "node").under(["unshare", "--mount", "sh", "-c", &script].map(str::to_owned));
        let node = node.raft(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 6300))).args(["--advertise", "127.0.0.1:6300"]);
        let mut node =
            node.http(80).https(443).api(6299).secret()?.args(FEW_CONNECTIONS).args(daemon.args()).spawn().await?;
        node.api.address.set_ip(Ipv4Addr::LOCALHOST.into());
        node.ready().await?;
        let skip = ["--skip", "dns"];

        assert_eq!(status(&diagnosed(&node, &skip, &[]).await?, "ingress"), "ok");
        daemon.change(|state| publish(state, &[(80, "ingress"), (6299, "ingress")]));
        let found = diagnosed(&node, &skip, &["warning ingress", &format!("warning api {}", id(&node).await?)]).await?;
        ensure!(advice(&found, "ingress").contains("mode: host"), "{found}");
        daemon.change(|state| publish(state, &[(80, "host"), (6299, "host")]));
        let found = diagnosed(&node, &skip, &[&format!("warning api {}", id(&node).await?)]).await?;
        assert_eq!(found["findings"][0]["id"], format!("api-published:{}", id(&node).await?));

        daemon.change(|state| {
            publish(state, &[(80, "host")]);
            state.services.extend([service("typo", "typo.test", 1), service("idle", "idle.test", 0)]);
            state.services[1]["Spec"]["Labels"]["roo.port"] = json!("eighty");
        });
        let skip = ["--skip", "dns,instances"];
        let found = diagnosed(&node, &skip, &["error label typo", "warning service idle"]).await?;
        ensure!(advice(&found, "label").contains("eighty"), "{found}");

        daemon.change(|state| state.is_broken = true);
        let found =
            diagnosed(&node, &["--skip", "dns,instances,label,service"], &["warning docker", "error docker"]).await?;
        assert_eq!(status(&found, "ingress"), "skipped");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn advice_about_a_container_has_no_swarm_command() -> Result<()> {
    isolated(async {
        let (context, mut unhealthy) = (Context::new(), container("shop", "shop.test", 1));
        unhealthy["Status"] = json!("Up 9 seconds (unhealthy)");
        let state = State { containers: vec![unhealthy], is_worker: true, ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let node = start(Start::new(&context, "node").args(daemon.args())).await?;
        for path in ["/roo/v1/attention", "/roo/v1/routes?traffic=1"] {
            let found = shows(&node.api, path, |found| found.to_string().contains("docker logs shop")).await?;
            ensure!(!found.to_string().contains("docker service"), "{found}");
        }
        let refused = node.api.call(http::Method::POST, "/roo/v1/rollback/shop.test:http", "").await?;
        ensure!(refused.text().contains("docker compose up"), "{refused:?}");
        Ok(())
    })
    .await
}
