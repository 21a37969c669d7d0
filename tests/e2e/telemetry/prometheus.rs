//! Runs the dashboard's queries and the alert rules in a real Prometheus that scrapes a cluster with problems.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::Context as _;
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::monitor::application::Application;
use crate::support::api::{Api, request, send};
use crate::support::cluster::{Cluster, Node, formed};
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::pki::Pki;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const DASHBOARD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../misc/monitoring/grafana-dashboard.json");
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../misc/monitoring/alerts.yml");
const RULE_TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/telemetry/alerts_test.yml");

/// The alerts for the problems that [`Problems`] causes.
const PROVOKED: [&str; 8] = [
    "RooAccessLogDropping",
    "RooBackupLate",
    "RooCertificateExpiresSoon",
    "RooExpiring",
    "RooHighErrorRate",
    "RooNoHealthyUpstream",
    "RooPortNotOpen",
    "RooSpansDropping",
];

/// Whether these become active depends on the speed of the machine.
const UNPREDICTABLE: [&str; 4] =
    ["RooCertificateIssuanceFailing", "RooFrequentElections", "RooNodeLagging", "RooSlowUpstream"];

/// Needs a Docker daemon. The `swarm` suite checks that Roo reports it.
const NOT_SCRAPED: &str = "roo_config_rejected_label";

struct Prometheus {
    api: Api,
    process: Process,
}

