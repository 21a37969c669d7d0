//! The cluster that all rows share, and what an operator and a visitor do to it.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::rows::{ROWS, Row, Step};
use crate::docker::daemon::{Daemon, State, address, backends, container, service, task};
use crate::monitor::notify::{Inbox, webhook};
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::fpm::Fpm;
use crate::support::https::Https;
use crate::support::pki::Pki;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// The rows' own ports follow this one. The test has a network namespace to itself.
const FIRST_PORT: usize = 20_000;
/// A visitor gives up after this time.
const VISIT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct World {
    /// A Swarm manager that also runs the containers, a worker, and a node without Docker.
    pub nodes: Vec<Node>,
    pub inbox: Arc<Inbox>,
    manager: Daemon,
    pki: Pki,
    https: Https,
    placeholders: Vec<(&'static str, String)>,
    /// The programs that listen on the ports of rows.
    other_programs: Mutex<HashMap<u16, JoinHandle<()>>>,
    _servers: (Daemon, Dns, Upstream, Fpm),
}

impl World {
    pub async fn start(context: &Context) -> Result<Self> {
        let (dns, (hook, inbox), pki) = (Dns::start(Vec::new()).await?, webhook().await?, Pki::new()?);
        let (www, fpm) = (context.path("www"), Fpm::start("127.0.0.1:9000".parse()?)?);
        std::fs::create_dir(&www)?;
        std::fs::write(www.join("index.php"), "<?php echo 'PHP';")?;
        std::fs::write(www.join("index.html"), "home")?;
        let www = www.display().to_string();
        let mut placeholders = super::upstreams::start().await?;
        placeholders.extend([("{fpm}", fpm.address.to_string()), ("{www}", www.clone())]);
        backends([1]).await?;
        let manager = Daemon::start(context, "manager", State::default())?;
        let worker = Daemon::start(context, "worker", State { is_worker: true, ..State::default() })?;
        let flags = format!(
            "--resolver {} --notify {} --notify-after 2s --file-roots {www} --unix-upstreams {www} --acme-directory off",
            dns.address,
            hook.url()
        );
        let mut nodes = Vec::new();
        let daemons = [&manager.args()[..], &worker.args(), &[]];
        for (start, daemon) in Cluster::plan(context, 3, &Vec::from_iter(flags.split(' ')))?.into_iter().zip(daemons) {
            nodes.push(start.without_authority().args(daemon.iter().copied()).spawn().await?);
        }
        formed(&nodes).await?;
        let https = Https::trusting(&pki.root())?;
        Ok(Self {
            nodes,
            inbox,
            manager,
            pki,
            https,
            placeholders,
            other_programs: Mutex::default(),
            _servers: (worker, dns, hook, fpm),
        })
    }

    /// The node that the operator asks. It has to learn all facts about Docker from the others.
    pub fn node(&self) -> &Node {
        &self.nodes[2]
    }

    pub fn fill(&self, row: &Row, text: &str) -> String {
        let text = text.replace("{host}", &format!("{}.test", row.name)).replace("{port}", &port(row).to_string());
        self.placeholders.iter().fold(text, |text, (name, value)| text.replace(name, value))
    }

    pub async fn take_steps(&self, row: &Row, steps: &[Step]) -> Result<()> {
        for step in steps {
            self.take(row, step).await.with_context(|| format!("the row {}", row.name))?;
        }
        Ok(())
    }

    async fn take(&self, row: &Row, step: &Step) -> Result<()> {
        let (node, fill) = (self.node(), |text: &str| self.fill(row, text));
        match *step {
            Step::Route(rule, document) => node.route(&fill(rule), &fill(document)).await?,
            Step::File(document) => {
                let routes = json!({ fill("{host}:http"): fill(document).parse::<Value>()? });
                let file = json!({ "name": row.name, "routes": routes }).to_string();
                let answer = node.api.call(Method::POST, "/roo/v1/apply", file).await?;
                ensure!(answer.status == 200, "{}", answer.text());
            }
            Step::Roo(line) => {
                let line = fill(line);
                until(&line, async || cli::ok(node, &Vec::from_iter(line.split(' '))).await).await?;
            }
            Step::Certificate(name, days_left) => {
                let issued = self.pki.issue(&[&fill(name)], 80, days_left)?;
                let pair = json!({ "certificate": issued.chain(), "key": issued.key, "force": true });
                let answer = node.api.call(Method::PUT, "/roo/v1/certs", pair.to_string()).await?;
                ensure!(answer.status == 200, "{}", answer.text());
            }
            Step::TakePort => {
                let listener = tokio::net::TcpListener::bind(("0.0.0.0", port(row))).await?;
                let program = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
                self.other_programs.lock().expect("a lock").insert(port(row), program);
            }
            Step::FreePort => self.other_programs.lock().expect("a lock")[&port(row)].abort(),
            Step::Served => {
                // Requests before the first instance would count as errors of the route.
                let path = format!("/roo/v1/readiness/{}", fill(row.rule));
                until(&path, async || {
                    let readiness = node.api.get(&path).await?.json()?;
                    ensure!(readiness["state"] == "ready", "{readiness}");
                    Ok(())
                })
                .await?;
                self.wait_until_visitors_get(row, true).await?;
            }
            _ => self.manager.change(|state| change_docker(state, row.name, step, fill)),
        }
        Ok(())
    }

    /// Whether a visitor's request to a node gets a response from the site that is no server error.
    async fn visit(&self, row: &Row, node: &Node) -> bool {
        let url = self.fill(row, if row.url == "tcp" { "http://{host}:{port}/" } else { row.url });
        let url: http::Uri = url.parse().expect("a URL");
        let host = url.host().unwrap_or_default();
        let answer = async {
            if url.scheme_str() == Some("https") {
                return self.https.get(node.https, host, url.path()).await;
            }
            let address = url.port_u16().map_or(node.http, |port| SocketAddr::new(node.http.ip(), port));
            send(address, request(Method::GET, host, url.path(), "")).await
        };
        let answer = tokio::time::timeout(VISIT_TIMEOUT, answer).await;
        matches!(answer, Ok(Ok(it)) if !it.status.is_server_error() && it.header("roo-error") != "unknown-host")
    }

    /// Waits until all nodes have the rule, and two requests to each of them succeed, or fail.
    pub async fn wait_until_visitors_get(&self, row: &Row, success: bool) -> Result<()> {
        let path = format!("/roo/v1/routes/{}", self.fill(row, row.rule));
        let what = format!("requests of the row {} {}", row.name, if success { "succeed" } else { "fail" });
        let on_node = async |node: &Node| {
            until(&what, async || {
                ensure!(node.api.get(&path).await?.status == 200, "it has no route");
                ensure!(tokio::join!(self.visit(row, node), self.visit(row, node)) == (success, success));
                Ok(())
            })
            .await
        };
        try_join_all(self.nodes.iter().map(on_node)).await.map(drop)
    }

    /// Runs the first command in `fix` that repairs something, as it is printed. Returns whether there is one.
    pub async fn apply_fix(&self, row: &Row, fix: &str) -> Result<bool> {
        let fix = fix.replace('\'', "").replace("DIR", &self.fill(row, "{www}")).replace("NETWORK", "forenet");
        for command in fix.split('`').skip(1).step_by(2) {
            let words: Vec<&str> = command.split(' ').collect();
            let docker = |name: &str, steps: &[Step]| {
                ensure!(name == row.name, "`{command}` does not name {}", row.name);
                self.manager.change(|state| {
                    state.tasks.retain(|task| task["ServiceID"] != name);
                    steps.iter().for_each(|step| change_docker(state, name, step, |text| self.fill(row, text)));
                });
                Ok(())
            };
            match words[..] {
                ["roo", "route", "resume" | "rm", ..] | ["roo", "site", "publish", ..] => {
                    cli::ok(self.node(), &words[1..]).await?;
                }
                ["docker", "start" | "unpause", ref name @ ..] => {
                    docker(&name.concat(), &[Step::Container("running", "Up 1 second")])?;
                }
                ["docker", "service", "scale", name] => {
                    docker(name.trim_end_matches("=1"), &[Step::Service(1, &[]), Step::Running("forenet")])?;
                }
                ["docker", "service", "rollback", name] | ["docker", "service", "update", "--network-add", _, name] => {
                    docker(name, &[Step::Service(1, &[]), Step::Running("forenet")])?;
                }
                _ => continue,
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Removes all services, containers and routes.
    pub async fn clear(&self) -> Result<()> {
        self.manager.change(|state| *state = State::default());
        let api = &self.node().api;
        for route in api.get("/roo/v1/routes").await?.json()?.as_array().into_iter().flatten() {
            let path = format!("/roo/v1/kv/com.roo.host:{}", route["rule"].as_str().unwrap_or_default());
            api.call(Method::DELETE, &path, "").await?;
        }
        Ok(())
    }
}

fn port(row: &Row) -> u16 {
    (FIRST_PORT + ROWS.iter().position(|it| it.name == row.name).unwrap_or_default()) as u16
}

fn change_docker(state: &mut State, name: &str, step: &Step, fill: impl Fn(&str) -> String) {
    let host = format!("{name}.test");
    let own = state.services.iter().position(|service| service["ID"] == name);
    let template = own.map(|own| state.services[own]["Spec"]["TaskTemplate"].clone()).unwrap_or_default();
    let mut next = task(name, 1);
    (next["ID"], next["Spec"]) = (json!(format!("{name}{}", state.tasks.len())), template);
    next["Status"]["Timestamp"] = json!(format!("2026-01-01T00:00:{:02}Z", state.tasks.len()));
    match *step {
        Step::Service(replicas, labels) => {
            let mut service = service(name, &host, replicas);
            service["Spec"]["TaskTemplate"] = json!({ "ContainerSpec": { "Image": "shop:1" } });
            labels.iter().for_each(|(label, value)| service["Spec"]["Labels"][label] = json!(fill(value)));
            state.services.retain(|other| other["ID"] != name);
            state.services.push(service);
        }
        Step::Running(network) => {
            let ip = if network == "forenet" { format!("{}/8", address(1)) } else { "10.9.0.1/24".to_owned() };
            next["NetworksAttachments"] = json!([{ "Network": { "Spec": { "Name": network } }, "Addresses": [ip] }]);
            state.tasks.push(next);
        }
        Step::Task(task_state, error) => {
            (next["Status"]["State"], next["Status"]["Err"]) = (json!(task_state), json!(error));
            next["DesiredState"] = json!(if task_state == "pending" { "running" } else { "shutdown" });
            state.tasks.push(next);
        }
        Step::Update(update_state) => {
            let service = &mut state.services[own.expect("a service")];
            service["Spec"]["TaskTemplate"] = json!({ "ContainerSpec": { "Image": "shop:2" } });
            service["UpdateStatus"] = json!({ "State": update_state });
        }
        Step::Redeploy => {
            let is_other = |id: &Value| *id != name && *id != format!("{name}2");
            state.services.retain(|service| is_other(&service["ID"]));
            state.tasks.retain(|task| is_other(&task["ServiceID"]));
            change_docker(state, name, &Step::Service(1, &[]), str::to_owned);
            change_docker(state, name, &Step::Running("forenet"), str::to_owned);
        }
        Step::SecondService => {
            let name = format!("{name}2");
            state.services.push(service(&name, &host, 1));
            state.tasks.push(task(&name, 1));
        }
        Step::Container(container_state, status) => {
            let mut container = container(name, &host, 1);
            (container["Id"], container["State"], container["Status"]) =
                (json!(name), json!(container_state), json!(status));
            state.containers.retain(|other| other["Id"] != name);
            state.containers.push(container);
        }
        Step::ContainerLabel(label, value) => {
            let container = state.containers.iter_mut().find(|it| it["Id"] == name).expect("a container");
            container["Labels"][label] = json!(value);
        }
        _ => unreachable!("the step is not about Docker"),
    }
}
