//! An update of Roo behind keepalived and behind HAProxy, with the shipped files and the manual's settings.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{sleep, timeout};

use crate::deploy::{self, Trust};
use crate::fleet::{Fleet, step};
use crate::shell::{command, run};
use crate::stage::{self, HOST};
use crate::support::https::Https;
use crate::support::ports::free_address;
use crate::support::process::Process;
use crate::support::wait::until;

pub async fn an_update_of_roo_loses_no_request(fleet: &mut Fleet) -> Result<()> {
    let (manager, [a, b, c, _]) = (fleet.node(1), fleet.own_address().octets());
    let [shared, balancer] = [100, 101].map(|host| format!("{a}.{b}.{c}.{host}"));
    fleet.swarm().await?;
    deploy::prepare(manager).await?;
    deploy::stack(manager, Trust::Kin, &[("ROO_STOP_DELAY", "5s"), ("ROO_PROXY_PROTOCOL_FROM", &balancer)]).await?;
    tokio::try_join!(deploy::one_cluster_of(fleet), stage::service(fleet))?;

    // HAProxy gets an address of its own, because keepalived's clients send no PROXY header.
    let bridge = manager.namespace().trim_end_matches("-1");
    run("ip", &["address", "add", &format!("{balancer}/24"), "dev", bridge]).await?;
    let (front, mut processes) = (free_address()?, Vec::new());
    let mut haproxy = std::fs::read_to_string(deploy::repository("misc/haproxy.cfg"))?
        .replace("bind :80", &format!("bind {}", free_address()?))
        .replace("bind :443", &format!("bind {front}"))
        .replace("mode tcp", &format!("mode tcp\n    source {balancer}"));
    for (node, priority) in fleet.nodes().iter().zip([200, 120, 40]) {
        haproxy = haproxy.replace(&format!("203.0.113.{}", node.number), &node.address.to_string());
        let text = std::fs::read_to_string(deploy::repository("misc/keepalived.conf"))?;
        let file = node.path("keepalived.conf").display().to_string();
        std::fs::write(
            &file,
            text.replace("203.0.113.10", &shared).replace("priority 200", &format!("priority {priority}")),
        )?;
        let mut keepalived = command("ip", &["netns", "exec", node.namespace(), "keepalived", "-nlPf", &file]);
        keepalived.args(["-p", &format!("{file}.pid"), "-r", &format!("{file}.vrrp.pid")]);
        processes.push(Process::spawn(keepalived, &node.path("keepalived.log"))?);
    }
    let file = manager.path("haproxy.cfg").display().to_string();
    std::fs::write(&file, haproxy)?;
    processes.push(Process::spawn(command("haproxy", &["-f", &file]), &manager.path("haproxy.log"))?);

    let https =
        until("the CA exists", async || Https::trusting(&deploy::verb(manager, &["ca", "root"]).await?)).await?;
    let visit = async |address: SocketAddr| {
        let response = timeout(Duration::from_secs(10), https.get(address, HOST, "/")).await??;
        ensure!(response.status == 200, "{response:?}");
        Ok(())
    };
    let shared = format!("{shared}:443").parse()?;
    for address in fleet.nodes().iter().map(|node| (node.address, 443).into()).chain([shared, front]) {
        until("the site is served", async || visit(address).await).await?;
    }

    step("Roo is updated");
    let is_done = Cell::new(false);
    let visit_until_done = async |address| {
        let (mut count, mut errors) = (0, Vec::new());
        while !is_done.get() {
            errors.extend(visit(address).await.err().map(|error| format!("request {count}: {error:#}")));
            count += 1;
            sleep(Duration::from_millis(50)).await;
        }
        step(&format!("{} of {count} requests to {address} failed", errors.len()));
        errors
    };
    let update = async {
        let updated = stage::update(manager, deploy::ROO, &[]).await;
        is_done.set(true);
        updated
    };
    let (updated, keepalived, haproxy) = tokio::join!(update, visit_until_done(shared), visit_until_done(front));
    let logs: String = processes.iter().map(Process::output).collect();
    ensure!(keepalived.is_empty() && haproxy.is_empty(), "keepalived: {keepalived:?}\nHAProxy: {haproxy:?}\n{logs}");
    updated
}
