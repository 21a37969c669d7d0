//! A token for one route learns and lifts nothing beyond it.

use super::*;
use crate::support::upstream::Upstream;

#[tokio::test]
async fn a_narrower_pause_does_not_lift_a_wider_one() -> Result<()> {
    let context = Context::new();
    let (node, upstream) = (secured(&context).await?, Upstream::saying("hello").await?);
    node.route("a.test:http/api", &upstream.url()).await?;
    let team = scoped(&node, "team", "com.roo.host:a.test:http/api/").await?;
    call(&node.api, Method::PUT, "pauses/a.test", "", 200).await?;
    call(&team, Method::PUT, "pauses/a.test:http/api", r#"{"allow_clients": ["0.0.0.0/0"]}"#, 200).await?;
    ensure!(get(&node, "a.test/api", None).await?.status == 503);
    call(&node.api, Method::PUT, "pauses/a.test", r#"{"allow_clients": ["127.0.0.0/8"]}"#, 200).await?;
    ensure!(get(&node, "a.test/api", None).await?.status == 200, "both pauses exempt the client");
    Ok(())
}

#[tokio::test]
async fn explain_hides_a_policy_that_the_token_may_not_read() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let policy = json!({
        "auth": {"forward": "http://127.0.0.1:9/check?key=classified"}, "allow_clients": ["10.77.0.0/16"],
        "rewrite": {"from": "^", "to": "/classified"},
    });
    call(&node.api, Method::PUT, "policies/staff", &policy.to_string(), 200).await?;
    let route = json!({"to": "http://127.0.0.1:9", "policies": ["staff"], "max_body_bytes": 4321});
    node.route("a.test:http", &route.to_string()).await?;
    let team = scoped(&node, "team", "com.roo.host:a.test:").await?;
    let path = "explain?url=http://a.test/&client=192.0.2.1";
    let whole = read(&node.api, path).await?;
    contains(&whole.to_string(), &["key=classified", "10.77.0.0/16", "/classified/"])?;
    ensure!(
        whole["refused_by"] == "allow_clients" && whole["outcome"] == "refuse" && whole["status"] == 403,
        "{whole}"
    );
    let part = read(&team, path).await?;
    let text = part.to_string();
    ensure!(!text.contains("classified") && !text.contains("10.77.") && part["refused_by"].is_null(), "{text}");
    ensure!(part["outcome"] == "forward", "{text}");
    contains(&text, &["the policy staff, which the token may not read", "4321 bytes"])
}

/// Writes a route by `PUT` and plans it in an apply, which must agree. Returns the status and the text of the `PUT`.
async fn write(api: &Api, rule: &str, route: &Value) -> Result<(u16, String)> {
    let file = json!({ "routes": { rule: route }, "dry_run": true, "adopt": true });
    let planned = api.call(Method::POST, "/roo/v1/apply", file.to_string()).await?;
    let written = api.call(Method::PUT, &format!("/roo/v1/kv/com.roo.host:{rule}"), route.to_string()).await?;
    ensure!(planned.status == written.status, "{rule}: {} and {}", planned.text(), written.text());
    Ok((written.status.as_u16(), written.text()))
}

#[tokio::test]
async fn a_token_routes_to_nothing_that_a_foreign_route_protects() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let login = json!({ "basic": [ANN] });
    let php = |root: &str| json!({ "to": "fastcgi://127.0.0.1:9000", "files": { "root": root }, "auth": login });
    for (rule, route) in [
        ("a.test:http", json!({ "to": "http://127.0.0.1:7001", "auth": login })),
        ("a.test:http/api/", json!({ "to": "http://127.0.0.1:7002" })),
        ("b.test:http", json!({ "to": "site:intranet", "allow_clients": ["10.0.0.0/8"] })),
        ("c.test:http", json!({ "to": "file:/srv/plans", "auth": login })),
        ("d.test:http", php("/var/www/hr")),
        ("e.test:http", json!({ "to": "http://127.0.0.1:7003" })),
        ("team.test:http/own/", json!({ "to": "http://127.0.0.1:7004", "auth": login })),
        ("team.test:http/given/", json!({ "to": "http://127.0.0.1:7001" })),
    ] {
        node.route(rule, &route.to_string()).await?;
    }

    let team = scoped(&node, "team", "com.roo.host:team.test:").await?;
    let to = |to: &str| json!({ "to": to });
    for (number, (route, status)) in [
        (to("http://localhost:7001/x"), 403),
        (to("http://127.0.0.1:7002"), 403),
        (to("site:intranet"), 403),
        (to("file:/srv/plans/2027"), 403),
        (to("file:/srv"), 403),
        (php("/var/www/hr"), 403),
        (json!({ "to": "http://127.0.0.1:9", "standby": "http://127.0.0.1:7001" }), 403),
        (json!({ "to": "http://127.0.0.1:9", "error_pages": { "url": "http://127.0.0.1:7001/salaries" } }), 403),
        (to("file:/srv/plans-public"), 200),
        (php("/var/www/team"), 200),
        (to("http://127.0.0.1:7003"), 200),
        (to("http://127.0.0.1:7004"), 200),
    ]
    .into_iter()
    .enumerate()
    {
        let (got, text) = write(&team, &format!("team.test:http/{number}/"), &route).await?;
        ensure!(
            got == status && text.contains("only an administrator may route to") == (status == 403),
            "{route}: {text}"
        );
    }

    let kept = json!({ "to": "http://127.0.0.1:7001", "compress": true });
    ensure!(write(&team, "team.test:http/given/", &kept).await?.0 == 200);
    let port = crate::support::ports::free_address()?.port();
    ensure!(write(&team, &format!("team.test:{port}:tcp"), &to("tcp://127.0.0.1:7001")).await?.0 == 403);
    Ok(())
}

