//! Labels that are too costly, or too new for the cluster.

use serde_json::Value;

use super::daemon::{Daemon, State, backends, isolated, service, task};
use super::rules::{answers, labelled};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, ensure};

fn with_labels(name: &str, labels: impl IntoIterator<Item = (String, String)>) -> Value {
    let mut described = service(name, &format!("{name}.test"), 1);
    for (label, value) in labels {
        described["Spec"]["Labels"][label] = value.into();
    }
    described
}

fn list(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

#[tokio::test]
async fn the_worst_label_sets_are_refused_by_a_node_with_capped_memory() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let product = [
            ("roo.host".to_owned(), list(1000, ",", |number| format!("h{number}.test"))),
            ("roo.path".to_owned(), list(64, ",", |number| format!("/p{number}"))),
        ];
        let hosts = list(200, " || ", |number| format!("HostRegexp(`^\\w{{20}}{number}\\.test$`)"));
        let routers = (0..100).map(|number| (format!("traefik.http.routers.r{number}.rule"), hosts.clone()));
        let services = vec![
            service("web", "shop.test", 1),
            with_labels("many", (0..9000).map(|number| (format!("roo.routes.r{number}.host"), "a.test".to_owned()))),
            with_labels("unknown", (0..5000).map(|number| (format!("roo.unknown{number}"), "1".to_owned()))),
            with_labels("large", [("roo.error-pages.html".to_owned(), "x".repeat(2 << 20))]),
            with_labels("product", product),
            with_labels("routers", routers.chain([("traefik.enable".to_owned(), "true".to_owned())])),
        ];
        let daemon =
            Daemon::start(&context, "manager", State { services, tasks: vec![task("web", 1)], ..State::default() })?;
        let node = Start::new(&context, "node").under(["prlimit", "--data=1073741824"].map(str::to_owned));
        let node = node
            .args(daemon.args())
            .args(["--labels-from", "traefik", "--traefik-entrypoints", "none"])
            .spawn()
            .await?;
        answers(&node, "shop.test", &[("/", false, "1")]).await?;
        until("each service is reported, and gets no route", async || {
            let status = node.api.status().await?;
            let problems = status["swarm"]["problems"].as_array().cloned().unwrap_or_default();
            for name in ["many", "unknown", "large", "product", "routers"] {
                ensure!(problems.iter().any(|problem| problem["service"] == name), "{name} is not in {problems:?}");
            }
            ensure!(status["routes"] == 1, "{}", status["routes"]);
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn at_feature_level_10_a_newer_label_is_refused() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let labels = [("roo.sticky.same-site", "strict")];
        let state = State {
            services: vec![service("web", "shop.test", 1), labelled(service("admin", "admin.test", 1), &labels)],
            tasks: vec![task("web", 1), task("admin", 2)],
            ..State::default()
        };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).args(["--feature-level", "10"]).spawn().await?;
        answers(&node, "shop.test", &[("/", false, "1")]).await?;
        until("the refusal is reported", async || {
            let conflicts = node.api.status().await?["swarm"]["conflicts"].to_string();
            ensure!(conflicts.contains("needs feature level 11"), "{conflicts}");
            Ok(())
        })
        .await
    })
    .await
}
