//! The address of a node without peers, for callers on its own machine and on others.

use std::net::SocketAddr;

use http::Method;
use tokio::net::{TcpListener, TcpSocket};
use tokio::process::Command;

use super::{Agent, Client, scoped};
use crate::docker::daemon::isolated;
use crate::lobby::dns::{listener, wait_for_records};
use crate::support::api::Api;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const MACHINE: &str = "10.0.1.1";
/// Programs can bind this address, but it belongs to no interface, so the node takes it for another machine's.
const ELSEWHERE: &str = "10.0.2.1";
const NETWORK: &str =
    "PATH=$PATH:/usr/sbin:/sbin; ip link add eth0 up type veth peer name eth1 && ip link set eth1 up &&
    ip address add 10.0.1.1/24 dev eth0 && ip route add default via 10.0.1.254 &&
    ip route add local 10.0.2.0/24 dev lo src 10.0.1.1";

/// The same API through a relay, so that its callers come from `source`.
async fn from_address(source: &str, api: &Api) -> Result<Api> {
    let source = source.parse()?;
    let relay = TcpListener::bind((MACHINE, 0)).await?;
    let address = relay.local_addr()?;
    let target = api.address;
    tokio::spawn(async move {
        while let Ok((mut caller, _)) = relay.accept().await {
            tokio::spawn(async move {
                let socket = TcpSocket::new_v4()?;
                socket.bind(SocketAddr::new(source, 0))?;
                tokio::io::copy_bidirectional(&mut caller, &mut socket.connect(target).await?).await
            });
        }
    });
    Ok(Api { address, token: None })
}

/// Waits until each path names the host by this address, and by no other.
async fn wait_for_address(api: &Api, paths: &[&str], expected: &str) -> Result<()> {
    let other = if expected == MACHINE { "127.0.0.1" } else { MACHINE };
    for path in paths {
        until(&format!("{path} has {expected}"), async || {
            let text = api.get(path).await?.text();
            ensure!(text.contains(expected) && !text.contains(other), "{text}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn only_callers_on_the_same_machine_get_the_loopback_address() -> Result<()> {
    isolated(async {
        ensure!(Command::new("sh").args(["-c", NETWORK]).status().await?.success());
        let context = Context::new();
        let flags = ["--hostname", "web1", "--labels", "prometheus:node,service:smtp:25", "--dns-listen", "0.0.0.0:0"];
        let node = Start::new(&context, "node").args(flags).spawn().await?;
        node.ready().await?;
        let remote = from_address(ELSEWHERE, &node.api).await?;

        let paths = ["/roo/v1/services/smtp", "/roo/v1/sd/prometheus", "/etcd/services/smtp", "/registry/list"];
        wait_for_address(&node.api, &paths, "127.0.0.1").await?;
        wait_for_address(&from_address(MACHINE, &node.api).await?, &paths, "127.0.0.1").await?;
        wait_for_address(&remote, &paths, MACHINE).await?;

        let port = listener(&node.process).await?.port();
        for (source, server, expected) in
            [("127.0.0.1", "127.0.0.1", "127.0.0.1"), (MACHINE, MACHINE, "127.0.0.1"), (ELSEWHERE, MACHINE, MACHINE)]
        {
            let dns = SocketAddr::new(server.parse()?, port);
            for name in ["smtp.service.roo", "web1.node.roo"] {
                wait_for_records(dns, &format!("-b {source} {name}"), &[expected]).await?;
            }
        }

        let remote_agent = Agent::start(&context, "far", &["--join", &remote.address.to_string()]).await?;
        wait_for_address(&remote_agent.api, &paths[1..], MACHINE).await?;
        let local_agent = Agent::start(&context, "near", &["--join", &node.api.address.to_string()]).await?;
        wait_for_address(&local_agent.api, &paths[1..], "127.0.0.1").await?;
        wait_for_address(&from_address(ELSEWHERE, &local_agent.api).await?, &paths[1..], MACHINE).await?;

        // A proxy in front of the API connects over loopback, but its client may be anywhere.
        let token = "the-token-of-this-agent";
        let join = node.api.address.to_string();
        let locked_agent = Agent::start(&context, "locked", &["--join", &join, "--listen-token", token]).await?;
        let of_agent = Api { token: Some(token.to_owned()), ..locked_agent.api.clone() };
        for api in [scoped(&node.api, "prometheus", &[""]).await?, of_agent] {
            wait_for_address(&api, &["/roo/v1/sd/prometheus"], "127.0.0.1").await?;
            let forwarded = [("x-forwarded-for", "10.0.1.2")];
            let targets = api.call_with(Method::GET, "/roo/v1/sd/prometheus", &forwarded, "").await?.text();
            ensure!(targets.contains(MACHINE) && !targets.contains("127.0.0.1"), "{targets}");
        }

        let mut local_subscriber = Client::open(&node.api, "/etcd/monitor?monitor=imap").await?;
        let mut remote_subscriber = Client::open(&remote, "/etcd/monitor?monitor=imap").await?;
        ensure!(node.api.call(Method::POST, "/v1/labels", "service:imap:143").await?.status == 200);
        for (subscriber, address) in [(&mut local_subscriber, "127.0.0.1"), (&mut remote_subscriber, MACHINE)] {
            let message = subscriber.next().await?;
            ensure!(message["body"]["services"][0]["ip"] == address, "{message}");
        }
        wait_for_address(&remote_agent.api, &["/etcd/services/imap"], MACHINE).await?;

        ensure!(node.api.call(Method::POST, "/v1/labels", "ip:127.0.0.1").await?.status == 200);
        wait_for_address(&remote, &paths, "127.0.0.1").await
    })
    .await
}

#[tokio::test]
async fn dns_leaves_out_a_labelled_instance_that_fails_its_check_also_for_other_machines() -> Result<()> {
    isolated(async {
        ensure!(Command::new("sh").args(["-c", NETWORK]).status().await?.success());
        let context = Context::new();
        let labelled = Upstream::saying("labelled").await?;
        let registered = Upstream::saying("registered").await?;
        let labels = format!("service:shop:{}", labelled.address.port());
        let register = format!("shop={}", registered.address);
        let flags = ["--labels", &labels, "--register", &register, "--dns-listen", "0.0.0.0:0"];
        let node = Start::new(&context, "node").args(flags).spawn().await?;
        node.ready().await?;

        let route = r#"{"to": "http://shop.service.roo", "health": {"path": "/", "interval": "200ms"}}"#;
        node.route("shop.localhost:http", route).await?;
        let dns = SocketAddr::new(MACHINE.parse()?, listener(&node.process).await?.port());
        let question = format!("-b {ELSEWHERE} shop.service.roo");
        wait_for_records(dns, &question, &[MACHINE, "127.0.0.1"]).await?;

        drop(labelled);
        wait_for_records(dns, &question, &["127.0.0.1"]).await
    })
    .await
}
