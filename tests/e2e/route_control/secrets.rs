//! Password hashes and keys: encrypted at rest, and redacted in reads.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::support::cluster::SECRET;
use crate::support::files;
use crate::support::upstream::Upstream;

const JWT_KEY: &str = "a-signing-key:of-more-than-thirty-two-bytes";
const ROUTE: &str = "kv/com.roo.host:a.test:http/admin/";

/// `text`, and whatever its base64 strings decode to.
fn decoded(text: &str) -> String {
    let parts = text.split('"').filter_map(|part| STANDARD.decode(part).ok());
    parts.fold(text.to_owned(), |all, part| all + &String::from_utf8_lossy(&part))
}

/// What a watch of all keys sends until it has caught up.
async fn watched(api: &Api) -> Result<String> {
    let mut stream = TcpStream::connect(api.address).await?;
    let token = api.token.as_deref().unwrap_or_default();
    let request = format!("GET /roo/v1/watch?from=1&prev=1 HTTP/1.0\r\nauthorization: Bearer {token}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut bytes = Vec::new();
    while !files::holds(&bytes, b"event: synced") {
        ensure!(stream.read_buf(&mut bytes).await? > 0, "{}", String::from_utf8_lossy(&bytes));
    }
    Ok(String::from_utf8(bytes)?)
}

#[tokio::test]
async fn no_read_without_admin_rights_and_no_file_has_a_secret() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let upstream = Upstream::saying("hello").await?;
    let jwt = json!({ "jwt": { "key": JWT_KEY, "algorithms": ["HS256"] } });
    node.route("a.test:http/admin", &json!({ "to": upstream.url(), "auth": { "basic": [ANN] } }).to_string()).await?;
    node.route("jwt.test:http", &json!({ "to": upstream.url(), "auth": jwt }).to_string()).await?;
    roo(&node, &format!("policy add staff --basic-auth {ANN}"), 0).await?;
    let team = scoped(&node, "team", "com.roo.").await?;

    let mut document = read(&team, ROUTE).await?;
    ensure!(document["auth"]["basic"] == json!(["ann:<redacted>"]), "{document}");
    document["hsts"] = json!(true);
    let mut seen = call(&team, Method::PUT, &format!("{ROUTE}?prev=1"), &document.to_string(), 200).await?.to_string();
    let policy = read(&team, "policies/staff").await?["policy"].to_string();
    call(&team, Method::PUT, "policies/staff", &policy, 200).await?;
    roo(&node, &format!("route add b.test:http {} --policy staff", upstream.url()), 0).await?;
    for url in ["a.test/admin/", "b.test/"] {
        expect(&node, url, Some(AS_ANN), 200).await?;
        expect(&node, url, None, 401).await?;
    }
    // A placeholder copies no secret to another route, and an error does not show what it stands for.
    seen += &call(&team, Method::PUT, "kv/com.roo.host:c.test:http", &document.to_string(), 400).await?.to_string();
    let mismatched = json!({ "to": "http://a", "auth": { "jwt": { "key": "<redacted>", "algorithms": ["RS256"] } } });
    seen += &call(&team, Method::PUT, "kv/com.roo.host:jwt.test:http", &mismatched.to_string(), 400).await?.to_string();

    let txn = json!({ "success": [{ "op": "get-prefix", "prefix": "com.roo." }] }).to_string();
    seen += &call(&team, Method::POST, "txn", &txn, 200).await?.to_string();
    for path in [
        "kv/com.roo.host:jwt.test:http",
        "kvs/com.roo.",
        "kvs/com.roo.?meta=1",
        "routes",
        "routes/jwt.test:http",
        "routes/b.test:http",
        "policies",
        "history",
        "history/jwt.test:http",
        "status",
        "explain?url=http://a.test/admin/",
        "explain?url=http://jwt.test/",
    ] {
        seen += &read(&team, path).await?.to_string();
    }
    let events = decoded(&watched(&team).await?);
    contains(&events, &["ann:<redacted>"])?;
    for line in ["route show a.test:http/admin", "route show jwt.test:http --json", "policy show staff"] {
        seen += &roo(&node, line, 0).await?;
    }
    let seen = decoded(&seen) + &events + &node.process.output();
    let backup = node.api.get("/roo/v1/backup").await?.body;
    for secret in [HASH, "a-signing-key", "thirty-two-bytes"] {
        ensure!(!seen.contains(secret), "{secret} in {seen}");
        ensure!(
            !files::holds(&backup, secret.as_bytes()) && !files::hold(context.dir(), secret.as_bytes())?,
            "{secret}"
        );
    }
    ensure!(read(&node.api, ROUTE).await?["auth"]["basic"] == json!([ANN]));
    Ok(())
}

