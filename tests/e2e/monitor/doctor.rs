//! `roo doctor` on a healthy cluster, and against faults of single nodes.

mod accepted;

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};

use super::{FEW_CONNECTIONS, advice, diagnosed, doctor, findings, id, route, start, status};
use crate::disk::Small;
use crate::docker::daemon::isolated;
use crate::shim;
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Cluster, Start, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_healthy_cluster_passes_until_a_clock_drifts_and_nodes_die() -> Result<()> {
    let (context, dns) = (Context::new(), Dns::start(vec![Ipv4Addr::new(127, 0, 0, 2)]).await?);
    let (clock, upstream) = (shim::Control::create(context.path("control"))?, Upstream::saying("here").await?);
    let resolver = dns.address.to_string();
    let mut plan = Cluster::plan(&context, 3, &[FEW_CONNECTIONS, ["--resolver", &resolver]].concat())?;
    plan[1] = plan[1]
        .clone()
        .environment("LD_PRELOAD", shim::compile(context.dir())?)
        .environment("CHAOS_CONTROL", &clock.path);
    let mut nodes = [plan[0].spawn().await?, plan[1].spawn().await?, plan[2].spawn().await?];
    formed(&nodes).await?;
    let [b, c] = [id(&nodes[1]).await?, id(&nodes[2]).await?];
    route(&nodes, "shop.example:http", &upstream.url()).await?;

    let healthy = diagnosed(&nodes[0], &["--strict"], &[]).await?;
    for check in ["quorum", "peers", "mtu", "clock", "voters", "disk", "descriptors", "api", "dns"] {
        assert_eq!(status(&healthy, check), "ok", "{check}");
    }
    let printed = ok(&nodes[2], &["doctor"]).await?;
    ensure!(printed.contains("\nok       mtu ") && printed.contains("\nskipped  ingress "), "{printed}");

    // The node with the wrong clock is named, also if it is the one that is asked.
    clock.shift_clock(300)?;
    for node in &nodes[..2] {
        let found = diagnosed(node, &[], &[&format!("error clock {b}")]).await?;
        ensure!(advice(&found, "clock").contains(" s ahead of "), "{found}");
    }
    diagnosed(&nodes[0], &["--skip", "clock"], &[]).await?;
    clock.shift_clock(-20)?;
    diagnosed(&nodes[0], &[], &[&format!("warning clock {b}")]).await?;
    assert_eq!(doctor(&nodes[0], &["--strict"]).await?.0, 1);
    clock.shift_clock(0)?;

    ok(&nodes[0], &["node", "demote", &c]).await?;
    diagnosed(&nodes[0], &[], &["warning voters"]).await?;

    nodes[1].process.kill().await?;
    let expected = ["error quorum", "warning voters", &format!("error node {b}"), &format!("error peers {b}")];
    let found = diagnosed(&nodes[0], &[], &expected).await?;
    ensure!(advice(&found, "quorum").contains("roo rescue") && advice(&found, "peers").contains(&c), "{found}");
    assert_eq!(status(&found, "dns"), "ok");

    let (code, found) = doctor(&nodes[1], &[]).await?;
    ensure!(code == 3 && findings(&found) == ["error node"] && advice(&found, "node").contains("--addr"), "{found}");
    Ok(())
}

#[tokio::test]
async fn a_node_that_cannot_bootstrap_names_the_unreachable_peers() -> Result<()> {
    let context = Context::new();
    let node = Cluster::plan(&context, 3, &FEW_CONNECTIONS)?[0].spawn().await?;
    let (code, found) = doctor(&node, &[]).await?;
    let lines = findings(&found);
    ensure!(code == 1 && lines.len() == 3 && lines[2] == "error quorum", "{found}");
    ensure!(
        lines[0].starts_with("error peers 127.0.0.2:") && lines[1].starts_with("error peers 127.0.0.3:"),
        "{found}"
    );

    let refused = roo(Some(&node), &["doctor", "--skip", "dsn"]).await?;
    ensure!(refused.status.code() == Some(2) && text(&refused).contains("`dsn` is not a check"), "{}", text(&refused));
    assert_eq!(node.api.get("/roo/v1/doctor?skip=dsn").await?.status, 400);
    Ok(())
}

