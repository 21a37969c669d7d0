//! The sockets have the scopes, quota, revocation and audit of the HTTP API.

use http::Method;
use serde_json::{Value, json};

use super::{Agent, Client, open, post, put_host, refusals, scoped, wait_for_ports};
use crate::support::cli::{ok, text};
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;
use crate::support::{Result, ensure};

const AGENT: &str = "/roo/v1/agent";

async fn start(context: &Context, args: &[&str]) -> Result<Node> {
    let node = Start::new(context, "node").secret()?.args(args.iter().copied()).spawn().await?;
    node.ready().await?;
    Ok(node)
}

#[tokio::test]
async fn registrations_by_socket_are_audited_and_so_are_refusals() -> Result<()> {
    let context = Context::new();
    let log = context.path("audit.log");
    let node = start(&context, &["--audit", &log.display().to_string()]).await?;
    let api = scoped(&node.api, "shop", &["com.roo.service:shop:", "com.roo.registry.host:box"]).await?;
    drop(Client::open(&api, "/etcd/register?service=shop&ip=127.0.0.1&port=9").await?);
    ensure!(open(&api, "/etcd/register?service=bank&ip=127.0.0.1&port=9").await.is_err());
    let messages = [
        put_host("box", &[]),
        put_host("other", &[]),
        json!({ "remove": [{ "host": "box" }, "deleted"] }),
        json!({ "publish": { "event_type": "t", "event_body": "hidden", "services": ["shop"] } }),
    ];
    ensure!(refusals(&mut open(&api, AGENT).await?, messages).await?.len() == 1);
    until("all lines are written", async || {
        let text = std::fs::read_to_string(&log)?;
        let lines: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        for (path, change, status) in [
            ("/etcd/register", "put com.roo.service:shop:hound-dog@127.0.0.1:9", 200),
            ("/etcd/register", "delete com.roo.service:shop:hound-dog@127.0.0.1:9", 200),
            ("/etcd/register", "put com.roo.service:bank:hound-dog@127.0.0.1:9", 403),
            (AGENT, "put com.roo.registry.host:box", 200),
            (AGENT, "put com.roo.registry.host:other", 403),
            (AGENT, "delete com.roo.registry.host:box", 200),
            (AGENT, "publish", 200),
        ] {
            let is_it = |line: &&Value| line["path"] == path && line["changes"] == json!([change]);
            let line = lines.iter().find(is_it);
            ensure!(line.is_some_and(|line| line["who"] == "shop" && line["status"] == status), "{change}: {text}");
        }
        ensure!(!text.contains("hidden"));
        Ok(())
    })
    .await
}

#[tokio::test]
async fn replacing_a_host_needs_the_right_to_the_instances_that_it_has() -> Result<()> {
    let context = Context::new();
    let node = start(&context, &[]).await?;
    let shop = scoped(&node.api, "shop", &["com.roo.registry.host:", "com.roo.service:shop:"]).await?;
    let mut owner = open(&node.api, AGENT).await?;
    ensure!(refusals(&mut owner, [put_host("box", &["service:bank:81".to_owned()])]).await?.is_empty());
    let errors = refusals(&mut open(&shop, AGENT).await?, [put_host("box", &[]), put_host("own", &[])]).await?;
    ensure!(errors.len() == 1 && errors[0].contains("may not write `com.roo.service:bank:"), "{errors:?}");
    wait_for_ports(&node.api, "bank", &[81]).await
}