#[tokio::test]
async fn a_token_gets_no_credential_that_it_may_not_read() -> Result<()> {
    let context = Context::new();
    let (node, upstream) = (secured(&context).await?, Upstream::saying("hello").await?);
    let sent = json!({ "set": { "x-api-key": "hunter2hunter2", "x-env": "prod" } });
    call(&node.api, Method::PUT, "policies/billing", &json!({ "headers": { "request": sent } }).to_string(), 200)
        .await?;
    call(&node.api, Method::PUT, "policies/staff", &json!({ "auth": { "basic": [ANN] } }).to_string(), 200).await?;

    let team = scoped(&node, "team", "com.roo.host:a.test:").await?;
    let all = scoped(&node, "all", "com.roo.").await?;
    for (api, policy, status) in [(&team, "billing", 403), (&team, "staff", 200), (&all, "billing", 200)] {
        let (got, text) = write(api, "a.test:http/p/", &json!({ "to": upstream.url(), "policies": policy })).await?;
        ensure!(got == status && text.contains("--read com.roo.policy:billing") == (status == 403), "{policy}: {text}");
    }

    let copied = json!({ "set": { "x-copy": "[{header.x-api-key}] [{header.x-env}]" } });
    let route = json!({ "to": upstream.url(), "headers": { "request": sent, "response": copied } });
    node.route("b.test:http", &route.to_string()).await?;
    assert_eq!(expect(&node, "b.test/", None, 200).await?.header("x-copy"), "[] [prod]");
    Ok(())
}

#[tokio::test]
async fn a_token_does_not_change_how_a_port_in_use_is_served() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let port = || crate::support::ports::free_address().map(|address| address.port());
    let (plain, https, http, free) = (port()?, port()?, port()?, port()?);
    node.route(&format!("*:{plain}:tcp"), "tcp://127.0.0.1:9").await?;
    node.route(&format!("shop.test:{https}:https"), "http://127.0.0.1:9").await?;
    node.route(&format!("shop.test:{http}:http"), "http://127.0.0.1:9").await?;

    let team = scoped(&node, "team", "com.roo.host:team.test:").await?;
    for (port, scheme, status) in [
        (plain, "tcp", 403),
        (plain, "https", 403),
        (https, "http", 403),
        (http, "https", 403),
        (http, "tcp", 403),
        (https, "https", 200),
        (http, "http", 200),
        (free, "tcp", 200),
    ] {
        let to = if scheme == "tcp" { "tcp://127.0.0.1:10" } else { "http://127.0.0.1:10" };
        let (got, text) = write(&team, &format!("team.test:{port}:{scheme}"), &json!({ "to": to })).await?;
        ensure!(got == status && text.contains("use its port in another way") == (status == 403), "{scheme}: {text}");
    }
    Ok(())
}

/// Release 0.11.0 stored a token's route for a directory as it stored an administrator's. So the routes are written by
/// administrators' tokens here, and one of those is then replaced by a scoped token of the same name.
#[tokio::test]
async fn an_unmarked_route_of_a_scoped_token_becomes_scoped() -> Result<()> {
    let context = Context::new();
    let plan = Start::new(&context, "node").secret()?;
    let mut node = start(&plan).await?;
    for name in ["admin", "team"] {
        let token = cli::ok(&node, &["token", "add", name, "--admin"]).await?;
        let api = Api { address: node.api.address, token: Some(token.trim().to_owned()) };
        api.put(&format!("com.roo.host:{name}.test:http"), "file:/srv/www").await?;
        ensure!(read(&node.api, &format!("history/{name}.test:http")).await?[0]["by"] == name);
    }
    roo(&node, "token rm team", 0).await?;
    scoped(&node, "team", "com.roo.host:team.test:").await?;

    node.stop().await?;
    let node = start(&plan).await?;
    until("the route is marked", async || {
        ensure!(read(&node.api, "routes/team.test:http").await?["route"]["scoped"] == true);
        Ok(())
    })
    .await?;
    ensure!(read(&node.api, "routes/admin.test:http").await?["route"]["scoped"].is_null());
    Ok(())
}

