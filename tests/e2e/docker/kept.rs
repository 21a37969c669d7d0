//! A protection in labels does not end because its container is removed, has crashed, waits to start or has lost its route.

use serde_json::{Value, json};

use super::daemon::{Daemon, PORT, State, address, backends, container, isolated, service, task};
use super::rules::{ALICE, answers, labelled};
use super::stopped::{exit, prints};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const PASSWORD: (&str, &str) = ("roo.auth.basic", ALICE);
const API: (&str, &str) = ("roo.path", "/api");

fn remove(state: &mut State, name: &str) {
    state.containers.retain(|container: &Value| container["Names"][0] != format!("/{name}"));
    state.services.retain(|service| service["Spec"]["Name"] != name);
}

#[tokio::test]
async fn a_removed_container_or_service_leaves_its_protection_to_the_routes_that_inherit() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let state = State {
            containers: vec![
                labelled(container("web", "shop.test", 1), &[PASSWORD]),
                labelled(container("api", "shop.test", 2), &[API]),
                labelled(container("alone", "alone.test", 1), &[PASSWORD]),
            ],
            services: vec![
                labelled(service("blog", "blog.test", 1), &[PASSWORD]),
                labelled(service("feed", "blog.test", 1), &[API]),
            ],
            tasks: vec![task("blog", 1), task("feed", 2)],
            ..State::default()
        };
        let daemon = Daemon::start(&context, "docker", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        let protected = [("/api", false, "401"), ("/api", true, "2"), ("/", true, "1")];
        for host in ["shop.test", "blog.test"] {
            answers(&node, host, &protected).await?;
        }

        daemon.change(|state| ["web", "alone", "blog"].into_iter().for_each(|name| remove(state, name)));
        prints(&node, &["route", "ls"], &["kept:container:web", "kept:docker:blog"]).await?;
        answers(&node, "alone.test", &[("/", false, "404")]).await?;
        for host in ["shop.test", "blog.test"] {
            answers(&node, host, &[("/api", false, "401"), ("/api", true, "2"), ("/", true, "503")]).await?;
        }

        let remedy = "`roo route rm blog.test:http --yes`";
        prints(&node, &["doctor", "--skip", "dns"], &["route-kept:shop.test:http", remedy]).await?;

        // An open container does not replace the kept route, but the former one does.
        daemon.change(|state| state.containers.push(container("other", "shop.test", 1)));
        prints(&node, &["status"], &["roo route rm shop.test:http --yes"]).await?;
        daemon.change(|state| {
            remove(state, "other");
            state.containers.push(labelled(container("web", "shop.test", 1), &[PASSWORD]));
        });
        answers(&node, "shop.test", &protected).await?;

        daemon.change(|state| remove(state, "feed"));
        answers(&node, "blog.test", &[("/", false, "404")]).await
    })
    .await
}

#[tokio::test]
async fn a_password_label_holds_before_the_start_after_a_crash_and_beside_a_manual_route() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let mut waiting = labelled(container("waiting", "waiting.test", 1), &[PASSWORD]);
        exit(&mut waiting, 0);
        waiting["State"] = json!("created");
        waiting["Status"] = json!("Created");
        let containers = vec![
            labelled(container("web", "crash.test", 1), &[PASSWORD]),
            waiting,
            labelled(container("api", "waiting.test", 2), &[API]),
        ];
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        answers(&node, "waiting.test", &[("/api", false, "401"), ("/api", true, "2")]).await?;

        answers(&node, "crash.test", &[("/", true, "1")]).await?;
        daemon.change(|state| {
            exit(&mut state.containers[0], 1);
            state.containers.push(container("old", "crash.test", 2));
        });
        answers(&node, "crash.test", &[("/", false, "401"), ("/", true, "2")]).await?;

        let url = format!("http://{}:{PORT}", address(1));
        ok(&node, &["route", "add", "http://manual.test", &url]).await?;
        daemon.change(|state| state.containers.push(labelled(container("late", "manual.test", 1), &[PASSWORD])));
        answers(&node, "manual.test", &[("/", false, "401"), ("/", true, "1")]).await?;

        ok(&node, &["route", "add", "http://manual.test", &url, "--no-auth", "--yes"]).await?;
        answers(&node, "manual.test", &[("/", false, "1")]).await
    })
    .await
}

