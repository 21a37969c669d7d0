//! The commands for single routes and policies make the same checks as an apply.

use super::*;

const OIDC: &str = "--oidc-issuer https://id.localhost --oidc-client-id a --oidc-client-secret s";

#[tokio::test]
async fn widening_a_list_is_confirmed_at_a_terminal() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    let (route, policy) = ("route add a.test:http 127.0.0.1:9", format!("policy add office --basic-auth {ANN}"));
    roo.run(&format!("{route} --allow-client 0.0.0.0/0"), 0).await?;
    roo.run("route add b.test:http 127.0.0.1:9 --policy office", 0).await?;
    for add in [route, &policy] {
        roo.at_terminal("", &format!("{add} --allow-client 192.0.2.0/24"), 0).await?;
    }
    let before = revisions(&node).await?;
    for line in [
        "route set a.test:http allow_clients=0.0.0.0/0",
        "route rollback a.test:http",
        "policy set office allow_clients=192.0.2.0/23",
        &format!("{route} --allow-client 192.0.2.0/24,::/0"),
        &format!("{policy} --allow-client 0.0.0.0/0"),
    ] {
        contains(&roo.at_terminal("n\n", line, 1).await?, &["may admit clients that `allow_clients` refuses now"])?;
    }
    ensure!(revisions(&node).await? == before);
    Ok(())
}

#[tokio::test]
async fn a_redacted_secret_does_not_follow_a_new_issuer() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    for (kind, to) in [("route", "127.0.0.1:9"), ("policy", "")] {
        roo.run(&format!("{kind} add a.test {to} {OIDC} --oidc-allow any"), 0).await?;
        let set = format!("{kind} set a.test auth.oidc.client_secret=<redacted>");
        roo.run(&format!("{set} auth.oidc.session=1h"), 0).await?;
        let refused = roo.run(&format!("{set} auth.oidc.issuer=https://other.localhost"), 2).await?;
        contains(&refused, &["write the secret too"])?;
    }
    Ok(())
}

#[tokio::test]
async fn values_are_stored_as_they_were_meant_or_refused() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    roo.run(&format!(r#"policy add sso {OIDC} --oidc-allow-groups ["CN=Ops,DC=corp"] --oidc-allow-groups a,b"#), 0)
        .await?;
    let jwt = json!({ "jwks_url": "http://127.0.0.1:9/keys", "algorithms": [" ES256"], "audience": "Shop API" });
    node.route("a.test:https", &json!({ "to": "http://127.0.0.1:9", "auth": { "jwt": jwt } }).to_string()).await?;
    roo.run("route add 5432/tcp 127.0.0.1:9", 0).await?;
    let export = roo.json("export --json").await?.to_string();
    contains(&export, &[r#"["CN=Ops,DC=corp","a","b"]"#, r#"["Shop API"]"#, "*:5432:tcp"])?;
    for (line, code, fix) in [
        ("route add b.test --redirect https://shop.test$request_uri", 2, "{path}"),
        (r"policy add b --rewrite-from ^/a/(.*) --rewrite-to /b/\1", 2, "${1}"),
        ("policy add b --request-header X-Uri:{uri}", 0, "{path}"),
    ] {
        contains(&roo.run(line, code).await?, &[fix])?;
    }
    Ok(())
}
