//! Docker's relays and unpublished ports, by a mock daemon. `tests/swarm/ipv6.rs` has a real one.

use std::net::{Ipv4Addr, SocketAddr};

use http::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use super::notify::webhook;
use super::{FEW_CONNECTIONS, advice, diagnosed, doctor, findings, id, shows};
use crate::docker::daemon::{Daemon, State, isolated};
use crate::openings::{ANN, run};
use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::docker::Answer;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 18, 0, 1);
const SKIP: [&str; 2] = ["--skip", "dns,docker,instances"];

async fn shell(script: &str) -> Result<()> {
    let output = Command::new("sh").args(["-ec", script]).output().await?;
    ensure!(output.status.success(), "{script}: {}", cli::text(&output));
    Ok(())
}

/// Roo's own container, with each port published on one address of the host.
fn own_container(ports: &[(u16, &str)]) -> Value {
    let bindings: Value = ports.iter().map(|(port, ip)| (format!("{port}/tcp"), json!([{ "HostIp": ip }]))).collect();
    json!({
        "Id": "c0".repeat(32), "Names": ["/roo"], "Labels": {}, "State": "running",
        "PortBindings": bindings, "NetworkSettings": { "Ports": bindings },
    })
}

/// Starts a node that takes itself for [`own_container`]. The default route ends in the test's own namespace.
async fn start(context: &Context, daemon: &Daemon, flags: &[&str]) -> Result<Node> {
    let directory = context.path(&"c0".repeat(32));
    shell(&format!(
        "mkdir '{0}'; touch '{0}/hosts'; mount --bind '{0}/hosts' /etc/hosts
        ip link add eth0 type veth peer name peer; ip link set eth0 up; ip link set peer up
        ip addr add 172.18.0.2/16 dev eth0; ip route add default via {GATEWAY}; ip addr add {GATEWAY}/32 dev lo",
        directory.display()
    ))
    .await?;

    let start = Start::new(context, "node").raft(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 6300)));
    let start = start.args(["--advertise", "127.0.0.1:6300"]).http(80).https(443).api(6299).secret()?;
    let mut node = start.args(FEW_CONNECTIONS).args(daemon.args()).args(flags.iter().copied()).spawn().await?;
    node.api.address.set_ip(Ipv4Addr::LOCALHOST.into());
    node.ready().await?;
    Ok(node)
}

fn standalone(context: &Context, ports: &[(u16, &str)]) -> Result<Daemon> {
    Daemon::start(
        context,
        "docker",
        State { containers: vec![own_container(ports)], is_worker: true, ..State::default() },
    )
}

#[tokio::test]
async fn a_list_that_covers_the_gateway_is_an_error_and_a_visitor_a_warning() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "::"), (443, "0.0.0.0"), (5432, "::"), (6299, "::1")])?;
        let node = start(&context, &daemon, &[]).await?;
        diagnosed(&node, &SKIP, &[]).await?;
        let error = format!("error ingress {}/routes", id(&node).await?);

        let site = "http://app.test --respond hello";
        for (route, lists, is_error) in [
            (site, "--allow-client 172.16.0.0/12", true),
            (site, "--match-clients 172.16.0.0/12", true),
            ("*:5432:tcp 127.0.0.1:9", "--allow-client 172.18.0.0/16", true),
            (site, "--allow-client 192.168.1.0/24", false),
            (site, "--allow-client 0.0.0.0/0", false),
            (site, "--allow-client 172.16.0.0/12 --allow-client 172.18.0.1", false),
            (site, "--allow-client 172.16.0.0/12 --deny-client 172.18.0.1", false),
            ("https://app.test --respond hello", "--allow-client 172.16.0.0/12", false),
        ] {
            let printed = run(&node, &format!("route add {route} {lists}")).await?;
            assert_eq!(printed.contains("strangers pass"), is_error, "{route} {lists}: {printed}");
            let attention = node.api.get("/roo/v1/attention").await?.json()?;
            assert_eq!(findings(&attention).contains(&error), is_error, "{route} {lists}: {attention}");
            run(&node, &format!("route rm {}", route.split(' ').next().unwrap_or_default())).await?;
        }

        run(&node, &format!("route add {site}")).await?;
        let printed =
            run(&node, &format!("policy add login --hosts * --except 172.16.0.0/12 --basic-auth {ANN}")).await?;
        ensure!(printed.contains("strangers pass `except` of the policy login"), "{printed}");
        // A request without a route is no visitor.
        send((GATEWAY, 80).into(), request(Method::GET, "unknown.test", "/", "")).await?;
        diagnosed(&node, &SKIP, &[&error]).await?;

        assert_eq!(send((GATEWAY, 80).into(), request(Method::GET, "app.test", "/", "")).await?.status, 200);
        run(&node, "policy rm login --yes").await?;
        diagnosed(&node, &SKIP, &[&format!("warning ingress {}/visitors", id(&node).await?)]).await?;
        shows(&node.api, "/roo/v1/attention", |found| findings(found).is_empty()).await?;

        shell("ip addr add fd00::2/64 dev eth0 nodad; ip -6 route add default via fd00::1").await?;
        diagnosed(&node, &SKIP, &[]).await.map(drop)
    })
    .await
}

