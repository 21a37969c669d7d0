//! docs/how-to/dashboard.md, on a running stack that has no secret and no token of its own.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use crate::deploy::{self, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::migrate::page::Page;
use crate::support::api::{Answer, request};
use crate::support::https::Https;
use crate::support::wait::until;

const PAGE: &str = "docs/how-to/dashboard.md";
const HOST: &str = "roo.example.com";

pub async fn the_page_works(fleet: &mut Fleet) -> Result<()> {
    let (manager, worker) = (fleet.node(1), fleet.node(2));
    fleet.swarm_of(1).await?;
    deploy::deploy(fleet, Trust::Kin, &[]).await?;
    deploy::origin(manager, "shop", &["--label", "roo.host=shop.test"]).await?;
    let ca = until("the internal CA exists", async || deploy::verb(manager, &["ca", "root"]).await).await?;
    let mut browser = Browser { https: Https::trusting(&ca)?, cookie: String::new() };

    let page = Page::open(PAGE, manager)?;
    page.run("Expose the dashboard").await?;
    for node in fleet.nodes() {
        until("the node serves the dashboard", async || browser.gets_the_dashboard(node).await).await?;
        let refused = browser.send(node, Method::GET, "/roo/v1/routes", "").await?;
        ensure!(refused.status == 401, "{refused:?}");
    }
    deploy::one_cluster_of(fleet).await?;

    let token = page.output("Log in").await?;
    page.finish()?;
    let credentials = json!({ "token": token.trim() }).to_string();
    browser.cookie = until("the worker accepts the token", async || {
        let login = browser.send(worker, Method::POST, "/roo/v1/session", &credentials).await?;
        Ok(login.header("set-cookie").split_once(';').with_context(|| format!("{login:?}"))?.0.to_owned())
    })
    .await?;
    step("the session shows the labelled service on every node");
    for node in fleet.nodes() {
        until("the route has a healthy instance", async || {
            let route = browser.json(node, "/roo/v1/routes/shop.test:https").await?;
            ensure!(route["source"].as_str().is_some_and(|source| source.contains("shop")), "{route}");
            let instances = browser.json(node, "/roo/v1/instances/shop.test:https").await?;
            ensure!(instances["healthy"] == 1, "{instances}");
            Ok(())
        })
        .await?;
    }
    let written = browser.send(manager, Method::PUT, "/roo/v1/kv/greeting", "hello").await?;
    ensure!(written.status == 200, "{written:?}");
    step(&format!("needs attention: {}", browser.json(worker, "/roo/v1/attention").await?));

    deploy::origin(manager, "intruder", &["--label", &format!("roo.host={HOST}")]).await?;
    deploy::running(manager, "intruder", 1).await?;
    for node in fleet.nodes() {
        until("the label's route is listed with an error", async || {
            let route = browser.json(node, &format!("/roo/v1/routes/{HOST}:https")).await?;
            ensure!(route["error"].as_str().is_some_and(|error| error.contains("reserved")), "{route}");
            Ok(())
        })
        .await?;
        browser.gets_the_dashboard(node).await?;
    }
    Ok(())
}

/// Sends what the dashboard's scripts send, to a node's published port.
struct Browser {
    https: Https,
    cookie: String,
}

impl Browser {
    async fn send(&self, node: &Engine, method: Method, path: &str, body: &str) -> Result<Answer> {
        let mut request = request(method, HOST, path, body.to_owned());
        let origin = format!("https://{HOST}");
        for (name, value) in [("cookie", self.cookie.as_str()), ("origin", origin.as_str()), ("x-roo-csrf", "1")] {
            request.headers_mut().insert(name, value.parse()?);
        }
        self.https.send(SocketAddr::from((node.address, 443)), HOST, request).await
    }

    async fn json(&self, node: &Engine, path: &str) -> Result<Value> {
        let response = self.send(node, Method::GET, path, "").await?;
        ensure!(response.status == 200, "{path}: {response:?}");
        response.json()
    }

    async fn gets_the_dashboard(&self, node: &Engine) -> Result<()> {
        let page = self.send(node, Method::GET, "/", "").await?;
        ensure!(page.status == 200 && page.text().contains("/roo/ui/app.js"), "{page:?}");
        Ok(())
    }
}