impl Prometheus {
    fn start(context: &Context, nodes: &[Node]) -> Result<Self> {
        set_targets(context, nodes)?;
        let config = json!({
            "global": {"scrape_interval": "500ms", "evaluation_interval": "500ms"},
            "rule_files": [RULES],
            "scrape_configs": [{"job_name": "edge", "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "1s"}]}],
        });
        std::fs::write(context.path("prometheus.yml"), config.to_string())?;
        let api = Api { address: free_address()?, token: None };
        let mut command = Command::new(find_program("prometheus").context("no prometheus; run misc/install.sh")?);
        command.current_dir(context.dir()).args(["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]);
        command.arg(format!("--web.listen-address={}", api.address));
        Ok(Self { api, process: Process::spawn(command, &context.path("prometheus.log"))? })
    }

    async fn get(&self, path: &str) -> Result<Value> {
        let mut response = self.api.get(path).await.with_context(|| self.process.output())?.json()?;
        ensure!(response["status"] == "success", "{response}");
        Ok(response["data"].take())
    }

    /// Fails unless `query` returns a number.
    async fn has_data(&self, query: &str) -> Result<()> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let data = self.get(&format!("/api/v1/query?query={encoded}")).await?;
        let number = |series: &Value| series["value"][1].as_str()?.parse::<f64>().ok();
        ensure!(list(&data["result"]).filter_map(number).any(f64::is_finite), "no data");
        Ok(())
    }

    /// Fails unless the conditions of exactly these alerts hold. `promtool` tests how long they must.
    async fn has_alerts(&self, expected: &[&str]) -> Result<()> {
        let data = self.get("/api/v1/alerts").await?;
        let names = list(&data["alerts"]).filter_map(|alert| alert["labels"]["alertname"].as_str());
        let active: BTreeSet<&str> = names.filter(|name| !UNPREDICTABLE.contains(name)).collect();
        ensure!(active == expected.iter().copied().collect(), "active: {active:?}");
        Ok(())
    }
}

/// As DNS does for the tasks of a Swarm service.
fn set_targets(context: &Context, nodes: &[Node]) -> Result<()> {
    let targets: Vec<String> = nodes.iter().map(|node| node.api.address.to_string()).collect();
    Ok(std::fs::write(context.path("targets.json"), json!([{ "targets": targets }]).to_string())?)
}

async fn promtool_accepts_the_metrics(context: &Context, node: &Node) -> Result<()> {
    let file = context.path("metrics.txt");
    std::fs::write(&file, node.api.get("/metrics").await?.text())?;

    let mut command = Command::new(find_program("promtool").context("no promtool; run misc/install.sh")?);
    let output = command.args(["check", "metrics"]).stdin(std::fs::File::open(file)?).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Three nodes with an unreachable CA and collector, an access log and backups that cannot be written, a certificate
/// that expires tomorrow, a route whose upstream is down and one whose port is taken.
struct Problems {
    nodes: Vec<Node>,
    https: Https,
    tcp: SocketAddr,
    _upstream: Upstream,
    _taken: TcpListener,
}

impl Problems {
    async fn start(context: &Context) -> Result<Self> {
        let (pki, certificates, nowhere) = (Pki::new()?, context.path("certificates"), free_address()?);
        let issued = pki.issue(&["shop.example"], 89, 1)?;
        std::fs::create_dir(&certificates)?;
        std::fs::write(certificates.join("shop.pem"), issued.chain() + &issued.key)?;
        let mut nodes = Vec::new();
        for start in Cluster::plan(context, 3, &["--acme-directory", &format!("https://{nowhere}/directory")])? {
            let start = start
                .without_authority()
                .args(["--certs-dir", &certificates.to_string_lossy(), "--otlp-endpoint", &format!("http://{nowhere}")])
                .args(["--access-log", &context.path("missing/access.log").to_string_lossy()])
                .args(["--backup-dir", &certificates.join("shop.pem/backups").to_string_lossy()])
                .environment("OTEL_BSP_MAX_QUEUE_SIZE", "1");
            nodes.push(start.spawn().await?);
        }
        formed(&nodes).await?;
        let (upstream, taken, tcp) =
            (Upstream::saying("ok").await?, TcpListener::bind("127.0.0.1:0").await?, free_address()?);
        for (key, destination) in [
            ("shop.example:https".to_owned(), upstream.url()),
            ("unissued.example:https".to_owned(), upstream.url()),
            (format!("taken.localhost:{}:http", taken.local_addr()?.port()), upstream.url()),
            (format!("*:{}:tcp", tcp.port()), format!("tcp://{}", upstream.address)),
        ] {
            until("the route is accepted", async || nodes[0].route(&key, &destination).await).await?;
        }
        stop_application_after_visits(&nodes).await?;
        Ok(Self { nodes, https: Https::trusting(&pki.root())?, tcp, _upstream: upstream, _taken: taken })
    }

    async fn send_traffic(&self) -> Result<()> {
        self.https.get(self.nodes[0].https, "shop.example", "/").await?;
        send(self.nodes[0].http, request(Method::GET, "down.localhost", "/", "")).await?;
        send(self.tcp, request(Method::GET, "any", "/", "")).await.map(drop)
    }
}

/// All nodes have seen `down.localhost` work. Only the one that gets further requests will notice its end.
async fn stop_application_after_visits(nodes: &[Node]) -> Result<()> {
    let mut application = Application::running(200).await?;
    let route = json!({ "to": application.url(), "fail_fast": true }).to_string();
    until("the route is accepted", async || nodes[0].route("down.localhost:http", &route).await).await?;

    for node in nodes {
        until("the application is served", async || {
            ensure!(send(node.http, request(Method::GET, "down.localhost", "/", "")).await?.status == 200);
            Ok(())
        })
        .await?;
    }
    application.stop().await;
    Ok(())
}

/// The PromQL of all panels and variables, with the variables set as Grafana sets them by default.
fn dashboard_queries() -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&std::fs::read_to_string(DASHBOARD)?)?;
    let mut queries = Vec::new();
    for panel in list(&dashboard["panels"]).filter(|panel| panel["type"] != "row") {
        ensure!(list(&panel["targets"]).count() > 0, "no query in {panel}");
        for target in list(&panel["targets"]) {
            queries.push(target["expr"].as_str().context("a query")?.to_owned());
        }
    }
    for variable in list(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let arguments =
            variable["query"].as_str().and_then(|query| query.strip_prefix("label_values(")?.strip_suffix(')'));
        let (series, label) = arguments.and_then(|text| text.rsplit_once(", ")).context("a call of label_values")?;
        queries.push(format!("count by ({label}) ({series}) unless on ({label}) vector(1)"));
    }
    let values = [("$job", "edge"), ("$instance", ".*"), ("$route", ".*"), ("$__rate_interval", "1m")];
    let substituted = |query: String| values.iter().fold(query, |query, (name, value)| query.replace(name, value));
    Ok(queries.into_iter().map(substituted).collect())
}

#[tokio::test]
async fn every_query_has_data_and_the_alerts_match_the_problems() -> Result<()> {
    let context = Context::new();
    let mut problems = Problems::start(&context).await?;
    let prometheus = Prometheus::start(&context, &problems.nodes)?;
    until("the problems raise their alerts", async || {
        problems.send_traffic().await?;
        prometheus.has_alerts(&PROVOKED).await
    })
    .await?;

    let mut queries = dashboard_queries()?;
    let groups = prometheus.get("/api/v1/rules").await?;
    for rule in list(&groups["groups"]).flat_map(|group| list(&group["rules"])) {
        ensure!(rule["health"] != "err", "{rule}");
        // An alert that is not active has no result, so its metrics are queried on their own.
        let words = rule["query"].as_str().unwrap_or_default().split(|c: char| !c.is_alphanumeric() && c != '_');
        queries.extend(words.filter(|word| word.starts_with("roo_") && *word != NOT_SCRAPED).map(str::to_owned));
    }
    ensure!(queries.len() > 40, "{queries:?}");
    for query in &queries {
        until(query, async || prometheus.has_data(query).await).await?;
    }

    for node in &problems.nodes {
        promtool_accepts_the_metrics(&context, node).await?;
    }

    for node in &mut problems.nodes[1..] {
        node.process.kill().await?;
    }
    let expected = [&PROVOKED[..], &["RooNoLeader", "RooNodeDown"]].concat();
    until("quorum loss raises its alerts", async || {
        problems.send_traffic().await?;
        prometheus.has_alerts(&expected).await
    })
    .await?;

    set_targets(&context, &problems.nodes[..1])?;
    let expected = [&PROVOKED[..], &["RooNoLeader", "RooNodeMissing"]].concat();
    until("targets that vanish raise an alert", async || {
        problems.send_traffic().await?;
        prometheus.has_alerts(&expected).await
    })
    .await?;

    set_targets(&context, &[])?;
    let query = r#"ALERTS{alertname="RooAllNodesDown",severity="critical"}"#;
    until("a job without targets raises an alert", async || prometheus.has_data(query).await).await
}

#[tokio::test]
async fn promtool_accepts_the_rules_and_sees_each_alert_fire() -> Result<()> {
    let promtool = find_program("promtool").context("no promtool; run misc/install.sh")?;
    for arguments in [["check", "rules", RULES], ["test", "rules", RULE_TESTS]] {
        let output = Command::new(&promtool).args(arguments).output().await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    }
    let names = |path: &str, key: &str| -> Result<BTreeSet<String>> {
        Ok(std::fs::read_to_string(path)?.lines().filter_map(|line| Some(line.split_once(key)?.1.to_owned())).collect())
    };
    assert_eq!(names(RULES, "- alert: ")?, names(RULE_TESTS, "- alertname: ")?);
    Ok(())
}
