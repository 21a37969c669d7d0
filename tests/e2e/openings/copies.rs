//! `POST /roo/v1/copy/{rule}`.

use http::Method;
use serde_json::json;

use super::{ANN, FROM_LAN, LAN, LOGIN, behind_a_proxy, get, run};
use crate::support::api::Api;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

async fn copy(api: &Api, call: &str, status: u16, text: &str) -> Result<()> {
    let answer = api.call(Method::POST, &format!("/roo/v1/copy/{call}"), "").await?;
    ensure!(answer.status == status && answer.text().contains(text), "{call}: {} {}", answer.status, answer.text());
    Ok(())
}

#[tokio::test]
async fn a_copy_has_all_protections_or_is_refused() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node").secret()?).await?;
    run(&node, "route add http://app.test --respond home").await?;
    run(&node, &format!("route add http://app.test/admin --respond admin --basic-auth {ANN}")).await?;
    run(&node, &format!("policy add lan --hosts app.test --allow-client {LAN}")).await?;

    copy(&node.api, "app.test:http?to=dry.test&dry_run=1", 200, "dry.test:http/admin/").await?;
    copy(&node.api, "app.test:http?to=old.test", 200, "").await?;
    copy(&node.api, "old.test:http?to=new.test&rename=1", 200, "").await?;
    for host in ["app.test", "new.test"] {
        assert_eq!(get(&node, host, "/", &[]).await?.status, 403);
        assert_eq!(get(&node, host, "/admin", &[FROM_LAN]).await?.status, 401);
        assert_eq!(get(&node, host, "/admin", &[FROM_LAN, LOGIN]).await?.text(), "admin");
    }
    assert_eq!(node.api.status().await?["routes"], 4);

    copy(&node.api, "app.test:http?to=new.test", 412, "exists already").await?;
    copy(&node.api, "app.test:http?to=app.test&rename=1", 412, "exists already").await?;
    copy(&node.api, "app.test:http?to=other.test/sub", 400, "has routes below it").await?;
    copy(&node.api, "old.test:http?to=other.test", 404, "no route").await?;

    node.route("mtls.test:https", &json!({ "respond": "a", "client_tls": { "ca": Pki::new()?.root() } }).to_string())
        .await?;
    run(&node, "route add mtls.test/wiki --respond wiki").await?;
    copy(&node.api, "mtls.test:https/wiki/?to=other.test/wiki", 400, "would lose client authentication").await?;
    copy(&node.api, "mtls.test:https?to=other.test", 200, "other.test:https/wiki/").await?;

    let token = cli::ok(&node, &["token", "add", "team", "--read", "", "--write", "com.roo.host:team.test:"]).await?;
    let team = Api { address: node.api.address, token: Some(token.trim().to_owned()) };
    run(&node, "route add team.test --respond team").await?;
    until("the token works", async || copy(&team, "team.test?to=team.test/a&dry_run=1", 200, "").await).await?;
    copy(&team, "app.test:http?to=team.test", 403, "").await?;
    copy(&team, "team.test?to=foreign.test", 403, "").await
}

#[tokio::test]
async fn a_rename_warns_of_what_stays_at_the_old_name() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    run(&node, "route add http://app.test --respond home").await?;
    run(&node, "route add http://app.test/shop --respond shop").await?;
    run(&node, "route pause http://app.test/shop").await?;
    run(&node, &format!("policy add login --hosts app.test --except app.test/hook --basic-auth {ANN}")).await?;

    let rename = "app.test:http?to=new.test&rename=1&dry_run=1";
    for text in ["app.test:http/shop/ is paused", "a policy excepts app.test/hook"] {
        until(text, async || copy(&node.api, rename, 200, text).await).await?;
    }

    run(&node, &format!("route add http://own.test --respond home --basic-auth {ANN}")).await?;
    let rename = "own.test:http?to=new.test&rename=1&dry_run=1";
    copy(&node.api, rename, 200, r#""losses":[]"#).await?;
    run(&node, "route add *:http --respond any").await?;
    copy(&node.api, rename, 200, "for the requests that *:http takes").await
}