#[tokio::test]
async fn secrets_survive_a_rotation_and_a_restore_and_close_their_route_without_the_cluster_secret() -> Result<()> {
    const NEW_SECRET: &str = "the secret that takes its place";
    let context = Context::new();
    let node = secured(&context).await?;
    let upstream = Upstream::saying("hello").await?;
    let url = upstream.url();
    roo(&node, &format!("policy add staff --basic-auth {ANN}"), 0).await?;
    roo(&node, &format!("route add a.test:http {url}"), 0).await?;
    roo(&node, &format!("route add a.test:http/admin {url} --basic-auth {ANN}"), 0).await?;
    roo(&node, &format!("route add a.test:http/staff {url} --policy staff"), 0).await?;
    let file = context.path("new-secret");
    std::fs::write(&file, NEW_SECRET)?;
    cli::ok(&node, &["secret", "rotate", "--secret", SECRET, "--to", &file.to_string_lossy()]).await?;
    ensure!(column(&read(&node.api, "history/a.test:http/admin").await?, "version") == json!([1]));
    let backup = node.api.get("/roo/v1/backup").await?.body;

    for (name, secret, query, status) in
        [("same", NEW_SECRET, "", 200), ("other", "an unrelated cluster secret", "?without_sealed=true", 503)]
    {
        let mut next = start(&Start::new(&context, name).secret()?.with_secret(secret)).await?;
        next.api.token = Some(cli::text(&cli::roo(None, &["token", "--secret", secret]).await?).trim().to_owned());
        let restored = next.api.call(Method::POST, &format!("/roo/v1/restore{query}"), backup.clone()).await?;
        ensure!(restored.status == 200, "{restored:?}");
        expect(&next, "a.test/", None, 200).await?;
        for url in ["a.test/admin/", "a.test/staff/"] {
            let answer = expect(&next, url, Some(AS_ANN), status).await?;
            ensure!(status == 200 || answer.header("roo-error") == "route-not-understood", "{answer:?}");
            ensure!(get(&next, url, None).await?.status != 200);
        }
        if status == 503 {
            contains(&roo(&next, "route ls", 0).await?, &["cannot decrypt"])?;
        } else {
            roo(&next, "route rm a.test:http/admin", 0).await?;
            roo(&next, "route rollback a.test:http/admin", 0).await?;
            ensure!(column(&read(&next.api, "history/a.test:http/admin").await?, "version") == json!([3, 2, 1]));
            expect(&next, "a.test/admin/", None, 401).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_upstreams_credential_is_redacted() -> Result<()> {
    const KEY: &str = "kv/com.roo.host:a.test:http";
    let context = Context::new();
    let upstream = Upstream::serve(|request| {
        let sent = request.headers().get("authorization").map(|value| value.as_bytes().to_vec());
        std::future::ready(http::Response::new(http_body_util::Full::from(sent.unwrap_or_default())))
    })
    .await?;
    let set = json!({ "Authorization": "Bearer hunter2", "X-Env": "prod" });
    let route = json!({ "to": upstream.url(), "headers": { "request": { "set": set } } });

    let node = start(&Start::new(&context, "node").secret()?).await?;
    node.route("a.test:http", &route.to_string()).await?;

    let team = scoped(&node, "team", "com.roo.").await?;
    let mut seen = watched(&team).await?;
    for path in [KEY, "kvs/com.roo.", "routes", "routes/a.test:http", "history/a.test:http", "export"] {
        seen += &read(&team, path).await?.to_string();
    }
    ensure!(!decoded(&seen).contains("hunter2") && seen.contains("prod"), "{seen}");
    ensure!(read(&node.api, KEY).await?.to_string().contains("hunter2"));

    let mut document = read(&team, KEY).await?;
    document["compress"] = json!(true);
    call(&team, Method::PUT, KEY, &document.to_string(), 200).await?;
    ensure!(expect(&node, "a.test/", None, 200).await?.text() == "Bearer hunter2");

    document["to"] = json!("http://127.0.0.1:9");
    contains(&call(&team, Method::PUT, KEY, &document.to_string(), 400).await?.to_string(), &["when to changes"])?;
    call(&node.api, Method::PUT, KEY, &document.to_string(), 200).await?;
    ensure!(read(&node.api, KEY).await?.to_string().contains("hunter2"));
    Ok(())
}
