//! The labels of other proxies publish nothing until Roo knows what those protected, and the cluster stores the settings.

use serde_json::{Value, json};

use super::daemon::{Daemon, PORT, State, backends, container, isolated, service, task};
use super::{ask, served_by};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const CLOSED: &str = "503 Service Unavailable route-not-understood";

fn traefik_labels(host: &str) -> Value {
    json!({
        "traefik.enable": "true",
        "traefik.http.routers.web.rule": format!("Host(`{host}`)"),
        "traefik.http.routers.web.entrypoints": "web",
        "traefik.http.services.web.loadbalancer.server.port": PORT.to_string(),
    })
}

fn virtual_host(name: &str, number: u8, labels: Value) -> Value {
    let mut described = container(name, "", number);
    described["Labels"] = labels;
    described["Env"] = json!([format!("VIRTUAL_HOST={name}.test"), format!("VIRTUAL_PORT={PORT}")]);
    described
}

/// `shop` has Traefik's labels, `wiki` and `blog` nginx-proxy's variables, and `own` Roo's labels.
async fn daemon(context: &Context) -> Result<Daemon> {
    backends(1..=5).await?;
    let mut shop = service("shop", "", 1);
    shop["Spec"]["Labels"] = traefik_labels("shop.test");
    let containers = vec![
        virtual_host("wiki", 2, json!({})),
        virtual_host("blog", 3, json!({ "roo.auth": "none" })),
        container("own", "own.test", 4),
    ];
    let state = State { services: vec![shop], tasks: vec![task("shop", 1)], containers, ..State::default() };
    Daemon::start(context, "manager", state)
}

async fn start(context: &Context, daemon: &Daemon, flags: &str) -> Result<Node> {
    Start::new(context, "node").args(daemon.args()).args(flags.split_whitespace()).spawn().await
}

async fn answers(node: &Node, host: &str, expected: &str) -> Result<()> {
    until(&format!("{host} answers {expected}"), async || {
        let answer = ask(node, host).await?;
        ensure!(answer.starts_with(expected), "{answer}");
        Ok(())
    })
    .await
}

/// Waits until the node has read the services and the containers, and has written a route that it did not have before.
async fn has_applied_labels(node: &Node, daemon: &Daemon, name: &str) -> Result<()> {
    daemon.change(|state| {
        state.services.push(service(name, &format!("{name}.test"), 1));
        state.tasks.push(task(name, 5));
    });
    served_by(node, &format!("{name}.test"), 5).await
}

async fn has_stored_settings(node: &Node) -> Result<()> {
    until("the settings are stored", async || {
        ensure!(node.api.get("/roo/v1/kvs/com.roo.label").await?.text().contains("com.roo.label-settings"));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn sites_are_closed_until_roo_is_told_and_outlive_forgotten_settings() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = daemon(&context).await?;

        // The second start finds the routes of the first, which must not count as published.
        for name in ["first", "second"] {
            let mut node = start(&context, &daemon, "--labels-from traefik,nginx-proxy").await?;
            has_applied_labels(&node, &daemon, name).await?;
            served_by(&node, "own.test", 4).await?;
            served_by(&node, "blog.test", 3).await?;
            answers(&node, "shop.test", CLOSED).await?;
            answers(&node, "wiki.test", CLOSED).await?;

            let status = cli::ok(&node, &["status"]).await?;
            let explained = cli::text(&cli::roo(Some(&node), &["route", "explain", "http://shop.test"]).await?);
            for text in [&status, &explained, &node.process.output()] {
                ensure!(text.contains("ROO_TRAEFIK_ENTRYPOINTS=none"), "{text}");
            }
            ensure!(status.contains("ROO_LABELS_FROM=nginx-proxy:public"), "{status}");
            has_stored_settings(&node).await?;
            node.stop().await?;
        }

        let told = "--labels-from traefik,nginx-proxy:public --traefik-entrypoints web=http+gate@file";
        let mut node = start(&context, &daemon, told).await?;
        served_by(&node, "wiki.test", 2).await?;
        cli::ok(&node, &["policy", "add", "gate", "--allow-client", "192.0.2.0/24"]).await?;
        answers(&node, "shop.test", "403").await?;
        node.stop().await?;

        let mut node = start(&context, &daemon, "").await?;
        has_applied_labels(&node, &daemon, "third").await?;
        served_by(&node, "wiki.test", 2).await?;
        assert!(ask(&node, "shop.test").await?.starts_with("403"));
        node.stop().await?;

        let mut node = start(&context, &daemon, "--traefik-entrypoints none").await?;
        served_by(&node, "shop.test", 1).await?;
        node.stop().await?;

        let node = start(&context, &daemon, "--labels-from none").await?;
        answers(&node, "shop.test", "404").await?;
        answers(&node, "wiki.test", "404").await
    })
    .await
}

