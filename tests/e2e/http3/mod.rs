//! `--http3` on the real binary: clients with other QUIC stacks, telemetry, upgrades and socket activation.

use std::net::{SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;

use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use roo_test_support::http3_client as client;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_address;
use crate::support::process::python;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};
use crate::upgrade::Group;
use client::{Client, DATA, frame, request};

const HOST: &str = "shop.test";

async fn respond(request: Request<hyper::body::Incoming>) -> Response<Full<Bytes>> {
    let body = match request.uri().path() {
        "/header" => Bytes::copy_from_slice(request.headers()["x-value"].as_bytes()),
        "/echo" => request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default(),
        "/refuse" => return Response::builder().status(413).body(Full::from("no")).expect("a response"),
        _ => Bytes::from("fine"),
    };
    Response::new(Full::new(body))
}

/// A node that serves [`HOST`] over HTTP/3.
struct Site {
    node: Node,
    ca: String,
    _upstream: Upstream,
}

impl Site {
    async fn start(start: Start) -> Result<Site> {
        let node = start.https(free_address()?.port()).args(["--http3"]).spawn().await?;
        node.ready().await?;
        let (upstream, https) = (Upstream::serve(respond).await?, node.https_client().await?);
        node.route(&format!("{HOST}:https"), &upstream.url()).await?;
        until("the route is live", async || {
            ensure!(https.get(node.https, HOST, "/").await?.status == 200);
            Ok(())
        })
        .await?;
        Ok(Site { ca: node.api.get("/roo/v1/ca").await?.text(), node, _upstream: upstream })
    }

    async fn connect(&self) -> Result<Client> {
        Ok(Client::connect(&client::config(&self.ca), self.node.https, HOST).await?)
    }

    /// Runs a client script of this directory, and returns what it prints.
    async fn script(&self, context: &Context, name: &str) -> Result<Value> {
        std::fs::write(context.path("ca.pem"), &self.ca)?;
        let script = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/http3").join(name);
        let mut command = Command::new(python());
        command.arg(script).args([HOST, &self.node.https.port().to_string()]).arg(context.path("ca.pem"));
        let output = command.kill_on_drop(true).output().await.context("run `misc/install.sh` first")?;
        ensure!(output.status.success(), "{}", cli::text(&output));
        Ok(serde_json::from_slice(&output.stdout)?)
    }
}

#[tokio::test]
async fn aioquic_is_served_and_its_requests_are_logged_and_counted() -> Result<()> {
    let context = Context::new();
    let log = context.path("access.log");
    let site = Site::start(Start::new(&context, "node").args(["--access-log", &log.to_string_lossy()])).await?;
    let result = site.script(&context, "aioquic_client.py").await?;
    let every_byte: String = (0x21..0x7f).chain(0x80..=0xff_u8).map(char::from).collect();
    ensure!(result["header"]["body"] == every_byte + &"0".repeat(2_000), "{}", result["header"]);
    ensure!(result["upload"]["body"] == "abc".repeat(100_000));
    let parallel = result["parallel"].as_array().context("responses")?;
    ensure!(parallel.len() == 20 && parallel.iter().all(|response| response["body"] == "fine"), "{parallel:?}");
    let headers = &parallel[0]["headers"];
    ensure!(headers[":status"] == "200" && headers["content-length"] == "4", "{headers}");
    ensure!(headers["alt-svc"] == format!("h3=\":{}\"; ma=86400", site.node.https.port()), "{headers}");
    ensure!(result["early_data"] == json!([null]) && result["resumed"] == true, "{}", result["early_data"]);

    let line = until("the upload is logged", async || {
        let text = std::fs::read_to_string(&log)?;
        Ok(serde_json::from_str::<Value>(text.lines().find(|line| line.contains("/echo")).context("no line")?)?)
    })
    .await?;
    ensure!(line["protocol"] == "HTTP/3.0" && line["tls"] == "TLSv1_3" && line["client"] == "127.0.0.1", "{line}");
    ensure!(line["received_bytes"] == 300_000 && line["sent_bytes"] == 300_000 && line["end"] == "whole", "{line}");
    let metrics = until("all requests are counted", async || {
        let metrics = site.node.api.get("/metrics").await?.text();
        ensure!(metrics.contains("method=\"GET\",proto=\"3\"} 22"), "{metrics}");
        Ok(metrics)
    })
    .await?;
    ensure!(metrics.contains("roo_http3_protocol_errors_total 0"), "{metrics}");
    Ok(())
}

