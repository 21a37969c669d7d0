//! Docker's relays and unpublished ports, by a mock daemon. `tests/swarm/ipv6.rs` has a real one.

use std::net::{Ipv4Addr, SocketAddr};

use http::Method;
use serde_json::{Value, json};
use tokio::process::Command;

use super::{FEW_CONNECTIONS, advice, diagnosed, doctor, findings, id, shows};
use crate::docker::daemon::{Daemon, State, isolated};
use crate::openings::run;
use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::docker::Answer;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 18, 0, 1);
const NEIGHBOUR: Ipv4Addr = Ipv4Addr::new(172, 18, 0, 2);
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

/// Starts a node that takes itself for [`own_container`].
async fn start(context: &Context, daemon: &Daemon, flags: &[&str]) -> Result<Node> {
    enter_container(context).await?;
    restart(context, daemon, flags).await
}

/// The default route ends in the test's own namespace.
async fn enter_container(context: &Context) -> Result<()> {
    let directory = context.path(&"c0".repeat(32));
    shell(&format!(
        "mkdir '{0}'; touch '{0}/hosts'; mount --bind '{0}/hosts' /etc/hosts
        ip link add eth0 type veth peer name peer; ip link set eth0 up; ip link set peer up
        ip addr add 172.18.0.2/16 dev eth0; ip route add default via {GATEWAY}; ip addr add {GATEWAY}/32 dev lo",
        directory.display()
    ))
    .await
}

/// Starts a node in a container that is set up already.
async fn restart(context: &Context, daemon: &Daemon, flags: &[&str]) -> Result<Node> {
    start_with(context, &[&daemon.args(), flags].concat()).await
}

async fn start_with(context: &Context, flags: &[&str]) -> Result<Node> {
    let start = Start::new(context, "node").raft(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 6300)));
    let start = start.args(["--advertise", "127.0.0.1:6300"]).http(80).https(443).api(6299).secret()?;
    let mut node = start.args(FEW_CONNECTIONS).args(flags.iter().copied()).spawn().await?;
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

/// The status of a request for `app.test`. A connection to a local address comes from that address.
async fn status_from(client: Ipv4Addr) -> Result<u16> {
    Ok(send((client, 80).into(), request(Method::GET, "app.test", "/", "")).await?.status.as_u16())
}

async fn gets(client: Ipv4Addr, expected: u16) -> Result<()> {
    until(&format!("{client} gets {expected}"), async || {
        let status = status_from(client).await?;
        ensure!(status == expected, "{status}");
        Ok(())
    })
    .await
}

const ADD_SITE: &str =
    "route add http://app.test --respond hello --allow-client 172.16.0.0/12 --allow-client 192.168.0.0/16";

#[tokio::test]
async fn a_private_range_does_not_admit_the_gateway_and_a_visitor_is_a_warning() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "::"), (443, "0.0.0.0"), (6299, "::1")])?;
        let node = start(&context, &daemon, &[]).await?;
        let node_id = id(&node).await?;
        run(&node, ADD_SITE).await?;
        gets(NEIGHBOUR, 200).await?;

        // A request without a route is no visitor.
        send((GATEWAY, 80).into(), request(Method::GET, "unknown.test", "/", "")).await?;
        diagnosed(&node, &SKIP, &[]).await?;

        assert_eq!(status_from(GATEWAY).await?, 403);
        let opt_out = "add the single address 172.18.0.1";
        let explained = run(&node, "route explain http://app.test --client 172.18.0.1").await?;
        ensure!(explained.contains(opt_out), "{explained}");
        until("the log names the opt-out", async || {
            ensure!(node.process.output().contains(opt_out));
            Ok(())
        })
        .await?;

        let found = diagnosed(&node, &SKIP, &[&format!("warning ingress {node_id}/visitors")]).await?;
        let accept = format!("doctor accept ingress-ipv6:{node_id}");
        let parts = ["if the machine has IPv6", "are hidden", "`ip -6 address show scope global`", &accept];
        ensure!(parts.iter().all(|part| advice(&found, "ingress").contains(part)), "{found}");
        shows(&node.api, "/roo/v1/attention", |found| findings(found).is_empty()).await?;

        // Accepting the warning admits nobody, and covers no error.
        run(&node, &accept).await?;
        assert_eq!(node.api.get("/roo/v1/accepted").await?.json()?["accepted"][0]["severity"], "warning");
        assert_eq!(status_from(GATEWAY).await?, 403);
        run(&node, &accept.replace("accept", "unaccept")).await?;

        shell("ip addr add fd00::2/64 dev eth0 nodad; ip -6 route add default via fd00::1").await?;
        diagnosed(&node, &SKIP, &[]).await?;
        gets(GATEWAY, 200).await
    })
    .await
}

