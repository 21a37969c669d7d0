//! Paths, policies and canaries by label.

use std::path::Path;

use http::Method;
use serde_json::{Value, json};

use super::daemon::{Daemon, State, backends, container, isolated, service, task};
use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// The user alice with the password `password`.
pub(super) const ALICE: &str = "alice:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const HASH: &str = "W6ph5Mm5Pz8GgiULbPgzG37mj9g";
const CREDENTIALS: &str = "Basic YWxpY2U6cGFzc3dvcmQ=";

/// Adds labels to a service or a container.
pub(super) fn labelled(mut described: Value, labels: &[(&str, &str)]) -> Value {
    let own = if described["Spec"].is_object() { &mut described["Spec"]["Labels"] } else { &mut described["Labels"] };
    for (label, value) in labels {
        own[label] = json!(value);
    }
    described
}

/// The number of the backend that responds, or the status.
async fn ask(node: &Node, host: &str, path: &str, has_password: bool) -> Result<String> {
    let mut request = request(Method::GET, host, path, "");
    if has_password {
        request.headers_mut().insert("authorization", CREDENTIALS.parse()?);
    }
    let answer = send(node.http, request).await?;
    Ok(if answer.status == 200 { answer.text() } else { answer.status.as_str().to_owned() })
}

pub(super) async fn answers(node: &Node, host: &str, expected: &[(&str, bool, &str)]) -> Result<()> {
    until(&format!("{host} answers {expected:?}"), async || {
        for (path, has_password, expected) in expected {
            let answer = ask(node, host, path, *has_password).await?;
            ensure!(answer == *expected, "{path}: {answer}");
        }
        Ok(())
    })
    .await
}

/// Whether any file below `path` contains the text.
fn is_on_disk(path: &Path, text: &str) -> Result<bool> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_fold(false, |found, entry| Ok(found || is_on_disk(&entry?.path(), text)?));
    }
    Ok(path.is_file() && std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)))
}

#[tokio::test]
async fn services_and_containers_share_a_host_and_fail_closed() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2, 3, 11, 12]).await?;
        let state = |auth: (&str, &str)| State {
            services: vec![
                service("web", "shop.test", 1),
                labelled(service("api", "shop.test", 1), &[("roo.path", "/api"), auth]),
                json!({ "ID": "db", "Spec": { "Name": "db", "Labels": { "roo.metrics.port": "9187", "roo.metrics.path": "/m" } } }),
            ],
            tasks: vec![task("web", 1), task("api", 2), task("next", 3), task("db", 4)],
            containers: vec![
                container("blog", "blog.test", 11),
                labelled(container("admin", "blog.test", 12), &[("roo.path", "/api"), auth]),
            ],
            ..State::default()
        };
        let daemon = Daemon::start(&context, "manager", State::default())?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        until("the new cluster accepts path rules", async || {
            ensure!(node.api.status().await?["feature_level"] == roo_kv::FEATURE_LEVEL);
            Ok(())
        })
        .await?;
        daemon.change(|current| *current = state(("roo.auth.basic", ALICE)));
        let sites = [("shop.test", "1", "2"), ("blog.test", "11", "12")];
        for (host, root, api) in sites {
            answers(&node, host, &[("/", false, root), ("/apix", false, root), ("/api/a", false, "401"), ("/api", true, api)])
                .await?;
        }
        let routes = node.api.get("/roo/v1/routes").await?.json()?;
        let is_of_swarm = |route: &&Value| route["source"].as_str().is_some_and(|source| source.starts_with("docker:"));
        let written: Vec<_> = routes.as_array().into_iter().flatten().filter(is_of_swarm).map(|route| &route["revision"]).collect();
        ensure!(written.len() > 1 && written.iter().all(|own| *own == written[0]), "not one transaction: {routes}");
        let instance = until("db is registered", async || node.api.get("/roo/v1/services/db/db4").await?.json()).await?;
        let instance = instance.to_string();
        ensure!(instance.contains(r#""metrics.path":"/m""#) && instance.contains("127.0.1.4:9187"), "{instance}");

        until("db is the only Prometheus target", async || {
            let groups = node.api.get("/roo/v1/sd/prometheus").await?.json()?;
            ensure!(groups.as_array().map(Vec::len) == Some(1), "{groups}");
            ensure!(groups[0]["targets"] == json!(["127.0.1.4:9187"]), "{groups}");
            ensure!(groups[0]["labels"]["__metrics_path__"] == "/m", "{groups}");
            Ok(())
        })
        .await?;

        let mut shown = node.api.get("/roo/v1/swarm").await?.text();
        for (auth, words) in [(("roo.auth.basic", "alice:"), "as $$"), (("roo.auth.basci", ALICE), "'roo.auth.basic'")] {
            daemon.change(|now| *now = state(auth));
            until("both problems are reported", async || {
                let status = cli::ok(&node, &["status"]).await?;
                for heading in ["label:", "closed:"] {
                    let lines = status.lines().filter(|line| line.starts_with(heading) && line.contains(words));
                    ensure!(lines.count() == 2, "{status}");
                }
                Ok(())
            })
            .await?;
            for (host, root, _) in sites {
                answers(&node, host, &[("/", false, root), ("/api", true, "503")]).await?;
            }
            shown += &node.api.get("/roo/v1/swarm").await?.text();
        }
        shown += &node.process.output();
        ensure!(!shown.contains(HASH), "{shown}");

        daemon.change(|now| {
            *now = state(("roo.auth.basic", ALICE));
            now.services.push(labelled(service("next", "shop.test", 1), &[("roo.path", "/api"), ("roo.weight", "50")]));
        });
        for backend in ["3", "2"] {
            answers(&node, "shop.test", &[("/api", true, backend)]).await?;
        }
        for _ in 0..30 {
            ensure!(ask(&node, "shop.test", "/api", false).await? == "401", "the canary has no password of its own");
        }
        ensure!(is_on_disk(context.dir(), "alice:<redacted>")? && !is_on_disk(context.dir(), HASH)?);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn roos_labels_inherit_from_a_wildcard_from_level_10_on_and_traefiks_never() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([11, 12, 13]).await?;
        let traefik = [
            ("traefik.enable", "true"),
            ("traefik.http.services.blog.loadbalancer.server.port", &super::daemon::PORT.to_string()),
            ("traefik.http.middlewares.login.basicauth.users", ALICE),
            ("traefik.http.routers.blog.rule", "Host(`blog.test`)"),
            ("traefik.http.routers.blog.middlewares", "login"),
            ("traefik.http.routers.feed.rule", "Host(`blog.test`) && PathPrefix(`/feed`)"),
            ("traefik.http.routers.news.rule", "Host(`news.test`) && PathPrefix(`/daily`)"),
        ];
        let containers = vec![
            labelled(container("web", "shop.test", 11), &[("roo.auth.basic", ALICE)]),
            labelled(container("api", "shop.test", 12), &[("roo.path", "/api")]),
            labelled(container("blog", "other.test", 13), &traefik),
            labelled(container("previews", "*.test", 11), &[("roo.auth.basic", ALICE)]),
        ];
        let daemon = Daemon::start(&context, "manager", State { containers, ..State::default() })?;

        let start = Start::new(&context, "node").args(daemon.args());
        let node = start.args(["--labels-from", "traefik", "--traefik-entrypoints", "web=http"]).spawn().await?;
        answers(&node, "shop.test", &[("/", false, "401"), ("/api", false, "401"), ("/api", true, "12")]).await?;
        answers(&node, "other.test", &[("/", false, "401"), ("/", true, "13")]).await?;
        answers(&node, "blog.test", &[("/", false, "401"), ("/feed", false, "13")]).await?;
        answers(&node, "news.test", &[("/daily", false, "13")]).await
    })
    .await
}

