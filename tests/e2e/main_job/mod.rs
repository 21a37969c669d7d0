//! Roo's main job: on three nodes, a service's labels become an HTTPS site with a certificate from Pebble.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use crate::docker::daemon::{Daemon, State, backends, isolated, service, task};
use crate::pebble::{common_port, ordering_at};
use crate::support::cluster::{Cluster, Node};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::pebble::Pebble;
use crate::support::wait::until;
use crate::support::{Result, ensure};

fn site(name: &str) -> Value {
    let mut site = service(name, &format!("{name}.example"), 1);
    site["Spec"]["Labels"]["roo.origin.scheme"] = json!("https");
    site
}

async fn served(https: &Https, nodes: &[Node], host: &str, backend: &str) -> Result<()> {
    until(&format!("all nodes serve {host}"), async || {
        for node in nodes {
            let body = https.get(node.https, host, "/").await?.text();
            ensure!(body == backend, "{body}");
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn labels_become_https_sites_before_and_after_the_leader_is_killed() -> Result<()> {
    isolated(async {
        let (context, port) = (Context::new(), common_port()?);
        backends([1, 2]).await?;
        let pebble = Pebble::start(&context, port, Ipv4Addr::LOCALHOST).await?;
        let daemon = Daemon::start(&context, "manager", State::default())?;
        let mut cluster = Cluster { starts: Vec::new(), nodes: Vec::new() };
        for start in Cluster::plan(&context, 3, &["--acme-challenge", "http-01"])? {
            let start = ordering_at(start.http(port).args(daemon.args()), &pebble.directory(), &pebble.ca_file);
            cluster.nodes.push(start.spawn().await?);
        }
        cluster.formed().await?;
        let deploy = |name: &str, backend| {
            daemon.change(|state| {
                state.services.push(site(name));
                state.tasks.push(task(name, backend));
            });
        };
        let https = Https::trusting(&pebble.root().await?)?;
        deploy("shop", 1);
        served(&https, &cluster.nodes, "shop.example", "1").await?;

        let leader = cluster.leader().await?;
        cluster.nodes.remove(leader).process.kill().await?;
        for node in &cluster.nodes {
            ensure!(https.get(node.https, "shop.example", "/").await?.text() == "1");
        }
        let survivor = Ipv4Addr::new(127, 0, 0, if leader == 0 { 2 } else { 1 });
        pebble.dns.set(vec![survivor]);
        deploy("blog", 2);
        served(&https, &cluster.nodes, "blog.example", "2").await?;
        ensure!(pebble.issued() == 2, "{} certificates for two hosts", pebble.issued());
        Ok(())
    })
    .await
}
