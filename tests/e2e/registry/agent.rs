//! `roo agent` during an outage, over TLS, and as `lobbyd`.

use serde_json::json;

use super::{Agent, Client, event, post, wait_for_ports};
use crate::support::api::Api;
use crate::support::cli::{roo, text};
use crate::support::cluster::{SECRET, Start, token};
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_address;
use crate::support::{Result, ensure};

#[tokio::test]
async fn an_agent_answers_from_its_cache_during_an_outage_and_registers_again() -> Result<()> {
    let (context, address) = (Context::new(), free_address()?);
    let start =
        |name| Ok::<_, anyhow::Error>(Start::new(&context, name).secret()?.api(address.port()).args(["--api-tls"]));
    let mut node = start("node")?.spawn().await?;
    let ca = context.path("ca.pem");
    std::fs::write(&ca, roo(None, &["ca", "api", "--secret", SECRET]).await?.stdout)?;
    let (join, ca, token) = (format!("https://{address}"), ca.display().to_string(), token()?);
    let args = |labels| ["--join", &join, "--ca-file", &ca, "--token", &token, "--labels", labels];
    let first = Agent::start(&context, "first", &args("service:web:1")).await?;
    let mut second = Agent::start(&context, "second", &args("service:web:2")).await?;
    let gone = Client::open(&first.api, "/etcd/register?service=dog&ip=127.0.0.1&port=1").await?;
    wait_for_ports(&first.api, "web", &[1, 2]).await?;
    wait_for_ports(&second.api, "dog", &[1]).await?;

    node.process.kill().await?;
    first.wait_until_connected(false).await?;
    ensure!(first.api.get("/readyz").await?.status == 200 && first.api.get("/etcd/leader").await?.status == 503);
    let event = json!({ "event_type": "t", "event_body": "" }).to_string();
    ensure!(first.api.call(http::Method::POST, "/etcd/event", event).await?.status == 500);
    drop(gone);
    let _new = Client::open(&first.api, "/etcd/register?service=dog&ip=127.0.0.1&port=2").await?;
    wait_for_ports(&first.api, "dog", &[2]).await?;
    wait_for_ports(&first.api, "web", &[1, 2]).await?;

    // The cluster comes back without any of its data.
    let _node = start("new-node")?.spawn().await?;
    wait_for_ports(&second.api, "dog", &[2]).await?;
    wait_for_ports(&second.api, "web", &[1, 2]).await?;
    first.wait_until_connected(true).await?;
    second.process.signal("TERM").await?;
    ensure!(second.process.wait().await?.success());
    wait_for_ports(&first.api, "web", &[1]).await
}

#[tokio::test]
async fn called_as_lobbyd_the_agent_reads_lobbys_environment() -> Result<()> {
    let context = Context::new();
    let lobbyd = context.path("lobbyd");
    std::os::unix::fs::symlink(std::fs::canonicalize(roo_bin())?, &lobbyd)?;
    std::fs::create_dir(context.path("labels"))?;
    std::fs::write(context.path("labels/file"), "from:file\n")?;
    let mut command = Agent::command(&context, &lobbyd);
    command.envs([("HOST", "127.0.0.1"), ("PORT", "0"), ("TOKEN", "short"), ("HOSTNAME", "ignored"), ("TTL", "60")]);
    command.envs([("LABELS", "service:ns,ns:primary"), ("ROO_HOSTNAME", "ns1"), ("CLEAN_EVERY", "15")]);
    command.envs([("REGISTER", "t"), ("DISABLE_API", "F")]);
    command.env("LABELS_PATH", context.path("labels"));
    let agent = Agent::spawn(command, &context.path("lobbyd.log")).await?;

    for token in [None, Some("wrong".to_owned())] {
        let answer = Api { token, ..agent.api.clone() }.get("/v1/discovery").await?;
        ensure!(answer.status == 403 && answer.json()? == json!({ "message": "access denied" }), "{answer:?}");
    }
    let api = Api { token: Some("short".to_owned()), ..agent.api.clone() };
    let own = api.get("/v1/discovery").await?.json()?;
    ensure!(own["hostname"] == "ns1" && own["labels"] == json!(["from:file", "ns:primary", "service:ns"]), "{own}");
    wait_for_ports(&api, "ns", &[80]).await?;
    let mut monitor = Client::open(&api, "/etcd/monitor?monitor=ns").await?;
    post(&api, "/etcd/event", json!({ "event_type": "t", "event_body": "local" })).await?;
    ensure!(monitor.next().await? == event("t", "local"));

    let refused = Agent::command(&context, &lobbyd).env("DRIVER", "Redis").output().await?;
    ensure!(refused.status.code() == Some(2) && text(&refused).contains("`Redis` is not supported"), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn a_second_agent_on_a_machine_does_not_erase_its_labels() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    let start = async |log: &str, labels: &str| {
        let mut command = Agent::command(&context, &roo_bin());
        command.args(["agent", "--listen", "127.0.0.1:0", "--join", &node.api.address.to_string()]);
        command.args(["--register", &format!("{log}=127.0.0.1:9")]).env("ROO_LABELS", labels);
        let agent = Agent::spawn(command, &context.path(log)).await?;
        // Hosts are sent before instances.
        wait_for_ports(&node.api, log, &[9]).await?;
        anyhow::Ok(agent)
    };
    let _first = start("first", "service:mail:25").await?;
    let _unlabelled = start("unlabelled", "").await?;
    wait_for_ports(&node.api, "mail", &[25]).await?;
    let labelled = start("labelled", "service:mail:26").await?;
    wait_for_ports(&node.api, "mail", &[26]).await?;
    node.process.output_with("give each its own --hostname").await?;
    labelled.process.signal("TERM").await?;
    wait_for_ports(&node.api, "mail", &[25]).await
}

#[tokio::test]
async fn an_agent_takes_what_the_clients_of_lobby_and_hound_dog_send() -> Result<()> {
    let (context, token) = (Context::new(), "sixteen-letters!");
    let mut command = Agent::command(&context, &roo_bin());
    command.args(["agent", "--listen", "127.0.0.1:0", "--listen-token", token]);
    let agent = Agent::spawn(command, &context.path("agent.log")).await?;
    let headers = [("authorization", token), ("accept", "text/html, image/gif, *; q=.2, */*; q=.2")];
    let answer = agent.api.call_with(http::Method::GET, "/", &headers, "").await?;
    ensure!(answer.status == 200 && answer.json()?.is_array(), "{answer:?}");

    let api = Api { token: Some(token.to_owned()), ..agent.api.clone() };
    let mut monitor = Client::open(&api, "/etcd/monitor?monitor=shop").await?;
    post(&api, "/etcd/event", json!({ "event_type": "reload", "services": ["shop"] })).await?;
    ensure!(monitor.next().await? == event("reload", ""));
    Ok(())
}