#[tokio::test]
async fn a_cluster_that_already_serves_such_labels_counts_as_told() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = daemon(&context).await?;

        // Roo's own labels need no settings, so this leaves the store as 0.11.0 does with Traefik's.
        daemon.state().services[0] = service("shop", "shop.test", 1);
        let mut node = start(&context, &daemon, "--feature-level 10").await?;
        served_by(&node, "shop.test", 1).await?;
        node.stop().await?;
        daemon.state().services[0]["Spec"]["Labels"] = traefik_labels("shop.test");

        for (name, flags) in [("pinned", "--feature-level 10"), ("upgraded", "")] {
            let mut node = start(&context, &daemon, &format!("{flags} --labels-from traefik,nginx-proxy")).await?;
            has_applied_labels(&node, &daemon, name).await?;
            assert_eq!(ask(&node, "shop.test").await?, "1");
            // The labels of nginx-proxy are new to this cluster.
            answers(&node, "wiki.test", CLOSED).await?;
            has_stored_settings(&node).await?;
            node.stop().await?;
        }

        daemon.state().services[0]["Spec"]["Labels"] = traefik_labels("store.test");
        let node = start(&context, &daemon, "").await?;
        served_by(&node, "store.test", 1).await
    })
    .await
}

#[tokio::test]
async fn a_restored_backup_without_settings_counts_as_told() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = daemon(&context).await?;
        let backup = context.path("backup").display().to_string();

        // Roo's own labels need no settings, so this backup is like one of 0.11.0 with the labels of other proxies.
        daemon.state().services[0] = service("shop", "shop.test", 1);
        daemon.state().containers[0] = container("wiki", "wiki.test", 2);
        let mut old = Start::new(&context, "old").secret()?.args(daemon.args()).spawn().await?;
        served_by(&old, "shop.test", 1).await?;
        served_by(&old, "wiki.test", 2).await?;
        cli::ok(&old, &["backup", &backup]).await?;
        old.stop().await?;

        daemon.state().services[0]["Spec"]["Labels"] = traefik_labels("shop.test");
        daemon.state().containers[0] = virtual_host("wiki", 2, json!({}));
        let plan = Start::new(&context, "new").secret()?.args(daemon.args());
        let new = plan.args(["--labels-from", "traefik,nginx-proxy"]).spawn().await?;
        answers(&new, "shop.test", CLOSED).await?;
        answers(&new, "wiki.test", CLOSED).await?;

        cli::ok(&new, &["restore", &backup]).await?;
        has_applied_labels(&new, &daemon, "restored").await?;
        served_by(&new, "shop.test", 1).await?;
        served_by(&new, "wiki.test", 2).await
    })
    .await
}

#[tokio::test]
async fn the_flags_for_labels_become_settings_of_the_cluster() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let daemon = daemon(&context).await?;

        let mut node = start(&context, &daemon, "--labels-from traefik --traefik-entrypoints none").await?;
        served_by(&node, "shop.test", 1).await?;
        has_stored_settings(&node).await?;
        node.stop().await?;

        let node = start(&context, &daemon, "").await?;
        has_applied_labels(&node, &daemon, "restarted").await?;
        assert_eq!(ask(&node, "shop.test").await?, "1");
        let listed = cli::ok(&node, &["config", "ls"]).await?;
        let words: Vec<&str> = listed.split_whitespace().collect();
        ensure!(words.windows(3).any(|row| row == ["labels-from", "traefik", "cluster"]), "{listed}");

        let process = node.api.status().await?["process"].take();
        cli::ok(&node, &["config", "set", "labels-from=traefik,nginx-proxy:public"]).await?;
        served_by(&node, "wiki.test", 2).await?;
        assert_eq!(ask(&node, "shop.test").await?, "1");

        cli::ok(&node, &["config", "unset", "labels-from"]).await?;
        answers(&node, "shop.test", "404").await?;
        assert_eq!(node.api.status().await?["process"], process);
        Ok(())
    })
    .await
}
