//! A write that opens something warns once, and leaves no finding.

use http::Method;
use serde_json::{Value, json};

use super::{ANN, LAN, LOGIN, behind_a_proxy, get, run, run_with_password};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::{Result, cli, ensure};

const APP: &str = "http://127.0.0.1:3000";
const OTHER: &str = "http://127.0.0.1:4000";
const SECOND_NAME: &str = "is open, but leads to the same destination as the protected app.test:http";

/// Writes a route through the API. The dry run and the write must have one warning with `expected`, or none if that is empty.
async fn write(node: &Node, rule: &str, route: Value, expected: &str) -> Result<()> {
    let key = format!("/roo/v1/kv/com.roo.host:{rule}");
    let dry_run = format!("/roo/v1/validate/{rule}");
    for (method, path, expected) in
        [(Method::POST, &dry_run, expected), (Method::PUT, &key, expected), (Method::PUT, &key, "")]
    {
        let answer = node.api.call(method, path, route.to_string()).await?;
        // A confirmed write also names each protection that it has dropped.
        let warnings = answer.json()?["warnings"].as_array().cloned().unwrap_or_default();
        let count = warnings.iter().filter(|warning| !warning.to_string().contains("no longer has")).count();
        let is_expected = count == usize::from(!expected.is_empty()) && answer.text().contains(expected);
        ensure!(answer.status == 200 && is_expected, "{path}: expected {expected:?} in {}", answer.text());
    }

    assert_eq!(node.api.status().await?["route_warnings"], json!([]), "{rule}");
    Ok(())
}

fn with_password(to: &str) -> Value {
    json!({ "to": to, "auth": { "basic": [ANN] } })
}

#[tokio::test]
async fn an_open_route_to_a_protected_destination() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    write(&node, "app.test:http", with_password(APP), "").await?;

    for (rule, route, expected) in [
        ("lan.test:http", json!({ "to": APP, "allow_clients": [LAN] }), ""),
        ("www.test:http", json!({ "to": APP }), SECOND_NAME),
        ("app.test:https", json!({ "to": APP }), SECOND_NAME),
        ("*.any.test:http", json!({ "to": "http://localhost:3000" }), SECOND_NAME),
        ("path.test:http/api/", json!({ "to": APP, "deny_clients": [LAN] }), SECOND_NAME),
        ("meant.test:http", json!({ "to": APP, "auth": "none" }), ""),
        ("other.test:http", json!({ "to": OTHER }), ""),
        ("twin.test:http", json!({ "to": OTHER }), ""),
        ("other.test:http/admin/", with_password(OTHER), "twin.test:http is open"),
        ("twin.test:http/admin/", with_password(OTHER), ""),
        ("twin.test:http/v1/", json!({ "to": OTHER, "strip_prefix": true }), ""),
        ("api.test:http/api/", json!({ "to": OTHER }), ""),
        ("private.test:http", with_password("http://127.0.0.1:5000/private"), ""),
        ("public.test:http", json!({ "to": "http://127.0.0.1:5000/public" }), ""),
        ("one.test:http", json!({ "to": "http://one", "standby": "http://sorry", "allow_clients": [LAN] }), ""),
        ("two.test:http", json!({ "to": "http://two", "standby": "http://sorry" }), ""),
    ] {
        write(&node, rule, route, expected).await?;
    }

    ensure!(run(&node, &format!("route add http://cli.test {APP}")).await?.contains(SECOND_NAME));
    let file = json!({ "routes": { "http://file.test": APP } });
    ensure!(node.api.call(Method::POST, "/roo/v1/apply", file.to_string()).await?.text().contains(SECOND_NAME));
    let printed = run(&node, &format!("policy add lan --hosts other.test --allow-client {LAN}")).await?;
    ensure!(printed.contains("twin.test:http is open"), "{printed}");
    Ok(())
}