#[tokio::test]
async fn a_tcp_label_for_the_port_of_a_protected_site_is_closed() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let target = PORT.to_string();
        let tcp = |name: &str, port: &str, more: &[(&str, &str)]| {
            let labels = [PASSWORD, ("roo.tcp.port", port), ("roo.tcp.target-port", &target)];
            labelled(labelled(container(name, &format!("{name}.test"), 1), &labels), more)
        };
        let containers = vec![
            tcp("same", "7001", &[]),
            tcp("listed", "7002", &[("roo.tcp.clients.allow", "0.0.0.0/0")]),
            tcp("other", "7003", &[("roo.tcp.target-port", "22")]),
        ];
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;

        until("only the first TCP route is closed", async || {
            for (port, is_closed) in [(7001, true), (7002, false), (7003, false)] {
                let route = node.api.get(&format!("/roo/v1/kv/com.roo.host:*:{port}:tcp")).await?.json()?;
                ensure!(route["source"].is_string() && route["closed"].is_string() == is_closed, "{route}");
            }
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn a_tcp_label_is_closed_beside_a_password_from_a_policy() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let labels = [("roo.tcp.port", "7001"), ("roo.tcp.target-port", &PORT.to_string())];
        let containers = vec![labelled(container("web", "shop.test", 1), &labels)];
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        let is_closed = async |expected: bool| {
            until("the TCP route follows the policy", async || {
                let route = node.api.get("/roo/v1/kv/com.roo.host:*:7001:tcp").await?.json()?;
                ensure!(route["source"].is_string() && route["closed"].is_string() == expected, "{route}");
                Ok(())
            })
            .await
        };

        is_closed(false).await?;
        ok(&node, &["policy", "add", "staff", "--hosts", "shop.test", "--basic-auth", ALICE]).await?;
        is_closed(true).await
    })
    .await
}

#[tokio::test]
async fn a_password_stays_for_a_canary_and_after_a_move_to_another_path() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let containers = vec![
            labelled(container("main", "canary.test", 1), &[PASSWORD]),
            labelled(container("canary", "canary.test", 2), &[("roo.weight", "10")]),
            labelled(container("web", "shop.test", 1), &[PASSWORD]),
            labelled(container("api", "shop.test", 2), &[API]),
        ];
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        answers(&node, "canary.test", &[("/", false, "401"), ("/", true, "2")]).await?;
        answers(&node, "shop.test", &[("/api", false, "401"), ("/", true, "1")]).await?;

        daemon.change(|state| {
            ["main", "web"].into_iter().for_each(|name| remove(state, name));
            state.containers.push(labelled(container("web", "shop.test", 1), &[PASSWORD, ("roo.path", "/app")]));
        });
        prints(&node, &["route", "ls"], &["kept:container:main", "kept:container:web"]).await?;

        answers(&node, "canary.test", &[[("/", false, "401"), ("/", true, "2")]; 10].concat()).await?;
        answers(&node, "shop.test", &[("/api", false, "401"), ("/app", true, "1"), ("/", true, "503")]).await
    })
    .await
}

#[tokio::test]
async fn a_wildcard_with_an_invalid_label_closes_other_hosts_only_if_it_has_a_protection() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let invalid = ("roo.description", "previews");
        let containers = vec![
            labelled(container("public", "*.public.test", 1), &[invalid]),
            labelled(container("staff", "*.staff.test", 1), &[invalid, PASSWORD]),
            container("blog", "blog.public.test", 2),
            container("wiki", "wiki.staff.test", 2),
        ];
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;

        answers(&node, "any.public.test", &[("/", false, "503")]).await?;
        answers(&node, "blog.public.test", &[("/", false, "2")]).await?;
        answers(&node, "wiki.staff.test", &[("/", false, "503")]).await
    })
    .await
}
