//! A dispatching agent wakes a Swarm service, and its soft latency limit adds a replica.

use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::daemon::{Daemon, PORT, State, address, isolated, service, task};
use crate::dispatch::{agent, get};
use crate::registry::{open, refusals, scoped};
use crate::support::api::Api;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};

/// Responds to each request after 200 ms.
async fn serve_slowly(listener: TcpListener) {
    while let Ok((socket, _)) = listener.accept().await {
        let mut lines = BufReader::new(socket).lines();
        while lines.next_line().await.is_ok_and(|line| line.is_some_and(|line| !line.is_empty())) {}
        tokio::time::sleep(Duration::from_millis(200)).await;
        let _ = lines.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").await;
    }
}

#[tokio::test]
async fn an_agent_wakes_a_service_without_a_route_and_slow_responses_add_a_replica() -> Result<()> {
    isolated(async {
        let context = Context::new();
        tokio::spawn(serve_slowly(TcpListener::bind((address(1), PORT)).await?));
        let mut api = service("api", "", 0);
        api["Version"] = json!({ "Index": 7 });
        api["Spec"]["Labels"] =
            json!({ "roo.dispatch.port": PORT.to_string(), "roo.latency.soft": "20ms", "roo.scale": "0..2" });
        let daemon = Daemon::start(&context, "manager", State { services: vec![api], ..State::default() })?;
        let replicas = || -> Vec<u64> {
            daemon.posts().iter().filter_map(|(_, spec)| spec["Mode"]["Replicated"]["Replicas"].as_u64()).collect()
        };
        let node = Start::new(&context, "node").secret()?.args(daemon.args()).spawn().await?;
        until("the service sleeps", async || {
            let rows = node.api.get("/roo/v1/services").await?.json()?;
            ensure!(rows[0]["scale"]["state"] == "sleeping", "{rows}");
            Ok(())
        })
        .await?;
        let (_agent, dispatch) = agent(&context, "client", node.api.address, &[]).await?;

        let swarm = until("the service is woken", async || {
            ensure!(replicas() == [1], "{:?}", replicas());
            daemon.change(|state| state.tasks = vec![task("api", 1)]);
            Ok(())
        });
        let request = async {
            let answer = get(dispatch, "/api/").await?;
            ensure!(answer.status == 200, "{answer:?}");
            Ok(())
        };
        tokio::try_join!(request, swarm)?;

        until("a replica is added", async || {
            get(dispatch, "/api/").await?;
            ensure!(replicas() == [1, 2], "{:?}", replicas());
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn usage_scales_a_service_only_with_write_access_to_it() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let scaled = |name: &str| {
            let mut scaled = service(name, "", 0);
            scaled["Version"] = json!({ "Index": 7 });
            scaled["Spec"]["Labels"] = json!({ "roo.dispatch.port": PORT.to_string(), "roo.scale": "0..50" });
            scaled
        };
        let services = vec![scaled("bank"), scaled("shop")];
        let daemon = Daemon::start(&context, "manager", State { services, ..State::default() })?;
        let node = Start::new(&context, "node").secret()?.args(daemon.args()).spawn().await?;
        let usage = |name: &str| [json!({ "usage": { name: { "in_flight": 1, "held": 1, "total": 1 } } })];
        node.ready().await?;
        let mut reader = open(&Api { token: None, ..node.api.clone() }, "/roo/v1/agent").await?;
        until("the usage is refused", async || {
            let errors = refusals(&mut reader, usage("bank")).await?;
            ensure!(errors.iter().any(|error| error.contains("cannot wake or scale the service bank")), "{errors:?}");
            Ok(())
        })
        .await?;
        let mut writer = open(&scoped(&node.api, "shop", &["com.roo.service:shop:"]).await?, "/roo/v1/agent").await?;
        until("the other service is woken", async || {
            ensure!(refusals(&mut reader, usage("bank")).await?.is_empty(), "it is reported once");
            refusals(&mut writer, usage("shop")).await?;
            ensure!(!daemon.posts().is_empty());
            Ok(())
        })
        .await?;
        ensure!(daemon.posts().iter().all(|(_, spec)| spec["Name"] == "shop"), "{:?}", daemon.posts());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn dispatch_takes_the_port_of_the_main_route_and_of_each_transport() -> Result<()> {
    isolated(async {
        let context = Context::new();
        tokio::spawn(serve_slowly(TcpListener::bind((address(1), PORT)).await?));
        let raw = TcpListener::bind((address(1), PORT + 1)).await?;
        let mut web = service("web", "shop.test", 1);
        for (label, value) in [
            ("roo.port", PORT.to_string().as_str()),
            ("roo.routes.admin.host", "admin.test"),
            ("roo.routes.admin.port", "9"),
            ("roo.tcp.port", "7001"),
            ("roo.tcp.target-port", (PORT + 1).to_string().as_str()),
        ] {
            web["Spec"]["Labels"][label] = json!(value);
        }
        let state = State { services: vec![web], tasks: vec![task("web", 1)], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let node = Start::new(&context, "node").secret()?.args(daemon.args()).spawn().await?;
        node.ready().await?;
        let (_agent, dispatch) = agent(&context, "client", node.api.address, &[]).await?;
        until("the main route's port responds", async || {
            ensure!(get(dispatch, "/web/").await?.status == 200);
            Ok(())
        })
        .await?;
        let port: u16 = get(dispatch, "/tcp/web").await?.text().parse()?;
        let _client = tokio::net::TcpStream::connect((dispatch.ip(), port)).await?;
        tokio::time::timeout(PATIENCE, raw.accept()).await??;
        Ok(())
    })
    .await
}
