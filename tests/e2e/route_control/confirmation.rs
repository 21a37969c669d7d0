//! No write drops a protection unless it is confirmed.

use super::*;

const ROUTE: &str = "/roo/v1/kv/com.roo.host:a.test:http";
const BARE: &str = "http://127.0.0.1:9";

fn protected() -> String {
    json!({ "to": BARE, "auth": { "basic": [ANN] } }).to_string()
}

/// Sends the request without a confirmation.
async fn unconfirmed(api: &Api, method: Method, path: &str, body: &str) -> Result<Answer> {
    api.call_with(method, path, &[], body.to_owned()).await
}

/// Checks that the write is refused and changes nothing, and then confirms it. Returns the listed losses.
async fn needs_confirmation(node: &Node, method: Method, path: &str, body: &str) -> Result<String> {
    let stored = async || {
        let routes = node.api.get("/roo/v1/kvs/com.roo.host:").await?.json()?;
        anyhow::Ok((routes["results"].clone(), node.api.get("/roo/v1/policies").await?.json()?))
    };
    let before = stored().await?;
    let refusal = unconfirmed(&node.api, method.clone(), path, body).await?;
    ensure!(refusal.status == 409 && refusal.json()?["code"] == "protection-lost", "{method} {path}: {refusal:?}");
    ensure!(stored().await? == before, "{method} {path} has written");

    let separator = if path.contains('?') { '&' } else { '?' };
    let confirmed = unconfirmed(&node.api, method.clone(), &format!("{path}{separator}confirm=true"), body).await?;
    ensure!(confirmed.status == 200 && stored().await? != before, "{method} {path}: {confirmed:?}");
    Ok(refusal.json()?["losses"].to_string())
}

#[tokio::test]
async fn each_way_to_drop_a_password_needs_a_confirmation() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let key = "com.roo.host:a.test:http";
    let put = json!({ "op": "put", "key": key, "text": BARE });
    let absent = json!([{ "key": key, "exists": false }]);

    node.route("a.test:http", BARE).await?;
    for (method, path, body) in [
        (Method::POST, "/roo/v1/rollback/a.test:http", String::new()),
        (Method::PUT, ROUTE, BARE.to_owned()),
        (Method::PUT, ROUTE, json!({ "to": BARE, "policies": "missing" }).to_string()),
        (Method::DELETE, ROUTE, String::new()),
        (Method::POST, "/roo/v1/txn", json!({ "success": [put] }).to_string()),
        (Method::POST, "/roo/v1/txn", json!({ "compare": absent, "failure": [put] }).to_string()),
        (Method::POST, "/roo/v1/txn", json!({ "success": [{ "op": "delete", "key": key }] }).to_string()),
        (Method::POST, "/roo/v1/txn", json!({ "success": [{ "op": "delete-prefix", "prefix": key }] }).to_string()),
    ] {
        node.route("a.test:http", &protected()).await?;
        contains(&needs_confirmation(&node, method, path, &body).await?, &["route a.test:http would"])?;
    }

    node.route("a.test:http", &protected()).await?;
    node.route("*.test:http", BARE).await?;
    needs_confirmation(&node, Method::POST, "/roo/v1/copy/a.test:http?to=b.test&rename=true", "").await?;
    roo(&node, "route pause http://b.test", 0).await?;
    needs_confirmation(&node, Method::PUT, "/roo/v1/kv/com.roo.host:b.test:http", BARE).await.map(drop)
}

#[tokio::test]
async fn a_policy_keeps_its_protection_too() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let path = "/roo/v1/policies/office";
    let policy = |hosts: &str| json!({ "hosts": [hosts], "allow_clients": ["192.0.2.0/24"] }).to_string();
    node.route("a.test:http", BARE).await?;

    for (method, body) in [
        (Method::PUT, json!({ "hosts": ["a.test"], "compress": true }).to_string()),
        (Method::PUT, policy("b.test")),
        (Method::DELETE, String::new()),
    ] {
        ensure!(node.api.call(Method::PUT, path, policy("a.test")).await?.status == 200);
        ensure!(unconfirmed(&node.api, Method::PUT, ROUTE, "http://127.0.0.1:10").await?.status == 200);
        contains(&needs_confirmation(&node, method, path, &body).await?, &["route a.test:http would lose"])?;
    }
    Ok(())
}

#[tokio::test]
async fn a_write_that_drops_nothing_needs_no_confirmation() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let key = "com.roo.host:a.test:http";
    let create = json!({
        "compare": [{ "key": key, "exists": false }], "success": [{ "op": "put", "key": key, "text": BARE }],
    });
    let replace = json!({
        "success": [{ "op": "delete-prefix", "prefix": key }, { "op": "put", "key": key, "text": protected() }],
    });
    let login = json!({ "basic": [ANN, ANN.replace("ann", "bob")] });

    for (method, path, body, status) in [
        (Method::PUT, ROUTE, BARE.to_owned(), 200),
        (Method::PUT, ROUTE, "http://127.0.0.1:10".to_owned(), 200),
        (Method::DELETE, ROUTE, String::new(), 200),
        (Method::PUT, ROUTE, protected(), 200),
        (Method::PUT, &format!("{ROUTE}?prev_revision=0"), BARE.to_owned(), 412),
        (Method::POST, "/roo/v1/txn", create.to_string(), 200),
        (Method::POST, "/roo/v1/txn", replace.to_string(), 200),
        (Method::PUT, ROUTE, json!({ "to": "http://127.0.0.1:10", "auth": login }).to_string(), 200),
        (Method::PUT, &format!("{ROUTE}/api/"), BARE.to_owned(), 200),
        (Method::PUT, "/roo/v1/policies/staff", json!({ "auth": login }).to_string(), 200),
        (Method::PUT, ROUTE, json!({ "to": BARE, "policies": "staff" }).to_string(), 200),
    ] {
        let answer = unconfirmed(&node.api, method.clone(), path, &body).await?;
        ensure!(answer.status == status, "{method} {path} {body}: {answer:?}");
    }
    expect(&node, "a.test/", None, 401).await.map(drop)
}

#[tokio::test]
async fn a_token_that_may_not_read_the_route_is_refused_without_details() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    node.route("a.test:http", &protected()).await?;
    let token = cli::ok(&node, &["token", "add", "ci", "--write", "com.roo.host:"]).await?;
    let api = Api { address: node.api.address, token: Some(token.trim().to_owned()) };

    let refusal = unconfirmed(&api, Method::PUT, ROUTE, BARE).await?;
    ensure!(refusal.status == 409 && !refusal.text().contains("auth.basic"), "{refusal:?}");
    Ok(())
}

#[tokio::test]
async fn without_a_terminal_the_cli_needs_yes() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let file = context.path("txn.json");
    std::fs::write(&file, json!({ "success": [{ "op": "delete", "key": "com.roo.host:a.test:http" }] }).to_string())?;

    node.route("a.test:http", BARE).await?;
    for line in [
        "route rollback http://a.test",
        "route add http://a.test 127.0.0.1:9",
        "route unset http://a.test auth",
        "route rm http://a.test",
        "kv del com.roo.host:a.test:http",
        &format!("txn {}", file.display()),
    ] {
        node.route("a.test:http", &protected()).await?;
        contains(&roo(&node, line, 1).await?, &["route a.test:http would", "add --yes"])?;
        expect(&node, "a.test/", None, 401).await?;
        roo(&node, &format!("{line} --yes"), 0).await?;
        ensure!(
            node.api.value("com.roo.host:a.test:http").await?.is_none_or(|route| !route.contains("auth")),
            "{line}"
        );
    }
    Ok(())
}
