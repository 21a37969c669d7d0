//! Single sign-on: the whole flow with real providers, and its labels and settings.

use anyhow::Context as _;
use serde_json::json;

use super::drive_with;
use crate::docker::daemon::{Daemon, State, service};
use crate::support::cluster::{Cluster, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::find_program;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, api, cli, ensure};

#[tokio::test]
async fn users_log_in_and_out_on_three_nodes() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::echo().await?);
    let settings = "--dashboard-host dashboard.localhost --dashboard-oidc-policy staff --dashboard-admin-groups admins \
                    --dashboard-read-groups auditors,staff";
    let cluster = Cluster::start(&context, 3, &settings.split_whitespace().collect::<Vec<_>>()).await?;
    let setup = json!({
        "roo": cli::wrapper(context.dir()).await?, "directory": context.dir(), "log": cluster.starts[2].log,
        "providers": [free_address()?, free_address()?],
        "mock": find_program("oidc-provider-mock").context("run misc/install.sh test")?,
    });
    drive_with("sso.py", &cluster.nodes, &upstream, setup).await
}

#[tokio::test]
async fn labels_protect_a_route_and_close_one_without_an_allow_rule() -> Result<()> {
    let context = Context::new();
    let cases = [
        ("any", Some(("allow", "any")), "auth-required"),
        ("groups", Some(("allow.groups", "Domain Admins, staff")), "auth-required"),
        ("typo", Some(("allow", "all")), "route-not-understood"),
        ("none", None, "route-not-understood"),
    ];
    let services = cases.map(|(name, allow, _)| {
        let mut service = service(name, &format!("{name}.test"), 1);
        let client = [("issuer", "http://127.0.0.1:9"), ("client-id", "1234"), ("client-secret", "do-not-show")];
        for (label, value) in client.into_iter().chain(allow) {
            service["Spec"]["Labels"][format!("roo.auth.oidc.{label}")] = value.into();
        }
        service
    });
    let daemon = Daemon::start(&context, "manager", State { services: services.to_vec(), ..State::default() })?;
    let node = Start::new(&context, "node").args(daemon.args()).spawn().await?;
    for (name, _, expected) in cases {
        until(name, async || {
            let answer =
                api::send(node.http, api::request(http::Method::GET, &format!("{name}.test"), "/", "")).await?;
            ensure!(answer.header("roo-error") == expected, "{}", answer.text());
            Ok(())
        })
        .await?;
    }
    let route = node.api.get("/roo/v1/routes/groups.test:http").await?;
    ensure!(route.json()?["route"]["auth"]["oidc"]["allow"]["groups"] == json!(["Domain Admins", "staff"]));
    ensure!(!route.text().contains("do-not-show") && !node.process.output().contains("do-not-show"));
    Ok(())
}

#[tokio::test]
async fn the_settings_of_the_dashboards_login_need_each_other() -> Result<()> {
    let context = Context::new();
    for (settings, missing) in [
        ("--dashboard-read-groups a", "need --dashboard-oidc-policy"),
        ("--dashboard-oidc-policy a", "needs --dashboard-admin-groups"),
        ("--dashboard-oidc-policy a --dashboard-read-groups a", "needs --dashboard-host"),
    ] {
        let refusal = Start::new(&context, "node").args(settings.split(' ')).refused().await?;
        ensure!(refusal.contains(missing), "{refusal}");
    }
    Ok(())
}