#[tokio::test]
async fn an_unlocked_api_refuses_the_gateway_unless_its_port_is_published_on_loopback() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "::"), (6299, "::")])?;
        let node = start(&context, &daemon, &[]).await?;
        let read = async |client: Ipv4Addr| {
            send((client, 6299).into(), request(Method::GET, "roo", "/roo/v1/routes", "")).await
        };

        diagnosed(&node, &SKIP, &[]).await?;
        assert_eq!(read(NEIGHBOUR).await?.status, 200);
        let refused = read(GATEWAY).await?;
        ensure!(refused.status == 401 && refused.text().contains("Docker's relay"), "{refused:?}");

        daemon.state().containers[0] = own_container(&[(80, "::"), (6299, "127.0.0.1")]);
        diagnosed(&node, &SKIP, &[]).await?;
        assert_eq!(read(GATEWAY).await?.status, 200);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_country_of_private_addresses_does_not_admit_the_gateway() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let path = context.path("countries.mmdb");
        std::fs::write(&path, crate::bans::countries::database(&context, &["192.0.2.0/24=DE"]).await?)?;
        let daemon = standalone(&context, &[(80, "::")])?;
        let node = start(&context, &daemon, &["--geoip", &path.to_string_lossy()]).await?;

        run(&node, "route add http://app.test --respond hello --allow-country DE --allow-country XX").await?;
        gets(NEIGHBOUR, 200).await?;
        assert_eq!(status_from(GATEWAY).await?, 403);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn rootless_docker_docker_desktop_and_orbstack_hide_ipv4_clients_too() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "0.0.0.0")])?;
        let node = start(&context, &daemon, &[]).await?;
        let node_id = id(&node).await?;
        let desktop_host = Ipv4Addr::new(192, 168, 65, 1);
        shell(&format!("ip addr add {desktop_host}/32 dev lo")).await?;
        run(&node, ADD_SITE).await?;

        let rootless = json!({ "OperatingSystem": "Debian", "SecurityOptions": ["name=seccomp", "name=rootless"] });
        let desktop = json!({ "OperatingSystem": "Docker Desktop" });
        let orbstack = json!({ "OperatingSystem": "OrbStack" });
        for (info, client, relay, fix) in [
            (&rootless, GATEWAY, "rootless", "change Docker's port forwarding"),
            (&desktop, GATEWAY, "desktop", "Docker Engine for Linux"),
            (&desktop, desktop_host, "desktop", "Docker Engine for Linux"),
            (&orbstack, GATEWAY, "orbstack", "Docker Engine for Linux"),
        ] {
            daemon.answer("/info", Answer::json(info));
            // Doctor makes the node ask Docker again.
            doctor(&node, &SKIP).await?;
            gets(client, 403).await?;
            gets(NEIGHBOUR, 200).await?;

            let found = diagnosed(&node, &SKIP, &[&format!("warning ingress {node_id}/{relay}/visitors")]).await?;
            ensure!(advice(&found, "ingress").contains(fix), "{found}");
            assert_eq!(found["findings"][0]["id"], format!("ingress-{relay}:{node_id}"));
        }

        // A daemon that fails has not said that the relay is gone.
        daemon.answer("/info", Answer::error(500, "busy"));
        doctor(&node, &SKIP).await?;
        assert_eq!(status_from(GATEWAY).await?, 403);

        for answer in [Answer::error(403, "denied"), Answer::json(&json!({ "SecurityOptions": ["name=seccomp"] }))] {
            daemon.answer("/info", answer);
            diagnosed(&node, &SKIP, &[]).await?;
            gets(GATEWAY, 200).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_restarted_node_admits_neither_the_mesh_nor_the_gateway_while_it_waits_for_docker() -> Result<()> {
    isolated(async {
        let mut task = own_container(&[(443, "0.0.0.0")]);
        task["Labels"] = json!({ "com.docker.swarm.service.id": "roo", "com.docker.swarm.service.name": "roo" });
        task["NetworkSettings"]["Networks"] = json!({ "ingress": { "NetworkID": "ingress" } });
        let network = json!({
            "Ingress": true, "IPAM": { "Config": [{ "Subnet": "10.0.0.0/24" }] },
            "Services": { "roo": { "Ports": ["Target: 80, Publish: 80"] } },
        });
        let answers = [("/networks/ingress".to_owned(), Answer::json(&network))].into();

        let context = Context::new();
        let state = State { containers: vec![task], answers, is_worker: true, ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let mut node = start(&context, &daemon, &[]).await?;
        let mesh = Ipv4Addr::new(10, 0, 0, 2);
        shell(&format!("ip addr add {mesh}/32 dev lo")).await?;
        run(&node, &format!("{ADD_SITE} --allow-client 10.0.0.0/24")).await?;
        gets(GATEWAY, 200).await?;
        assert_eq!(status_from(mesh).await?, 403);

        node.stop().await?;
        daemon.stop().await?;
        let _node = restart(&context, &daemon, &[]).await?;
        gets(NEIGHBOUR, 200).await?;
        assert_eq!((status_from(mesh).await?, status_from(GATEWAY).await?), (403, 403));

        daemon.listen()?;
        gets(GATEWAY, 200).await?;
        assert_eq!(status_from(mesh).await?, 403);
        Ok(())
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

#[tokio::test]
async fn rootless_podman_connects_from_the_containers_own_address() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = standalone(&context, &[(80, "")])?;
        let node = start(&context, &daemon, &[]).await?;
        run(&node, ADD_SITE).await?;
        gets(NEIGHBOUR, 200).await?;

        // In these tests, the neighbour's address is the container's own.
        daemon
            .answer("/info", Answer::json(&json!({ "BuildahVersion": "1.39", "SecurityOptions": ["name=rootless"] })));
        doctor(&node, &SKIP).await?;
        gets(NEIGHBOUR, 403).await?;
        diagnosed(&node, &SKIP, &[&format!("warning ingress {}/podman/visitors", id(&node).await?)]).await?;

        daemon.answer("/info", Answer::json(&json!({ "BuildahVersion": "1.39" })));
        doctor(&node, &SKIP).await?;
        gets(NEIGHBOUR, 200).await
    })
    .await
}

/// Whether a query from `client` gets the address of the service `shop`.
async fn resolves(client: Ipv4Addr, port: u16) -> Result<bool> {
    let socket = tokio::net::UdpSocket::bind((client, 0)).await?;
    socket.send_to(b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x04shop\x07service\x03roo\0\0\x01\0\x01", (client, port)).await?;
    let mut response = [0; 512];
    tokio::time::timeout(std::time::Duration::from_secs(10), socket.recv(&mut response)).await??;
    Ok(response[7] > 0)
}

/// The API, DNS and dispatch on these ports serve the neighbour, and refuse the gateway.
async fn only_the_neighbour_reaches_services(api: u16, dns: u16, dispatch: u16) -> Result<()> {
    let status = async |client: Ipv4Addr, port: u16, path: &str| -> Result<u16> {
        Ok(send((client, port).into(), request(Method::GET, "roo", path, "")).await?.status.as_u16())
    };
    until("the neighbour is served", async || {
        ensure!(status(NEIGHBOUR, dispatch, "/shop/").await? == 200);
        ensure!(status(NEIGHBOUR, api, "/v1/discoveries").await? == 200 && resolves(NEIGHBOUR, dns).await?);
        Ok(())
    })
    .await?;

    assert_eq!(status(GATEWAY, dispatch, "/shop/").await?, 403);
    // Lobby's API answers 403 for a missing token.
    assert_eq!(status(GATEWAY, api, "/v1/discoveries").await?, 403);
    assert!(!resolves(GATEWAY, dns).await?);
    Ok(())
}

#[tokio::test]
async fn without_docker_the_gateway_is_a_relay_on_every_listener_of_a_node_and_an_agent() -> Result<()> {
    isolated(async {
        let context = Context::new();
        enter_container(&context).await?;
        let shop = Upstream::saying("shop").await?;
        let service = format!("shop={}", shop.address);
        let flags = ["--register", &service, "--dns-listen", "0.0.0.0:53", "--dispatch", "0.0.0.0:1234"];

        let mut node = start_with(&context, &flags).await?;
        run(&node, ADD_SITE).await?;
        gets(NEIGHBOUR, 200).await?;
        assert_eq!(status_from(GATEWAY).await?, 403);
        only_the_neighbour_reaches_services(6299, 53, 1234).await?;
        node.stop().await?;

        let mut agent = Command::new(roo_bin());
        let _agent = agent.args(["agent", "--listen", "0.0.0.0:1313"]).args(flags).kill_on_drop(true).spawn()?;
        only_the_neighbour_reaches_services(1313, 53, 1234).await?;

        // On the host's network, the gateway is the LAN's router.
        shell("ip link add docker0 type veth peer name other").await?;
        let _node = start_with(&context, &[]).await?;
        gets(GATEWAY, 200).await
    })
    .await
}