#[tokio::test]
async fn one_acceptance_covers_all_lists_of_a_node_and_its_visitors_and_ends_the_alarm() -> Result<()> {
    isolated(async {
        let (context, (server, inbox)) = (Context::new(), webhook().await?);
        let daemon = standalone(&context, &[(80, "::")])?;
        let node = start(&context, &daemon, &["--notify", &server.url(), "--notify-after", "1s"]).await?;
        let node_id = id(&node).await?;
        let (accept, subject) = (format!("doctor accept ingress-ipv6:{node_id}"), format!("{node_id}/routes"));
        let add_list = "route add http://lan.test --respond hello --allow-client 172.16.0.0/12";

        // The Swarm tutorial accepts the warning, before any route has a list.
        run(&node, "route add http://app.test --respond hello").await?;
        let warning = format!("warning ingress {node_id}/visitors");
        until("the visitor is noticed", async || {
            send((GATEWAY, 80).into(), request(Method::GET, "app.test", "/", "")).await?;
            ensure!(findings(&doctor(&node, &SKIP).await?.1) == [warning.as_str()]);
            Ok(())
        })
        .await?;
        run(&node, &accept).await?;
        let printed = run(&node, add_list).await?;
        ensure!(!printed.contains("strangers pass"), "{printed}");
        assert_eq!(diagnosed(&node, &SKIP, &[]).await?["accepted"], 2);

        run(&node, &accept.replace("accept", "unaccept")).await?;
        let found = diagnosed(&node, &SKIP, &[&format!("error ingress {subject}"), &warning]).await?;
        let parts = ["if the machine has IPv6", "`ip -6 address show scope global`", &accept];
        ensure!(parts.iter().all(|part| advice(&found, "ingress").contains(part)), "{found}");
        inbox.ends_with(&subject, "firing").await?;

        run(&node, &accept).await?;
        inbox.ends_with(&subject, "resolved").await?;
        let name = node.api.get("/roo/v1/accepted").await?.json()?["accepted"][0]["by"].take();
        let said = format!("Resolved: {} has accepted this finding", name.as_str().unwrap_or("?"));
        ensure!(inbox.messages().iter().any(|(_, body)| body.contains(&said)), "{:?}", inbox.messages());
        let status = run(&node, "status").await?;
        ensure!(!status.contains("strangers"), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn rootless_docker_and_docker_desktop_hide_ipv4_clients_too() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "0.0.0.0")])?;
        let node = start(&context, &daemon, &[]).await?;
        let node_id = id(&node).await?;

        let rootless = json!({ "OperatingSystem": "Debian", "SecurityOptions": ["name=seccomp", "name=rootless"] });
        let desktop = json!({ "OperatingSystem": "Docker Desktop" });
        for (info, list, relay, fix) in [
            (&rootless, "172.16.0.0/12", "rootless", "change Docker's port forwarding"),
            (&desktop, "172.16.0.0/12", "desktop", "Docker Engine for Linux"),
            (&desktop, "192.168.0.0/16", "desktop", "192.168.65.1"),
        ] {
            daemon.answer("/info", Answer::json(info));
            run(&node, &format!("route add http://app.test --respond hello --allow-client {list}")).await?;
            let found = diagnosed(&node, &SKIP, &[&format!("error ingress {node_id}/{relay}/routes")]).await?;
            ensure!(advice(&found, "ingress").contains(fix), "{found}");
            assert_eq!(found["findings"][0]["id"], format!("ingress-{relay}:{node_id}"));
            run(&node, "route rm http://app.test").await?;
        }

        run(&node, "route add http://app.test --respond hello --allow-client 172.16.0.0/12").await?;
        for answer in [Answer::error(403, "denied"), Answer::json(&json!({ "SecurityOptions": ["name=seccomp"] }))] {
            daemon.answer("/info", answer);
            diagnosed(&node, &SKIP, &[]).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_mesh_errors_of_a_worker_reach_the_log_the_status_and_notifications() -> Result<()> {
    isolated(async {
        let mut task = own_container(&[(443, "0.0.0.0")]);
        task["Labels"] = json!({ "com.docker.swarm.service.id": "roo", "com.docker.swarm.service.name": "roo" });
        task["NetworkSettings"]["Networks"] = json!({ "ingress": { "NetworkID": "ingress" } });
        let network = json!({
            "Ingress": true, "IPAM": { "Config": [{ "Subnet": "10.0.0.0/24" }] },
            "Services": { "roo": { "Ports": ["Target: 80, Publish: 80", "Target: 6299, Publish: 7000"] } },
        });
        let answers = [("/networks/ingress".to_owned(), Answer::json(&network))].into();

        let context = Context::new();
        let state = State { containers: vec![task], answers, is_worker: true, ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let (server, inbox) = webhook().await?;
        let flags = ["--trusted-proxies", "10.0.0.0/8", "--notify", &server.url(), "--notify-after", "1s"];
        let node = start(&context, &daemon, &flags).await?;

        for (check, text) in [("api", "strangers can read all keys"), ("ingress", "strangers pass --trusted-proxies")] {
            until(text, async || {
                let is_error = |line: &str| line.to_lowercase().contains("error") && line.contains(text);
                ensure!(node.process.output().lines().any(is_error), "it is not logged");
                ensure!(run(&node, "status").await?.lines().any(is_error), "it is not in the status");
                ensure!(inbox.statuses(check) == ["firing"], "nobody is notified");
                Ok(())
            })
            .await?;
        }

        // A home network often has the range of the ingress network.
        let printed = run(&node, "route add http://app.test --respond hello --allow-client 10.0.0.0/24").await?;
        ensure!(printed.contains("the ingress routing mesh gives every client"), "{printed}");

        run(&node, "api lock").await?;
        until("the lock resolves the error", async || {
            ensure!(inbox.statuses("api") == ["firing", "resolved"]);
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn compose_must_publish_the_ports_of_routes() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "0.0.0.0"), (8001, "127.0.0.1")])?;
        let node = start(&context, &daemon, &[]).await?;
        run(&node, "route add http://app.test:8001 --respond hello").await?;
        diagnosed(&node, &SKIP, &[]).await?;

        run(&node, "route add http://app.test:8000 --respond hello").await?;
        run(&node, "route add *:8001:udp 127.0.0.1:9").await?;
        let found = diagnosed(&node, &SKIP, &["warning port 0.0.0.0:8000", "warning port 0.0.0.0:8001"]).await?;
        ensure!(advice(&found, "port").contains("0.0.0.0:8000:8000/tcp"), "{found}");
        ensure!(advice(&found, "port").contains("write 127.0.0.1"), "{found}");

        run(&node, "doctor accept port:8000/tcp").await?;
        diagnosed(&node, &SKIP, &["warning port 0.0.0.0:8001"]).await?;
        let status = run(&node, "status").await?;
        ensure!(status.contains("port 8001/udp") && !status.contains("port 8000/tcp"), "{status}");

        run(&node, "route add *:8000:udp 127.0.0.1:9").await?;
        diagnosed(&node, &SKIP, &["warning port 0.0.0.0:8000", "warning port 0.0.0.0:8001"]).await?;
        Ok(())
    })
    .await
}
