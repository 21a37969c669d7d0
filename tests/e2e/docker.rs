//! Nodes that follow a mock Docker daemon.

mod addresses;
mod apply;
mod cache;
pub(crate) mod daemon;
mod deployments;
mod dispatch;
mod full_disk;
mod guards;
mod kept;
mod label_sources;
mod legacy;
mod limits;
mod problems;
pub(crate) mod releases;
mod rollout;
mod rules;
mod scale;
mod stopped;
mod streams;
mod traefik;
mod volumes;
mod wake;
mod watches;

use std::sync::Arc;

use http::Method;
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::net::{TcpListener, UnixStream};

use self::daemon::{Daemon, State, backends, container, isolated, service, task};
use crate::support::api::{request, send};
use crate::support::cluster::{Cluster, Node, Start, formed};
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// A cluster of a node on this manager and a node on a worker, and the worker's daemon.
async fn pair(context: &Context, manager: &Daemon, dns: &Dns) -> Result<([Start; 2], [Node; 2], Daemon)> {
    let worker = Daemon::start(context, "worker", State { is_worker: true, ..State::default() })?;
    let plan = Cluster::plan(context, 2, &["--resolver", &dns.address.to_string()])?;
    let starts = [plan[0].clone().args(manager.args()), plan[1].clone().args(worker.args())];
    let nodes = [starts[0].spawn().await?, starts[1].spawn().await?];
    formed(&nodes).await?;
    Ok((starts, nodes, worker))
}

/// The number of the backend that responds, or the status and error code.
async fn ask(node: &Node, host: &str) -> Result<String> {
    let answer = send(node.http, request(Method::GET, host, "/", "")).await?;
    Ok(if answer.status == 200 { answer.text() } else { format!("{} {}", answer.status, answer.header("roo-error")) })
}

async fn served_by(node: &Node, host: &str, backend: u8) -> Result<()> {
    until(&format!("{backend} serves {host}"), async || {
        let answer = ask(node, host).await?;
        ensure!(answer == backend.to_string(), "{answer}");
        Ok(())
    })
    .await
}

/// The first backend that responds at all.
async fn first_backend(node: &Node, host: &str) -> Result<String> {
    until("a backend responds", async || {
        let answer = ask(node, host).await?;
        ensure!(answer.parse::<u8>().is_ok(), "{answer}");
        Ok(answer)
    })
    .await
}

#[tokio::test]
async fn a_host_passes_from_a_service_without_replicas_to_one_that_runs() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2]).await?;
        let services = vec![service("blue", "shop.test", 1), service("green", "shop.test", 1)];
        let state = State { services, tasks: vec![task("blue", 1), task("green", 2)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        served_by(&node, "shop.test", 1).await?;
        for (blue, green, running, backend) in [(0, 1, "green", 2), (1, 0, "blue", 1)] {
            daemon.change(|state| {
                state.services = vec![service("blue", "shop.test", blue), service("green", "shop.test", green)];
                state.tasks = vec![task(running, backend)];
            });
            served_by(&node, "shop.test", backend).await?;
        }
        Ok(())
    })
    .await
}

fn ended(service: &str, state: &str, error: &str) -> Value {
    json!({ "ID": service, "ServiceID": service, "DesiredState": "shutdown", "Status": { "State": state, "Err": error } })
}

#[tokio::test]
async fn managers_and_workers_name_outages_and_label_problems() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let causes = [
            ("off", "no-replicas", "scaled to 0 replicas"),
            ("sick", "unhealthy", "dockerexec: unhealthy container"),
            ("absent", "image-missing", "No such image: absent:1"),
            ("apart", "no-shared-network", "shares no network with Roo (it is in backnet)"),
        ];
        let site = |name: &str| service(name, &format!("{name}.test"), u32::from(name != "off"));
        let mut services: Vec<Value> = causes.iter().map(|(name, ..)| site(name)).chain([site("typo")]).collect();
        services[4]["Spec"]["Labels"]["roo.port"] = json!("eighty");
        let mut apart = task("apart", 1);
        apart["NetworksAttachments"] =
            json!([{ "Network": { "Spec": { "Name": "backnet" } }, "Addresses": ["10.9.0.1/24"] }]);
        let sick = ended("sick", "failed", "task: non-zero exit (137): dockerexec: unhealthy container");
        let tasks = vec![apart, sick, ended("absent", "rejected", "No such image: absent:1")];
        let daemon = Daemon::start(&context, "manager", State { services, tasks, ..State::default() })?;
        let dns = Dns::start(Vec::new()).await?;
        let (_, nodes, _worker) = pair(&context, &daemon, &dns).await?;
        for node in &nodes {
            for (name, cause, words) in causes {
                until("explain names the cause", async || {
                    let told = node.api.get(&format!("/roo/v1/explain?url=http://{name}.test")).await?.json()?;
                    let why = told["instances"][0]["why"].as_str().unwrap_or_default();
                    ensure!(told["outages"][0]["cause"] == cause && why.contains(words), "{told}");
                    let page = cli::ok(node, &["route", "explain", &format!("http://{name}.test")]).await?;
                    ensure!(page.contains(words), "{page}");
                    Ok(())
                })
                .await?;
            }
            until("status names all causes", async || {
                let status = cli::ok(node, &["status"]).await?;
                ensure!(causes.iter().all(|(.., words)| status.contains(words)), "{status}");
                ensure!(status.contains("service typo: roo.port is 'eighty'"), "{status}");
                let page = cli::ok(node, &["route", "explain", "http://typo.test"]).await?;
                ensure!(page.contains("roo.port is 'eighty'"), "{page}");
                Ok(())
            })
            .await?;
        }
        daemon.change(|state| state.services.clear());
        until("the worker has nothing to report", async || {
            let swarm = &nodes[1].api.status().await?["swarm"];
            ensure!(swarm["problems"] == json!([]) && swarm["outages"] == json!([]), "{swarm}");
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn paused_containers_and_tasks_get_no_requests_until_they_resume() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2, 11, 12]).await?;
        let labels = json!({ "com.docker.swarm.service.name": "shop", "com.docker.swarm.task.id": "shop1" });
        let state = State {
            services: vec![service("shop", "shop.test", 2)],
            tasks: vec![task("shop", 1), task("shop", 2)],
            containers: vec![
                json!({ "Id": "c1", "Labels": labels }),
                container("blog", "blog.test", 11),
                container("blog", "blog.test", 12),
            ],
            ..State::default()
        };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
        let set =
            |to: &str| daemon.change(|state| state.containers[..2].iter_mut().for_each(|one| one["State"] = json!(to)));
        served_by(&node, "shop.test", 1).await?;
        served_by(&node, "blog.test", 11).await?;
        set("paused");
        until("only the others are used", async || {
            for _ in 0..4 {
                ensure!(ask(&node, "shop.test").await? == "2" && ask(&node, "blog.test").await? == "12");
            }
            let stored = node.api.get("/roo/v1/services/shop/shop1").await?.text();
            ensure!(stored.contains("stopping"), "other nodes must know too: {stored}");
            Ok(())
        })
        .await?;
        set("running");
        served_by(&node, "shop.test", 1).await?;
        served_by(&node, "blog.test", 11).await
    })
    .await
}