#[tokio::test]
async fn allow_addresses_that_was_meant_as_allow_clients_is_refused_or_closes_the_route() -> Result<()> {
    let context = Context::new();
    let (node, upstream) = (secured(&context).await?, Upstream::saying("hello").await?);
    let (status, text) =
        write(&node.api, "a.test:http", &json!({ "to": upstream.url(), "allow_addresses": ["192.168.1.0/24"] }))
            .await?;
    ensure!(status == 400 && text.contains("use allow_clients"), "{text}");

    // The address may be that of the error pages, until the policy no longer has any.
    let pages = json!({ "hosts": ["a.test"], "error_pages": { "url": "http://127.0.0.1:9/error" } });
    call(&node.api, Method::PUT, "policies/pages", &pages.to_string(), 200).await?;
    node.route("a.test:http", &json!({ "to": upstream.url(), "allow_addresses": ["192.168.1.7"] }).to_string()).await?;
    expect(&node, "a.test/", None, 200).await?;

    call(&node.api, Method::DELETE, "policies/pages", "", 200).await?;
    expect(&node, "a.test/", None, 503).await?;
    contains(&roo(&node, "route explain http://a.test/", 0).await?, &["use allow_clients"])
}

#[tokio::test]
async fn a_token_for_a_wildcard_alone_passes_no_login_to_other_hosts() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    node.route("shop.a.test:http", "http://127.0.0.1:9").await?;
    let team = scoped(&node, "team", "com.roo.host:*.a.test:").await?;

    let login = |to: &str| json!({ "to": to, "auth": { "forward": "http://127.0.0.1:12/check" } });
    let (status, text) = write(&team, "*.a.test:http", &login("http://127.0.0.1:10")).await?;
    ensure!(status == 403 && text.contains("inherit from that route"), "{text}");

    node.route("*.a.test:http", &login("http://127.0.0.1:10").to_string()).await?;
    ensure!(write(&team, "*.a.test:http", &login("http://127.0.0.1:11")).await?.0 == 200);
    call(&team, Method::DELETE, "kv/com.roo.host:*.a.test:http", "", 403).await.map(drop)
}

#[tokio::test]
async fn a_token_names_a_missing_policy_only_if_it_could_read_it() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let route = json!({ "to": "http://127.0.0.1:9", "policies": "later" }).to_string();
    node.route("a.test:http/given/", &route).await?;

    let team = scoped(&node, "team", "com.roo.host:a.test:").await?;
    let all = scoped(&node, "all", "com.roo.").await?;
    for (api, path, is_refused) in [(&team, "new", true), (&team, "given", false), (&all, "new", false)] {
        let url = format!("/roo/v1/kv/com.roo.host:a.test:http/{path}/");
        let written = api.call(Method::PUT, &url, route.clone()).await?;
        let text = written.text();
        ensure!(written.status.as_u16() == if is_refused { 403 } else { 200 }, "{path}: {text}");
        ensure!(!is_refused || text.contains("the policy later does not exist"), "{text}");
    }
    Ok(())
}

#[tokio::test]
async fn a_token_does_not_reach_a_protected_directory_by_another_path() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let shop = context.path("shop");
    std::fs::create_dir_all(shop.join("releases/1"))?;
    std::fs::create_dir_all(shop.join("preview"))?;
    std::os::unix::fs::symlink("releases/1", shop.join("current"))?;
    std::os::unix::fs::symlink("current", shop.join("alias"))?;

    let to = |path: &str| format!("file:{}", shop.join(path).display());
    node.route("shop.test:http", &json!({ "to": to("current"), "auth": { "basic": [ANN] } }).to_string()).await?;

    let team = scoped(&node, "team", "com.roo.host:team.test:").await?;
    for (path, status) in [("releases/1", 403), ("releases", 403), ("alias/missing", 403), ("preview", 200)] {
        let (got, text) = write(&team, "team.test:http", &json!({ "to": to(path) })).await?;
        ensure!(got == status, "{path}: {text}");
    }
    Ok(())
}