#[tokio::test]
async fn a_low_descriptor_limit_and_a_small_then_full_disk_are_found() -> Result<()> {
    let context = Context::new();
    let disk = Small::mount(&context.path("node"))?;
    let limit = ["sh", "-c", r#"ulimit -n 2000 && exec "$0" "$@""#].map(str::to_owned);
    let mut node = start(Start::new(&context, "node").under(limit)).await?;
    let id = id(&node).await?;
    let descriptors = format!("warning descriptors {id}");
    let found = diagnosed(&node, &[], &[&descriptors, &format!("warning disk {id}")]).await?;
    ensure!(advice(&found, "descriptors").contains("about 750 of 20000"), "{found}");
    // The lack of space has no ID.
    let error = text(&roo(Some(&node), &["doctor", "accept", &format!("disk:{id}")]).await?);
    ensure!(error.trim_end().ends_with(&format!("the current IDs are: descriptors:{id}")), "{error}");

    disk.fill()?;
    diagnosed(&node, &[], &[&descriptors, &format!("error disk {id}")]).await?;
    node.process.kill().await?;
    let (code, found) = doctor(&node, &["--data-dir", &context.path("node").to_string_lossy()]).await?;
    ensure!(code == 3 && findings(&found) == ["error node", "warning disk"], "{found}");
    Ok(())
}

#[tokio::test]
async fn names_must_resolve_to_the_cluster_directly_or_through_a_load_balancer() -> Result<()> {
    isolated(async {
        let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
        let node =
            Start::new(&context, "node").args(FEW_CONNECTIONS).args(["--acme-resolver", &dns.address.to_string()]);
        let nodes = [start(node).await?];
        let (node, upstream) = (&nodes[0], Upstream::saying("up").await?);
        for rule in
            ["shop.example:http", "*.apps.example:http", "dev.localhost:http", "nas.local:http", "*.home.lan:http"]
        {
            route(&nodes, rule, &upstream.url()).await?;
        }
        let [balancer, stranger, nobody] = [7, 8, 9].map(|host| Ipv4Addr::new(127, 0, 0, host));
        forward(TcpListener::bind((balancer, 80)).await?, node.http);
        let other = Upstream::saying("another server").await?;
        forward(TcpListener::bind((stranger, 80)).await?, other.address);

        for (addresses, severity, message) in [
            (vec![], "error", "has no A or AAAA record"),
            (vec![balancer, stranger], "error", "resolves to 127.0.0.8, which does not lead to this cluster"),
            (vec![nobody], "warning", "resolves to 127.0.0.9, where port 80 does not respond"),
        ] {
            dns.set(addresses);
            let expected = ["*.apps.example", "shop.example"].map(|name| format!("{severity} dns {name}"));
            let found = diagnosed(node, &[], &[&expected[0], &expected[1]]).await?;
            ensure!(advice(&found, "dns").contains(message), "{found}");
        }

        // An accepted warning returns as an error, which can be accepted in turn.
        let accept = ["doctor", "accept", "dns:shop.example", "dns:*.apps.example"];
        ok(node, &accept).await?;
        diagnosed(node, &["--strict"], &[]).await?;
        dns.set(Vec::new());
        diagnosed(node, &[], &["error dns *.apps.example", "error dns shop.example"]).await?;
        ok(node, &accept).await?;
        diagnosed(node, &[], &[]).await?;
        ok(node, &["doctor", "unaccept", accept[2], accept[3]]).await?;

        dns.set(vec![balancer, Ipv4Addr::LOCALHOST]);
        assert_eq!(status(&diagnosed(node, &[], &[]).await?, "dns"), "ok");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_destination_without_an_address_is_found_before_any_request() -> Result<()> {
    let (context, dns) = (Context::new(), Dns::start(Vec::new()).await?);
    let node = Start::new(&context, "node").args(FEW_CONNECTIONS).args(["--resolver", &dns.address.to_string()]);
    let nodes = [start(node).await?];
    nodes[0].route("typo.localhost:http", "http://backend.example:3000").await?;
    let found = diagnosed(&nodes[0], &[], &["error instances typo.localhost:http"]).await?;
    ensure!(advice(&found, "instances").contains("destination"), "{found}");
    Ok(())
}

/// A TCP load balancer with one target.
fn forward(listener: TcpListener, to: SocketAddr) {
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(to).await?).await
            });
        }
    });
}

#[tokio::test]
async fn an_excepted_path_whose_file_is_deleted_is_named() -> Result<()> {
    let context = Context::new();
    let root = context.path("www");
    std::fs::create_dir(&root)?;
    for name in ["index.php", "robots.txt"] {
        std::fs::write(root.join(name), name)?;
    }

    let node = start(Start::new(&context, "node").args(["--file-roots", &root.to_string_lossy()])).await?;
    let upstream = Upstream::saying("here").await?;
    let php = serde_json::json!({ "to": format!("fastcgi://{}", upstream.address), "files": { "root": root } });
    node.route("shop.test:http", &php.to_string()).await?;
    let policy = "policy add office --hosts shop.test --except shop.test/robots.txt --allow-client 192.0.2.0/24";
    ok(&node, &Vec::from_iter(policy.split(' '))).await?;
    let warning = "runs /index.php at /robots.txt without the policy office";
    let diagnosis = async || Result::<_>::Ok(text(&roo(Some(&node), &["doctor", "--skip", "dns,instances"]).await?));
    ensure!(!diagnosis().await?.contains(warning));

    std::fs::remove_file(root.join("robots.txt"))?;
    crate::support::wait::until("the doctor has the warning", async || {
        let printed = diagnosis().await?;
        ensure!(printed.contains(warning), "{printed}");
        Ok(())
    })
    .await
}
