//! Routes from labels beside those from files.

use serde_json::json;

use super::daemon::{Daemon, PORT, State, backends, isolated, service, task};
use super::{ask, served_by};
use crate::apply::{ANN, AS_ANN, Cli, contains, expect};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_route_from_labels_is_not_taken_over_pruned_or_exported() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let state =
            State { services: vec![service("web", "shop.test", 1)], tasks: vec![task("web", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        served_by(&node, "shop.test", 1).await?;
        let roo = Cli::new(&context, &node.api);
        let refused = roo.pipe("routes: {shop.test:http: 127.0.0.1:9}", "apply - --yes --adopt", 1).await?;
        contains(&refused, &["line 1", "labels of docker:web", "retry in 10 s"])?;
        contains(&roo.run("route set shop.test:http compress=true", 1).await?, &["labels of docker:web"])?;
        roo.pipe("routes: {}", "apply - --prune --exit-code", 0).await?;
        ensure!(roo.json("export --json").await? == json!({ "routes": {} }) && ask(&node, "shop.test").await? == "1");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_middleware_of_an_entry_point_comes_from_a_file_of_traefik() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let mut web = service("web", "unused.test", 1);
        web["Spec"]["Labels"] = json!({
            "traefik.http.routers.web.rule": "Host(`shop.test`)",
            "traefik.http.routers.web.entrypoints": "web",
            "traefik.http.services.web.loadbalancer.server.port": PORT.to_string(),
        });
        let state = State { services: vec![web], tasks: vec![task("web", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let flags = [
            "--labels-from",
            "traefik",
            "--traefik-exposed-by-default",
            "--traefik-entrypoints",
            "web=http+Staff@file",
        ];
        let node = Start::new(&context, "node").args(daemon.args()).args(flags).spawn().await?;
        expect(&node, "shop.test/", None, 503).await?;
        let file = format!("[http.middlewares.Staff.basicAuth]\nusers = ['{ANN}']");
        Cli::new(&context, &node.api).pipe(&file, "apply --from traefik -", 0).await?;
        expect(&node, "shop.test/", None, 401).await?;
        expect(&node, "shop.test/", Some(AS_ANN), 200).await.map(drop)
    })
    .await
}