#[tokio::test]
async fn hosts_do_not_grow_past_the_quota_of_the_store() -> Result<()> {
    let context = Context::new();
    let node = start(&context, &["--store-bytes", "16MiB"]).await?;
    let labels: Vec<String> = (0..256).map(|number| format!("{number:0512}")).collect();
    let hosts = |labels| (0..160).map(move |number| put_host(&format!("host{number}"), labels));
    let mut socket = open(&node.api, AGENT).await?;
    ensure!(refusals(&mut socket, hosts(&[])).await?.is_empty());
    let errors = refusals(&mut socket, hosts(&labels)).await?;
    ensure!((30..60).contains(&errors.len()) && errors[0].contains("--store-bytes"), "{errors:?}");
    // A host that stays as it is, or shrinks, is still accepted.
    ensure!(refusals(&mut socket, [put_host("host0", &labels), put_host("host1", &labels[..9])]).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn an_idle_socket_ends_with_its_token_and_a_refused_agent_takes_no_registration() -> Result<()> {
    let context = Context::new();
    let node = start(&context, &["--discovery-ttl", "1h"]).await?;
    let api = scoped(&node.api, "shop", &["com.roo.service:shop:"]).await?;
    let (address, token) = (node.api.address.to_string(), api.token.clone().unwrap_or_default());
    let args = ["--join", &address, "--token", &token, "--discovery-ttl", "1h"];
    let agent = Agent::start(&context, "box", &args).await?;
    let registration = json!({ "address": "127.0.0.1:9", "app_name": "shop" });
    post(&agent.api, "/registry/register_instance", registration.clone()).await?;
    let path = "/etcd/register?service=shop&ip=127.0.0.1&port=1";
    let sockets = [Client::open(&api, "/etcd/monitor?monitor=shop").await?, Client::open(&agent.api, path).await?];
    wait_for_ports(&node.api, "shop", &[1, 9]).await?;

    ok(&node, &["token", "rm", "shop"]).await?;
    until("the sockets are closed", async || {
        ensure!(sockets.iter().all(|socket| socket.reader.is_finished()));
        Ok(())
    })
    .await?;
    let mut command = Agent::command(&context, &roo_bin());
    command.args(["agent", "--listen", "127.0.0.1:0"]).args(args);
    let late = Agent::spawn(command, &context.path("late.log")).await?;
    for agent in [&agent, &late] {
        until("the agent is refused", async || {
            ensure!(agent.api.get("/readyz").await?.text().contains("check --token"));
            Ok(())
        })
        .await?;
        let answer = agent.api.call(Method::POST, "/registry/register_instance", registration.to_string()).await?;
        ensure!(answer.status == 403 && answer.text().contains("--token"), "{answer:?}");
        ensure!(open(&agent.api, path).await.is_err());
    }
    // The cache is still served, once it was loaded.
    ensure!(agent.api.get("/v1/discoveries").await?.status == 200);
    for path in ["/v1/discoveries", "/v1/resolve?label=a", "/v1/prometheus/node", "/roo/v1/sd/prometheus"] {
        ensure!(late.api.get(path).await?.status == 503, "{path}");
    }
    Ok(())
}

#[tokio::test]
async fn an_agent_whose_registrations_are_refused_names_its_token_and_is_not_ready() -> Result<()> {
    let context = Context::new();
    let node = start(&context, &[]).await?;
    let address = node.api.address.to_string();
    let reader = Agent::start(&context, "reader", &["--join", &address]).await?;
    ensure!(reader.api.get("/readyz").await?.status == 200);

    // The second token may write the host, but not the instance that its label gives.
    let token = scoped(&node.api, "hosts", &["com.roo.registry.host:"]).await?.token.unwrap_or_default();
    for (name, flags) in [
        ("labels", &["--labels", "service:mail:2525"][..]),
        ("scoped", &["--labels", "service:mail:2525", "--token", &token]),
        ("register", &["--register", "mail=127.0.0.1:2525"]),
    ] {
        let agent = Agent::start(&context, name, &[&["--join", &address], flags].concat()).await?;
        let ready = agent.api.get("/readyz").await?;
        ensure!(ready.status == 503 && ready.text().contains("--token"), "{name}: {}", ready.text());
        until("the log names --token", async || {
            let log = agent.process.output();
            ensure!(log.contains("--token") && !log.contains("Authorization"), "{log}");
            Ok(())
        })
        .await?;

        let registration = r#"{"address":"127.0.0.1:9","app_name":"shop"}"#;
        for (path, body) in [("/registry/register_instance", registration), ("/v1/labels", "service:shop")] {
            let answer = agent.api.call(Method::POST, path, body).await?;
            ensure!(answer.status == 403 && answer.text().contains("--token"), "{name} {path}: {}", answer.text());
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_short_listen_token_is_refused() -> Result<()> {
    let context = Context::new();
    let mut command = Agent::command(&context, &roo_bin());
    command.args(["agent", "--listen", "127.0.0.1:0", "--listen-token", "fifteen-letters"]).kill_on_drop(true);
    let output = tokio::time::timeout(crate::support::wait::PATIENCE, command.output()).await??;
    ensure!(output.status.code() == Some(2) && text(&output).contains("at least 16 characters"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn the_callback_inherits_no_credentials() -> Result<()> {
    let context = Context::new();
    std::fs::write(context.path("callback"), "env > new && mv new environment")?;
    let mut command = Agent::command(&context, &roo_bin());
    command.args(["agent", "--listen", "127.0.0.1:0", "--callback", "sh callback", "--callback-first-run-delay", "0"]);
    let names = ["CF_DNS_API_TOKEN", "DESEC_TOKEN_FILE", "AWS_SECRET_ACCESS_KEY", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"];
    command.envs(
        ["CLOUDFLARE_DNS_API_TOKEN", "INWX_PASSWORD", "GCE_SERVICE_ACCOUNT", "OCI_PRIVKEY_FILE"]
            .map(|name| (name, "hidden")),
    );
    command.envs(names.map(|name| (name, "hidden"))).env("ZONE", "a").env("PATH", std::env::var("PATH")?);
    let _agent = Agent::spawn(command, &context.path("agent.log")).await?;
    let read = async || Ok(std::fs::read_to_string(context.path("environment"))?);
    let environment = until("the callback has run", read).await?;
    ensure!(environment.contains("ZONE=a") && !environment.contains("hidden"), "{environment}");
    Ok(())
}