#[tokio::test]
async fn no_auth_names_what_else_it_lifts() -> Result<()> {
    let context = Context::new();
    let root = context.path("www");
    std::fs::create_dir_all(root.join("own"))?;
    for script in ["index.php", "own/index.php"] {
        std::fs::write(root.join(script), "")?;
    }
    let node = behind_a_proxy(Start::new(&context, "node").args(["--file-roots", &root.to_string_lossy()])).await?;

    let php = |auth| json!({ "to": "fastcgi://127.0.0.1:9000", "files": { "root": root }, "auth": auth });
    let site =
        json!({ "to": APP, "auth": { "basic": [ANN] }, "allow_clients": [LAN], "deny_clients": ["192.168.1.9"] });
    for (rule, route, expected) in [
        ("app.test:http", site, ""),
        ("app.test:http/a/", json!({ "to": APP, "auth": "none" }), "(allow_clients) and"),
        ("app.test:http/b/", json!({ "to": APP, "auth": "none", "allow_clients": [LAN] }), "(deny_clients)"),
        ("login.test:http", with_password(OTHER), ""),
        ("login.test:http/hook/", json!({ "to": OTHER, "auth": "none" }), ""),
        ("php.test:http", php(json!({ "basic": [ANN] })), ""),
        ("php.test:http/hook/", php(json!("none")), "runs /index.php without the protection of php.test:http"),
        (
            "blog.test:http",
            json!({ "to": "fastcgi://127.0.0.1:9000", "files": { "root": root.join("own") } }),
            "is open",
        ),
    ] {
        write(&node, rule, route, expected).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_block_covers_longer_prefixes_but_hides_a_wildcard() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let bots = || json!({ "match": { "headers": { "user-agent": "GPTBot" } }, "respond": { "status": 403 } });
    let not_found = || json!({ "respond": { "status": 404 } });

    for (rule, route, expected) in [
        ("app.test:http", json!({ "to": APP }), ""),
        ("app.test:http/wiki/", json!({ "to": OTHER }), ""),
        ("app.test:http/;bots", bots(), ""),
        ("both.test:http", json!({ "to": APP }), ""),
        ("both.test:https", json!({ "to": APP }), ""),
        ("both.test:https/metrics/", not_found(), ""),
        ("paths.test:http", not_found(), ""),
        ("paths.test:http/api/", json!({ "to": APP }), ""),
        ("*.wide.test:http", json!({ "to": APP }), ""),
        ("*.wide.test:http/metrics/", not_found(), ""),
        ("a.wide.test:http/metrics/", not_found(), "takes all of a.wide.test away from *.wide.test:http"),
        ("b.wide.test:http/;bots", bots(), "takes all of b.wide.test away"),
        ("a.wide.test:http", json!({ "to": APP }), ""),
    ] {
        write(&node, rule, route, expected).await?;
    }

    assert_eq!(get(&node, "app.test", "/wiki/a", &[("user-agent", "GPTBot")]).await?.status, 403);
    assert_eq!(get(&node, "both.test", "/metrics", &[]).await?.status, 404);
    ensure!(run(&node, "route rm http://a.wide.test").await?.contains("takes all of a.wide.test away"));
    Ok(())
}

#[tokio::test]
async fn an_exception_that_opens_nothing_is_not_reported_as_a_loss() -> Result<()> {
    let context = Context::new();
    let root = context.path("www").to_string_lossy().into_owned();
    std::fs::create_dir(&root)?;
    std::fs::write(context.path("www/index.php"), "")?;
    let node = behind_a_proxy(Start::new(&context, "node").args(["--file-roots", &root])).await?;
    run(&node, &format!("route add http://php.test fastcgi://127.0.0.1:9000 --files-root {root}")).await?;
    run(&node, &format!("route add http://app.test {APP}")).await?;
    run(&node, &format!("policy add login --hosts * --basic-auth {ANN}")).await?;

    let printed = run(&node, "policy set login except=*/missing").await?;
    ensure!(
        printed.contains("php.test:http keeps the policy") && !printed.contains("php.test:http no longer"),
        "{printed}"
    );
    ensure!(printed.contains("app.test:http no longer has basic"), "{printed}");
    assert_eq!(get(&node, "php.test", "/missing", &[]).await?.status, 401);
    Ok(())
}

#[tokio::test]
async fn route_set_reads_a_password_and_keeps_other_users_and_settings() -> Result<()> {
    let context = Context::new();
    let node = behind_a_proxy(Start::new(&context, "node")).await?;
    let roo = cli::wrapper(context.dir()).await?;
    let bob = ("authorization", "Basic Ym9iOnNlY3JldA==");
    run(&node, &format!("route add http://app.test --respond hello --basic-auth {ANN}")).await?;
    run(&node, "route add http://open.test --respond hello --no-auth").await?;

    for (host, user, for_old_password) in
        [("app.test", "bob", 200), ("app.test", "ann", 401), ("open.test", "bob", 401)]
    {
        run_with_password(&node, &roo, &format!("route set http://{host} --basic-auth-user {user}")).await?;
        assert_eq!(get(&node, host, "/", &[bob]).await?.text(), "hello");
        assert_eq!(get(&node, host, "/", &[LOGIN]).await?.status, for_old_password, "{host} {user}");
    }
    Ok(())
}