#[tokio::test]
async fn check_validates_rules_as_a_node_does() -> Result<()> {
    let context = Context::new();
    let file = context.path("shop.yml");
    let services = [
        ("web", "roo.auth.basic=alice:$$apr1$$jm0VfJPM$$4diALCptBApgqyf4sxKKS1"),
        ("open", "roo.path=/open"),
        ("public", "roo.path=/public, roo.auth=none, traefik.enable=$UNSET"),
        ("mangled", "roo.path=/mangled, roo.auth.basic=alice:$apr1$SECRET$pXrBWRqGYZ3xqAIH0Bm6y."),
        ("wrong", "roo.path=/wrong, roo.clients.allow=10.0.0.0/33"),
    ];
    let declare = |(name, labels)| format!("  {name}:\n    labels: [roo.host=shop.test, roo.port=80, {labels}]\n");
    std::fs::write(&file, format!("services:\n{}", services.map(declare).concat()))?;
    let output = cli::roo(None, &["check", &file.to_string_lossy()]).await?;
    let text = cli::text(&output);
    ensure!(output.status.code() == Some(1) && !text.contains("SECRET"), "{text}");
    let has_line = |words: &[&str]| text.lines().any(|line| words.iter().all(|word| line.contains(word)));
    for words in [
        &["https://shop.test/public/", "http://tasks.public:80"][..],
        &["https://shop.test/mangled/", "(closed)"],
        &["https://shop.test/wrong/", "(closed)"],
        &["error: service mangled: roo.auth.basic", "$$"],
        &["error: service wrong: roo.clients.allow", "10.0.0.0/33"],
    ] {
        ensure!(has_line(words), "{words:?} in {text}");
    }
    ensure!(!has_line(&["service public:", "roo.auth"]), "{text}");
    ensure!(!text.contains("traefik"), "its labels are checked only with --labels-from: {text}");
    Ok(())
}

#[tokio::test]
async fn a_label_routes_unknown_hosts_and_a_policy_with_hosts_covers_it() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([11]).await?;
        let state = State { containers: vec![container("web", "*", 11)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        answers(&node, "other.test", &[("/", false, "11")]).await?;
        cli::ok(&node, &["policy", "add", "login", "--hosts", "*", "--basic-auth", ALICE]).await?;
        answers(&node, "other.test", &[("/", false, "401"), ("/", true, "11")]).await
    })
    .await
}
