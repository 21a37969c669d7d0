//! `roo service ls|add|stop|resume|rm`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;
use serde_json::json;

use crate::cli::client::{ClientArgs, FAILOVER_DELAY, escape};
use crate::cli::output;
use crate::cli::response::cells;
use crate::error::Failure;
use crate::features::discovery::model::{Instance, Service};
use crate::process::signals::Stop;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the services, or the instances of one
    Ls {
        /// The service name
        name: Option<String>,
        /// List the instances on the node with this ID
        #[arg(long, value_name = "ID", conflicts_with = "name")]
        node: Option<String>,
        /// Show the instance that this key hashes to
        #[arg(long, value_name = "TEXT", requires = "name")]
        key: Option<String>,
    },
    /// Register an instance; with --ttl, keep it alive until interrupted, then deregister it
    Add(Add),
    /// Drain an instance: it gets no new requests, and requests in flight finish
    Stop {
        /// The service name
        name: String,
        /// The instance ID, as `roo service ls NAME` shows it
        id: String,
    },
    /// Send requests to a drained instance again
    Resume {
        /// The service name
        name: String,
        /// The instance ID
        id: String,
    },
    /// Deregister an instance
    Rm {
        /// The service name
        name: String,
        /// The instance ID, as `roo service ls NAME` shows it
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// The service name
    name: String,
    /// The instance's address: host:port
    address: String,
    /// The instance ID, unique within the service [default: the address]
    #[arg(long)]
    id: Option<String>,
    /// Expire the instance this long after the last keep-alive, such as 15s
    #[arg(long, value_name = "DURATION")]
    ttl: Option<String>,
    /// The load-balancing weight, from 1 to 1000
    #[arg(long, default_value_t = 1)]
    weight: u64,
    /// Metadata; can be repeated
    #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = pair)]
    metadata: Vec<(String, String)>,
}

pub(crate) async fn run(client: &ClientArgs, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Ls { name: None, node: None, .. } => list(client).await,
        Command::Ls { name: None, node: Some(node), .. } => {
            client.table(&format!("/roo/v1/services?node={}", escape(node)), &INSTANCE_HEADER, instance_row).await
        }
        Command::Ls { name: Some(name), key, .. } => {
            let query = key.as_ref().map(|key| format!("?key={}", escape(key))).unwrap_or_default();
            let list = client.get::<Vec<Instance>>(&format!("/roo/v1/services/{}{query}", escape(name))).await?;
            let mut header = INSTANCE_HEADER[1..].to_vec();
            if list.iter().any(|instance| instance.latency.is_some()) {
                header.extend(["LATENCY", "SOFT", "HARD", "OVER"]);
            }
            let rows: Vec<_> = list.iter().map(|instance| instance_row(instance).split_off(1)).collect();
            client.print(&list, |_| output::table(&header, &rows));
            Ok(())
        }
        Command::Add(add) => add.run(client).await,
        Command::Stop { name, id } => mark(client, name, id, "stopping", "draining").await,
        Command::Resume { name, id } => mark(client, name, id, "up", "resumed").await,
        Command::Rm { name, id } => deregister(client, name, id).await.and_then(|response| client.done(&response, "")),
    }
}

/// Lists the services. The columns about scaling appear only if a service is scaled.
async fn list(client: &ClientArgs) -> Result<(), Failure> {
    let services = client.get::<Vec<Service>>("/roo/v1/services").await?;
    let mut header = vec!["SERVICE", "INSTANCES", "UP", "SOURCE", "NODES"];
    if services.iter().any(|service| service.scale.is_some()) {
        header.extend(["SCALE", "STATE", "WHY", "SCALER"]);
    }
    let row = |Service { service, instances, up, sources, nodes, scale }: &_| {
        let scale = scale.as_ref().map(|it| cells![format!("{}..{}", it.min, it.max), it.state, it.why, it.node]);
        [cells![service, instances, up, sources, nodes], scale.unwrap_or_default()].concat()
    };
    client.print(&services, |services| output::table(&header, &services.iter().map(row).collect::<Vec<_>>()));
    Ok(())
}

async fn mark(client: &ClientArgs, name: &str, id: &str, state: &str, report: &str) -> Result<(), Failure> {
    let body = Bytes::from(json!({ "state": state }).to_string());
    let response = client.send(Method::PATCH, &path(name, id), body).await?;
    client.done(&response, format_args!("{report} instance {id} of service {name}"))
}

