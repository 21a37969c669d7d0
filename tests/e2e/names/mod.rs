//! Name resolution, on a node with its own `/etc/hosts`, `resolv.conf` and name servers.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response};
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::{TcpListener, UdpSocket};
use tokio::process::Command;
use tokio::sync::watch;

use crate::docker::daemon::{Daemon, State, isolated, service};
use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const DOCKER: &str = "127.0.0.11";
/// In the node's network.
const NEAR: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 5);
const TASK: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 6);
/// Reachable, but in no network of the node.
const FAR: Ipv4Addr = Ipv4Addr::new(10, 0, 9, 9);

struct Machine(Context);

impl Machine {
    /// Port 80 of each address responds with that address.
    async fn new(resolv_conf: &str) -> Result<Machine> {
        let setup = "ip address add 10.0.1.1/24 dev lo && ip route add local 10.0.9.0/24 dev lo";
        ensure!(Command::new("sh").args(["-c", setup]).status().await?.success());
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let own = Bytes::from(stream.local_addr().expect("an address").ip().to_string());
                let service = service_fn(move |_| std::future::ready(Response::builder().body(Full::new(own.clone()))));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        let machine = Machine(Context::new());
        machine.write("hosts", "127.0.0.1 localhost")?;
        machine.write("nsswitch.conf", "hosts: files dns")?;
        machine.write("resolv.conf", resolv_conf)?;
        Ok(machine)
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(std::fs::write(self.0.path(file), format!("{text}\n"))?)
    }

    fn plan(&self, name: &str) -> Start {
        let script =
            r#"for file in hosts resolv.conf nsswitch.conf; do mount --bind "$0/$file" "/etc/$file"; done; exec "$@""#;
        let under = ["unshare", "--mount", "sh", "-ec", script, &self.0.dir().to_string_lossy()].map(str::to_owned);
        Start::new(&self.0, name).under(under)
    }

    async fn node(&self, args: &[&str]) -> Result<Node> {
        let node = self.plan(&format!("node-{}", args.len())).args(args.iter().copied()).spawn().await?;
        node.ready().await?;
        Ok(node)
    }
}

/// A name server on port 53.
struct Server {
    records: Dns,
    delay: watch::Sender<Duration>,
    queries: watch::Receiver<usize>,
}

impl Server {
    async fn start(ip: &str, names: &[(&str, Ipv4Addr)]) -> Result<Server> {
        let (records, socket) = (Dns::start(Vec::new()).await?, Arc::new(UdpSocket::bind((ip, 53)).await?));
        names.iter().for_each(|(name, address)| records.set_for(name, vec![*address]));
        let ((delay, delays), (counter, queries)) = (watch::channel(Duration::ZERO), watch::channel(0));
        let (backend, mut message) = (records.address, [0; 1500]);
        tokio::spawn(async move {
            while let Ok((length, client)) = socket.recv_from(&mut message).await {
                let (socket, delay) = (socket.clone(), *delays.borrow());
                counter.send_modify(|count| *count += 1);
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    let relay = UdpSocket::bind("127.0.0.1:0").await?;
                    relay.send_to(&message[..length], backend).await?;
                    let length = relay.recv(&mut message).await?;
                    socket.send_to(&message[..length], client).await
                });
            }
        });
        Ok(Server { records, delay, queries })
    }
}

/// The upstream's address, or Roo's error code.
async fn reached(node: &Node, host: &str) -> Result<String> {
    let response = send(node.http, request(Method::GET, host, "/", "")).await?;
    Ok(if response.status == 200 { response.text() } else { response.header("roo-error").to_owned() })
}

/// Adds a route to `name`, and returns its host.
async fn route(node: &Node, name: &str) -> Result<String> {
    let host = format!("{name}.test");
    node.route(&format!("{host}:http"), &format!("http://{name}")).await?;
    Ok(host)
}

async fn reaches(node: &Node, host: &str, expected: impl ToString) -> Result<()> {
    until(host, async || {
        let found = reached(node, host).await?;
        ensure!(found == expected.to_string(), "{found}");
        Ok(())
    })
    .await
}

