//! The fix of a failed connection names the setting that repairs it.

use serde_json::json;
use tokio::net::TcpStream;
use tokio::process::Command;

use super::application::{Application, FROZEN};
use super::{FEW_CONNECTIONS, findings, has_state, route, shows, start, visit};
use crate::docker::daemon::{Daemon, State, backends, container, isolated};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::Process;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

fn openssl(context: &Context, arguments: &str) -> Command {
    let mut command = Command::new("openssl");
    command.args(arguments.split_whitespace()).current_dir(context.dir());
    command
}

#[tokio::test]
async fn each_failure_names_its_setting() -> Result<()> {
    let context = Context::new();
    let nodes = [start(Start::new(&context, "node")).await?];
    let plain = Application::running(400).await?.address;
    let silent = Application::running(FROZEN).await?.address;

    let self_signed = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=nas \
        -addext subjectAltName=DNS:nas.test";
    ensure!(openssl(&context, self_signed).output().await?.status.success());
    let address = free_address()?;
    let server = openssl(&context, &format!("s_server -www -accept {address} -cert cert -key key"));
    let _server = Process::spawn(server, &context.path("openssl.log"))?;
    until("the server listens", async || Ok(TcpStream::connect(address).await.map(drop)?)).await?;

    let nas = format!("https://{address}");
    let ca = std::fs::read_to_string(context.path("cert"))?;
    for (name, document, state, text) in [
        ("untrusted", json!({ "to": nas }), "down", "tls.ca"),
        ("misnamed", json!({ "to": nas, "tls": { "ca": ca } }), "down", "tls.server_name"),
        ("repaired", json!({ "to": nas, "tls": { "ca": ca, "server_name": "nas.test" } }), "up", ""),
        ("plain", json!({ "to": format!("https://{plain}") }), "down", "scheme to http://"),
        (
            "silent",
            json!({ "to": format!("https://{silent}"), "connect_timeout": "200ms" }),
            "down",
            "scheme to http://",
        ),
        (
            "socket",
            json!({ "to": format!("unix:{}", context.path("app.sock").display()) }),
            "down",
            "to --unix-upstreams",
        ),
    ] {
        let rule = format!("{name}.test:http");
        route(&nodes, &rule, &document.to_string()).await?;
        visit(&nodes[0], &format!("{name}.test"), "/").await?;
        has_state(&nodes[0], &rule, state, text).await?;
    }

    let problems = nodes[0].api.get("/roo/v1/attention").await?;
    let problems = problems.text();
    ensure!(!["Other(", "InvalidContentType", "DnsName"].iter().any(|debug| problems.contains(debug)), "{problems}");
    Ok(())
}

#[tokio::test]
async fn a_container_is_told_to_listen_on_all_addresses() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let state = State { containers: vec![container("shop", "shop.test", 1)], is_worker: true, ..State::default() };
        let daemon = Daemon::start(&context, "docker", state)?;
        let node = start(Start::new(&context, "node").args(daemon.args())).await?;
        has_state(&node, "shop.test:http", "down", "listen on 0.0.0.0").await
    })
    .await
}

#[tokio::test]
async fn a_port_that_the_image_does_not_expose_is_named_only_when_it_refuses() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1]).await?;
        let mut containers = vec![container("works", "works.test", 1), container("refuses", "refuses.test", 2)];
        containers.iter_mut().for_each(|one| one["Ports"] = json!([{ "PrivatePort": 81, "Type": "tcp" }]));
        let daemon = Daemon::start(&context, "docker", State { containers, is_worker: true, ..State::default() })?;
        let node = start(Start::new(&context, "node").args(FEW_CONNECTIONS).args(daemon.args())).await?;

        has_state(&node, "refuses.test:http", "down", "(Connection refused); the image exposes only the port 81")
            .await?;
        assert_eq!(visit(&node, "works.test", "/").await?, 200);
        shows(&node.api, "/roo/v1/attention", |found| findings(found) == ["error instances refuses.test:http"]).await?;
        let said = cli::ok(&node, &["status"]).await? + &node.process.output();
        ensure!(!said.contains("routes to port"), "{said}");
        Ok(())
    })
    .await
}