/// A self-signed certificate for `localhost` with CA:TRUE, as `openssl req -x509` makes it.
fn self_signed() -> Result<(rcgen::Certificate, rcgen::KeyPair)> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()])?;
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    Ok((params.self_signed(&key)?, key))
}

#[tokio::test]
async fn a_private_key_in_a_ca_label_is_neither_stored_nor_shown() -> Result<()> {
    let context = Context::new();
    let (certificate, key) = self_signed()?;
    let key = key.serialize_pem();
    let mut shop = service("shop", "https://shop.test", 0);
    shop["Spec"]["Labels"]["roo.client-tls.ca"] = json!(format!("{key}{}", certificate.pem()));
    let daemon = Daemon::start(&context, "manager", State { services: vec![shop], ..State::default() })?;
    let dns = Dns::start(Vec::new()).await?;
    let start = Start::new(&context, "node").args(daemon.args()).args(["--resolver", &dns.address.to_string()]);
    let node = start.spawn().await?;
    let route = until("the route is stored", async || {
        node.api.value("com.roo.host:shop.test:https").await?.ok_or_else(|| anyhow::anyhow!("it is not"))
    })
    .await?;
    let swarm = node.api.get("/roo/v1/swarm").await?.text();
    let secret = key.lines().nth(2).unwrap_or_default();
    for text in [&route, &swarm, &node.process.output()] {
        ensure!(!text.contains(secret), "{text}");
    }
    ensure!(route.contains("BEGIN CERTIFICATE") && swarm.contains("contains a private key"), "{route}\n{swarm}");
    Ok(())
}

#[tokio::test]
async fn the_ca_file_may_hold_the_daemons_own_certificate() -> Result<()> {
    let context = Context::new();
    let daemon = Daemon::start(&context, "manager", State::default())?;
    let (certificate, key) = self_signed()?;
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let host = format!("tcp://localhost:{}", listener.local_addr()?.port());
    let socket = daemon.socket.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (handshake, socket) = (acceptor.accept(stream), socket.clone());
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut UnixStream::connect(socket).await?).await
            });
        }
    });
    let saved_on_windows = format!("\u{feff}{}", certificate.pem().replace('\n', "\r\n"));
    for (name, pem, state) in [("own", saved_on_windows, "watching"), ("other", self_signed()?.0.pem(), "unreachable")]
    {
        let file = context.path(&format!("{name}.pem"));
        std::fs::write(&file, pem)?;
        let args = ["--swarm", "--docker-host", &host, "--docker-ca", &file.to_string_lossy()];
        let node = Start::new(&context, name).args(args).spawn().await?;
        let swarm = until("the daemon was contacted", async || {
            let swarm = node.api.get("/roo/v1/swarm").await?.json()?;
            ensure!(swarm["state"].is_string() && swarm["state"] != "connecting", "{swarm}");
            Ok(swarm)
        })
        .await?;
        ensure!(swarm["state"] == state, "{name}: {swarm}");
    }
    Ok(())
}

#[tokio::test]
async fn doctor_names_the_labelled_hosts_that_inherit_client_certificates() -> Result<()> {
    let context = Context::new();
    let (certificate, _) = self_signed()?;
    let mut wildcard = service("staff", "https://*.staff.test", 0);
    wildcard["Spec"]["Labels"]["roo.client-tls.ca"] = json!(certificate.pem());
    let services = vec![wildcard, service("wiki", "https://wiki.staff.test", 0)];
    let daemon = Daemon::start(&context, "manager", State { services, ..State::default() })?;
    let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;

    let doctor = ["doctor", "--skip", "dns"];
    let parts = ["route-certificates:*.staff.test:https", "do too: wiki.staff.test:https", "roo.no-inherit=true"];
    stopped::prints(&node, &doctor, &parts).await?;

    daemon.change(|state| state.services[1]["Spec"]["Labels"]["roo.no-inherit"] = json!("true"));
    until("the finding ends", async || {
        let report = stopped::prints(&node, &doctor, &[]).await?;
        ensure!(!report.contains("route-certificates"), "{report}");
        Ok(())
    })
    .await
}