async fn logs(node: &Node, text: &str) -> Result<()> {
    until(text, async || {
        ensure!(node.process.output().contains(text), "{}", node.process.output());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn in_a_container_only_tasks_in_its_networks_count() -> Result<()> {
    isolated(async {
        let machine = Machine::new(&format!("nameserver {DOCKER}\nsearch corp.test")).await?;
        let tasks = [("tasks.app", FAR), ("tasks.blog", Ipv4Addr::LOCALHOST), ("tasks.web", TASK), ("tasks.db", TASK)];
        let names = [("app", NEAR), ("blog", NEAR), ("web", NEAR), ("wiki.corp.test", FAR)];
        let _docker = Server::start(DOCKER, &[tasks, names].concat()).await?;
        machine.write("hosts", &format!("{FAR} db"))?;
        // As the Compose file and the stack file start it.
        for args in [&[][..], &["--resolver", DOCKER]] {
            let node = machine.node(args).await?;
            let short = [("app", NEAR), ("blog", NEAR), ("web", TASK), ("wiki", FAR), ("db", FAR)];
            for (name, address) in short.into_iter().chain([("tasks.web", TASK), ("tasks.app", FAR)]) {
                reaches(&node, &route(&node, name).await?, address).await?;
            }
        }
        // Docker reports no addresses for the tasks of these services, so Roo asks the DNS.
        let services = ["app", "web"].map(|name| {
            let mut service = service(name, name, 1);
            service["Spec"]["Labels"] = json!({"roo.host": format!("http://{name}.test"), "roo.port": "80"});
            service
        });
        let tasks = ["app", "web"].map(
            |name| json!({"ID": name, "ServiceID": name, "DesiredState": "running", "Status": {"State": "running"}}),
        );
        let state = State { services: services.to_vec(), tasks: tasks.to_vec(), ..State::default() };
        let daemon = Daemon::start(&machine.0, "manager", state)?;
        let node = machine.node(&daemon.args()).await?;
        reaches(&node, "web.test", TASK).await?;
        reaches(&node, "app.test", "no-upstream").await?;

        let peer = machine.plan("peer").secret()?.args(["--service", "app"]).spawn().await?;
        logs(&peer, "no address is in this node's networks").await
    })
    .await
}

#[tokio::test]
async fn ipv6_loopback_in_the_hosts_file_is_not_taken_for_ipv4() -> Result<()> {
    isolated(async {
        let machine = Machine::new("nameserver 127.0.0.2").await?;
        machine.write("hosts", "::1 six\n127.0.0.1 four")?;
        let node = machine.node(&[]).await?;
        let (six, four) = (route(&node, "six").await?, route(&node, "four").await?);
        reaches(&node, &four, Ipv4Addr::LOCALHOST).await?;
        // Only IPv4 has a listener.
        let found = reached(&node, &six).await?;
        ensure!(found != "127.0.0.1" && cli::ok(&node, &["upstream", "ls"]).await?.contains("[::1]:80"), "{found}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn edits_of_hosts_and_resolv_conf_count() -> Result<()> {
    isolated(async {
        let machine = Machine::new("nameserver 127.0.0.2").await?;
        let old = Server::start("127.0.0.2", &[("app", NEAR), ("tasks.app", TASK)]).await?;
        let _new = Server::start("127.0.0.3", &[("app.corp.test", FAR)]).await?;
        let nodes = [machine.node(&[]).await?, machine.node(&["--resolver", &old.records.address.to_string()]).await?];
        let app = route(&nodes[0], "app").await?;
        reaches(&nodes[0], &app, NEAR).await?;
        machine.write("resolv.conf", "nameserver 127.0.0.3\nsearch corp.test")?;
        for address in [NEAR, FAR] {
            machine.write("hosts", &format!("{address} nas.lan"))?;
            for node in &nodes {
                reaches(node, &route(node, "nas.lan").await?, address).await?;
            }
        }
        reaches(&nodes[0], &app, FAR).await
    })
    .await
}

#[tokio::test]
async fn the_first_name_server_decides_for_upstreams_peers_and_dns_checks() -> Result<()> {
    isolated(async {
        // Nothing listens at the first address.
        let machine = Machine::new("nameserver 127.0.0.9\nnameserver 127.0.0.2\nnameserver 127.0.0.3").await?;
        let internal = Server::start("127.0.0.2", &[("wiki.example.com", NEAR)]).await?;
        internal.records.set_for("roo.example.com", vec![NEAR, TASK]);
        internal.delay.send_replace(Duration::from_millis(50));
        let faster = Server::start("127.0.0.3", &[("wiki.example.com", FAR)]).await?;
        let mut nodes = Vec::new();
        for ip in [NEAR, TASK] {
            let start = machine.plan(&ip.to_string()).raft((ip, 6300).into()).secret()?;
            nodes.push(start.args(["--dns", "roo.example.com", "--start-delay", "300ms"]).spawn().await?);
        }
        formed(&nodes).await?;
        nodes[0].route("wiki.example.com:http", "http://wiki.example.com").await?;
        reaches(&nodes[0], "wiki.example.com", NEAR).await?;
        // `roo doctor` looks up each route's host.
        internal.records.set_for("wiki.example.com", vec![Ipv4Addr::new(10, 0, 9, 7)]);
        let report = cli::text(&cli::roo(Some(&nodes[0]), &["doctor"]).await?);
        ensure!(report.contains("10.0.9.7") && *faster.queries.borrow() == 0, "{report}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_last_answer_stays_while_the_name_server_is_silent() -> Result<()> {
    isolated(async {
        let machine = Machine::new("nameserver 127.0.0.2\noptions timeout:1 attempts:1").await?;
        // In this order, the C library reports "no such name" after a timeout.
        machine.write("nsswitch.conf", "hosts: dns files")?;
        let (server, node) = (Server::start("127.0.0.2", &[("nas", NEAR)]).await?, machine.node(&[]).await?);
        let host = route(&node, "nas").await?;
        reaches(&node, &host, NEAR).await?;
        server.delay.send_replace(Duration::from_hours(1));
        // Three lookups of both address families, and the start of the fourth.
        let enough = *server.queries.borrow() + 7;
        until("more lookups have failed", async || {
            let queries = *server.queries.borrow();
            assert_eq!(reached(&node, &host).await?, NEAR.to_string());
            ensure!(queries >= enough);
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn an_idle_container_is_followed_without_a_request() -> Result<()> {
    isolated(async {
        let machine = Machine::new(&format!("nameserver {DOCKER}")).await?;
        let (docker, node) = (Server::start(DOCKER, &[("app", NEAR)]).await?, machine.node(&[]).await?);
        let host = route(&node, "app").await?;
        reaches(&node, &host, NEAR).await?;
        // The lookup after a request has three queries. An idle one has one, since it omits `tasks.app.`.
        for queries in [4, 2] {
            let enough = *docker.queries.borrow() + queries;
            until("more lookups", async || {
                ensure!(*docker.queries.borrow() >= enough);
                Ok(())
            })
            .await?;
            docker.records.set_for("app", vec![TASK]);
        }
        assert_eq!(reached(&node, &host).await?, TASK.to_string());
        Ok(())
    })
    .await
}