#[tokio::test]
async fn the_dashboard_host_is_served_and_needs_a_login() -> Result<()> {
    const DASHBOARD: &str = "roo.test";
    let context = Context::new();
    let site = Site::start(Start::new(&context, "node").secret()?.args(["--dashboard-host", DASHBOARD])).await?;
    let client = until("the host has its certificate", async || {
        Ok(Client::connect(&client::config(&site.ca), site.node.https, DASHBOARD).await?)
    })
    .await?;
    ensure!(client.get(DASHBOARD, "/").await.text().contains("<html"));
    ensure!(client.get(DASHBOARD, "/roo/v1/routes").await.status == 401);

    let headers = [("x-roo-csrf", "1"), ("origin", &format!("https://{DASHBOARD}"))];
    let token = frame(DATA, json!({ "token": site.node.api.token }).to_string());
    let login = client.send(&[request("POST", DASHBOARD, "/roo/v1/session", &headers), token].concat()).await;
    let (cookie, _) = login.header("set-cookie").and_then(|line| line.split_once(';')).context("no cookie")?;
    // Browsers send each cookie in a field of its own.
    let cookies = [("cookie", "other=1"), ("cookie", cookie)];
    ensure!(client.send(&request("GET", DASHBOARD, "/roo/v1/routes", &cookies)).await.text().contains(HOST));
    Ok(())
}

#[tokio::test]
async fn chromium_switches_to_http3_after_alt_svc() -> Result<()> {
    let context = Context::new();
    let site = Site::start(Start::new(&context, "node")).await?;
    let result = site.script(&context, "chromium_client.py").await?;
    ensure!(result["first"] == "h2" && result["upload"] == json!({"protocol": "h3", "length": 300_000}), "{result}");
    // The response comes while the upload is still under way. The upstream may also reset its connection first.
    ensure!(result["refused"]["protocol"] == "h3", "{result}");
    Ok(())
}

#[tokio::test]
async fn an_upgrade_finishes_open_requests_and_refuses_no_connection() -> Result<()> {
    let context = Context::new();
    let site = Site::start(Start::new(&context, "node").secret()?.under(["setsid".to_owned()])).await?;
    let _group = Group(site.node.process.id().context("it runs")?);
    let client = site.connect().await?;
    let mut upload = client.open(&[request("POST", HOST, "/echo", &[]), frame(DATA, "before ")].concat()).await;
    let mut control = client.server_control().await;
    let upgrade = async {
        cli::ok(&site.node, &["upgrade"]).await?;
        control.go_away().await;
        anyhow::Ok(())
    };
    let new_clients = async {
        for _ in 0..2_000 {
            site.connect().await?.get(HOST, "/").await.text();
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        anyhow::bail!("the upgrade has not ended")
    };
    tokio::select! {
        result = upgrade => result?,
        result = new_clients => return result,
    }
    ensure!(site.connect().await?.get(HOST, "/").await.text() == "fine");
    upload.write(&frame(DATA, "after")).await;
    upload.finish();
    ensure!(upload.response().await.text() == "before after");
    site.node.process.has_drained().await?;
    ensure!(site.connect().await?.get(HOST, "/").await.text() == "fine");
    Ok(())
}

#[tokio::test]
async fn after_a_crash_clients_get_a_stateless_reset() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").secret()?.raft(free_address()?);
    let mut site = Site::start(start.clone()).await?;
    let client = site.connect().await?;
    ensure!(client.get(HOST, "/").await.text() == "fine");
    site.node.process.kill().await?;
    let node = start.https(site.node.https.port()).args(["--http3"]).spawn().await?;
    node.ready().await?;
    // A late acknowledgement may have provoked the reset already.
    let _request = client.try_open(&request("GET", HOST, "/", &[])).await;
    let reason = client.quic.closed().await;
    ensure!(reason == quinn::ConnectionError::Reset, "{reason}");
    Ok(())
}

#[tokio::test]
async fn an_activated_socket_is_used_and_a_taken_port_is_named() -> Result<()> {
    let (context, https) = (Context::new(), free_address()?);
    let socket = UdpSocket::bind(https)?;
    let said = Start::new(&context, "refused").https(https.port()).args(["--http3"]).refused().await?;
    ensure!(said.contains(&format!("cannot listen on UDP {https} for HTTP/3")), "{said}");

    let script = "exec 3<&0 </dev/null; export LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=http3; exec \"$@\"";
    let (any, mut command) = (SocketAddr::new(https.ip(), 0).to_string(), Command::new("bash"));
    command.args(["-c", script, "bash"]).arg(roo_bin()).args(["run", "--http3", "--acme-directory", "off"]);
    command.args(["--https", &https.to_string(), "--http", &any, "--api", &any, "--raft", &any, "--workers", "2"]);
    command.arg("--data-dir").arg(context.path("node")).stdin(OwnedFd::from(socket));
    let log = std::fs::File::create(context.path("node.log"))?;
    let _node = command.stdout(log.try_clone()?).stderr(log).kill_on_drop(true).spawn()?;
    // There is no route, so the node answers with a TLS alert. An unread socket would time out.
    until("the node answers", async || match Client::connect(&client::config(""), https, HOST).await {
        Err(quinn::ConnectionError::ConnectionClosed(_)) => Ok(()),
        other => anyhow::bail!("{:?}", other.err()),
    })
    .await
}
