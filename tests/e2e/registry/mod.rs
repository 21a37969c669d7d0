//! The shared registry, Hound Dog's API and `roo agent`.

mod agent;
mod cluster;
mod gossip;
mod gossip_caller;
mod gossip_trust;
mod hound_dog;
mod limits;
mod own_labels;
mod rights;
mod single_node;

use std::path::Path;

use anyhow::Context as _;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::support::api::Api;
use crate::support::context::{Context, roo_bin};
use crate::support::process::Process;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};

pub(crate) type Socket = WebSocketStream<TcpStream>;

/// Opens a WebSocket. The token is sent in Lobby's form.
pub(crate) async fn open(api: &Api, path: &str) -> Result<Socket> {
    let mut request = format!("ws://{}{path}", api.address).into_client_request()?;
    if let Some(token) = &api.token {
        request.headers_mut().insert("authorization", format!("Token {token}").parse()?);
    }
    Ok(client_async(request, TcpStream::connect(api.address).await?).await?.0)
}

/// Sends messages on an agent's socket. Returns the node's refusals of them.
pub(crate) async fn refusals(socket: &mut Socket, messages: impl IntoIterator<Item = Value>) -> Result<Vec<String>> {
    let (mut sink, mut stream) = socket.split();
    let send = async {
        for message in messages.into_iter().chain([json!("ping")]) {
            sink.send(Message::text(message.to_string())).await?;
        }
        anyhow::Ok(())
    };
    let receive = async {
        let mut errors = Vec::new();
        loop {
            let message = tokio::time::timeout(PATIENCE, stream.next()).await?.context("the socket was closed")??;
            if message.to_text()?.starts_with(r#"{"changes""#) {
                continue;
            }
            let message: Value = serde_json::from_str(message.to_text()?).with_context(|| format!("{message:?}"))?;
            errors.extend(message["error"].as_str().or(message["published"]["error"].as_str()).map(str::to_owned));
            if message.get("pong").is_some() {
                return Ok(errors);
            }
        }
    };
    Ok(tokio::try_join!(send, receive)?.1)
}

fn put_host(name: &str, labels: &[String]) -> Value {
    json!({ "put": { "record": { "host": { "name": name, "labels": labels, "source": "lobby" } }, "ttl": 600 } })
}

/// Creates a token that reads and writes these prefixes.
pub(crate) async fn scoped(api: &Api, name: &str, prefixes: &[&str]) -> Result<Api> {
    let wanted = json!({ "name": name, "read": prefixes, "write": prefixes }).to_string();
    let made = api.call(Method::POST, "/roo/v1/tokens", wanted).await?.json()?;
    let scoped = Api { token: Some(made["token"].as_str().context("a token")?.to_owned()), ..api.clone() };
    until("the token is known", async || {
        ensure!(scoped.get("/etcd/services").await?.status == 200);
        Ok(())
    })
    .await?;
    Ok(scoped)
}

/// A WebSocket client that answers pings in the background. Dropping it closes the connection.
struct Client {
    messages: mpsc::UnboundedReceiver<Value>,
    reader: JoinHandle<()>,
}

impl Client {
    async fn open(api: &Api, path: &str) -> Result<Self> {
        let (mut socket, (sender, messages)) = (open(api, path).await?, mpsc::unbounded_channel());
        let reader = tokio::spawn(async move {
            while let Some(Ok(message)) = socket.next().await {
                if let Message::Text(text) = message {
                    let _ = sender.send(serde_json::from_str(&text).expect("messages are JSON"));
                }
            }
        });
        Ok(Self { messages, reader })
    }

    async fn next(&mut self) -> Result<Value> {
        tokio::time::timeout(PATIENCE, self.messages.recv()).await?.context("the socket was closed")
    }

    /// Expects a service message of this kind that lists these ports.
    async fn expect(&mut self, kind: &str, ports: &[u16]) -> Result<()> {
        let message = self.next().await?;
        let body = &message["body"];
        let is_kind = message["namespace"] == "service" && body["key_event"] == kind && body["type"] == kind;
        ensure!(is_kind && ports_of(body) == ports, "expected {kind} with {ports:?}: {message}");
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

fn ports_of(body: &Value) -> Vec<u16> {
    let services = body["services"].as_array().into_iter().flatten();
    services.filter_map(|service| service["port"].as_u64()?.try_into().ok()).collect()
}

/// Waits until Hound Dog's API lists these ports for the service.
async fn wait_for_ports(api: &Api, service: &str, ports: &[u16]) -> Result<()> {
    until(&format!("{service} has the ports {ports:?}"), async || {
        let answer = api.get(&format!("/etcd/services/{service}")).await?;
        ensure!(answer.status == 200 && ports_of(&answer.json()?) == ports, "{}", answer.text());
        Ok(())
    })
    .await
}

async fn post(api: &Api, path: &str, body: Value) -> Result<()> {
    let answer = api.call(Method::POST, path, body.to_string()).await?;
    ensure!(answer.status == 200, "POST {path}: {} {}", answer.status, answer.text());
    Ok(())
}

/// The message that subscribers get for an event.
fn event(event_type: &str, event_body: &str) -> Value {
    json!({ "namespace": "event", "body": { "event_type": event_type, "event_body": event_body } })
}

struct Agent {
    process: Process,
    api: Api,
}

impl Agent {
    /// Starts `roo agent` as the host `name`, and waits until it is connected.
    async fn start(context: &Context, name: &str, args: &[&str]) -> Result<Self> {
        let mut command = Self::command(context, &roo_bin());
        command.args(["agent", "--listen", "127.0.0.1:0", "--hostname", name]).args(args);
        let agent = Self::spawn(command, &context.path(&format!("{name}.log"))).await?;
        agent.wait_until_connected(true).await?;
        Ok(agent)
    }

    fn command(context: &Context, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().current_dir(context.dir());
        command
    }

    async fn spawn(command: Command, log: &Path) -> Result<Self> {
        let mut process = Process::spawn(command, log)?;
        let address = until("the agent listens", async || {
            let (is_running, output) = (process.is_running(), process.output());
            let mut lines = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let address =
                lines.find(|line| line["listener"] == "agent").and_then(|line| line["address"].as_str()?.parse().ok());
            ensure!(address.is_some() || !is_running, "{output}");
            Ok(address)
        });
        let address = address.await?.with_context(|| format!("the agent ended: {}", process.output()))?;
        Ok(Self { process, api: Api { address, token: None } })
    }

    async fn wait_until_connected(&self, is_connected: bool) -> Result<()> {
        until(&format!("the agent's connection is up: {is_connected}"), async || {
            let answer = self.api.get("/readyz").await?;
            ensure!(answer.text().contains("registry: connected") == is_connected, "{}", self.process.output());
            Ok(())
        })
        .await
    }
}