async fn deregister(client: &ClientArgs, name: &str, id: &str) -> Result<Bytes, Failure> {
    let response = client.send(Method::DELETE, &path(name, id), Bytes::new()).await?;
    client.report(format_args!("removed instance {id} of service {name}"));
    Ok(response)
}

fn instance_row(it: &Instance) -> Vec<String> {
    let latency = it.latency.as_ref().map(|it| cells![it.latency, it.latency_soft, it.latency_hard, it.latency_over]);
    let row = cells![it.service, it.id, it.address, it.state, it.weight, it.ttl, it.source, it.node];
    [row, latency.unwrap_or_default()].concat()
}

const INSTANCE_HEADER: [&str; 8] = ["SERVICE", "ID", "ADDRESS", "STATE", "WEIGHT", "TTL", "SOURCE", "NODE"];
/// Keep-alives within one TTL: two may be lost.
const KEEP_ALIVES_PER_TTL: u32 = 3;
/// The shortest TTL that the store takes.
const TTL_MIN: Duration = Duration::from_secs(1);

impl Add {
    async fn run(&self, client: &ClientArgs) -> Result<(), Failure> {
        let ttl = self.ttl.as_deref().map(roo_route::parse::duration).transpose();
        let ttl = ttl.map_err(|fault| Failure::Usage(format!("--ttl: {fault}")))?;
        let Some(ttl) = ttl else { return self.register_first(client).await };

        // Three more addresses can be tried between a missed keep-alive and the end of the lease.
        let interval = ttl.max(TTL_MIN) / KEEP_ALIVES_PER_TTL;
        let keeper = client.with_failover(FAILOVER_DELAY.min(interval / 2));
        let client = &client.with_failover(FAILOVER_DELAY);

        let mut stop = Stop::listen()?;
        self.register_first(client).await?;
        if !client.json {
            println!("{} is registered as {}; Ctrl-C deregisters it", self.id(), self.name);
        }
        let keeping = self.keep(&keeper, interval);
        tokio::select! {
            failure = keeping => Err(failure),
            () = stop.asked() => {
                deregister(client, &self.name, self.id()).await.map(drop)
            }
        }
    }

    async fn register_first(&self, client: &ClientArgs) -> Result<(), Failure> {
        let response = self.register(client, Some("up")).await?;
        let Self { name, address, .. } = self;
        client.done(&response, format_args!("registered instance {} of service {name} at {address}", self.id()))
    }

    /// Registers again and again. A node that can't be reached may come back; one that finds fault with the
    /// call will do so again.
    async fn keep(&self, client: &ClientArgs, every: Duration) -> Failure {
        let mut is_lost = false;
        loop {
            tokio::time::sleep(every).await;
            // Without a state: somebody may have stopped it meanwhile.
            match self.register(client, None).await {
                Ok(_) if is_lost => {
                    output::report(format_args!("instance {} is registered again", self.id()));
                    is_lost = false;
                }
                Ok(_) => {}
                Err(failure @ Failure::Usage(_)) => return failure,
                Err(failure) => {
                    if !is_lost {
                        output::warn(format_args!("the keep-alive of {} failed; retrying: {failure}", self.id()));
                    }
                    is_lost = true;
                }
            }
        }
    }

    async fn register(&self, client: &ClientArgs, state: Option<&str>) -> Result<Bytes, Failure> {
        let metadata: BTreeMap<_, _> = self.metadata.iter().cloned().collect();
        let mut body = json!({ "address": self.address, "weight": self.weight, "metadata": metadata });
        if let Some(ttl) = &self.ttl {
            body["ttl"] = json!(ttl);
        }
        if let Some(state) = state {
            body["state"] = json!(state);
        }
        client.send(Method::PUT, &path(&self.name, self.id()), Bytes::from(body.to_string())).await
    }

    fn id(&self) -> &str {
        self.id.as_ref().unwrap_or(&self.address)
    }
}

fn path(service: &str, id: &str) -> String {
    format!("/roo/v1/services/{}/{}", escape(service), escape(id))
}

/// Reads `NAME=VALUE`.
fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("`{text}` has no =; write NAME=VALUE"))?;
    Ok((name.to_owned(), value.to_owned()))
}
