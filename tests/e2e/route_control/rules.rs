//! Rules with a path and a name, on every write path.

use super::*;
use crate::support::upstream::Upstream;

#[tokio::test]
async fn rules_are_written_scoped_listed_and_explained() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let (site, backend) = (Upstream::saying("site").await?, Upstream::saying("api").await?);
    let (site_url, api_url) = (site.url(), backend.url());
    roo(&node, &format!("route add a.test:http {site_url} --basic-auth {ANN}"), 0).await?;
    let added = roo(&node, &format!("route add http://A.test/api {api_url}"), 0).await?;
    contains(&added, &["added route a.test:http/api/", "warning: route a.test:http/api/"])?;
    contains(
        &roo(&node, "route explain http://a.test/api/x", 0).await?,
        &["keeps the protection", "com.roo.host:a.test:http/api/"],
    )?;
    let declared = roo(&node, &format!("route add a.test:http/api {api_url} --no-auth"), 0).await?;
    ensure!(declared.matches("warning").count() == 1 && declared.contains("no longer has basic"), "{declared}");
    ensure!(expect(&node, "a.test/api/x", None, 200).await?.text() == "api");
    expect(&node, "a.test/apix", None, 401).await?;

    let team = scoped(&node, "team", "com.roo.host:a.test:http/api/").await?;
    let beta =
        json!({ "to": "http://b", "auth": "none", "match": { "methods": ["POST"], "headers": { "X-Beta": "1" } } });
    let put = |key: &str, text: &str| {
        json!({ "success": [{ "op": "put", "key": format!("com.roo.host:{key}"), "text": text }] }).to_string()
    };
    let done = call(&team, Method::POST, "txn", &put("a.test:80:http/api;Beta", &beta.to_string()), 200).await?;
    ensure!(done["results"] == json!([{ "op": "put", "key": "com.roo.host:a.test:http/api/;beta" }]), "{done}");
    let exempt = r#"{"to": "http://a", "allow_addresses": ["127.0.0.1"]}"#;
    for (key, text, status, code) in [
        ("a.test:http", "http://a", 403, "not-allowed"),
        ("a.test:http/apix", "http://a", 403, "not-allowed"),
        ("a.test:http/api/../x", "http://a", 400, "bad-origin"),
        ("a.test:http/api/x", "nonsense", 400, "bad-route"),
        ("a.test:http/api/x", exempt, 403, "not-allowed"),
    ] {
        ensure!(call(&team, Method::POST, "txn", &put(key, text), status).await?["code"] == code, "{key}");
    }
    ensure!(column(&read(&team, "routes").await?, "rule") == json!(["a.test:http/api/", "a.test:http/api/;beta"]));
    call(&team, Method::GET, "explain?url=http://a.test/", "", 403).await?;
    let explained = read(&team, "explain?url=http://a.test/api/x&method=POST&header=X-Beta:%201").await?;
    ensure!(explained["route"]["key"] == "com.roo.host:a.test:http/api/;beta", "{explained}");
    let explained = roo(&node, "route explain http://a.test/api/x -X POST -H X-Beta:2", 0).await?;
    contains(&explained, &["com.roo.host:a.test:http/api/\n", "a.test:http/api/;beta"])?;
    contains(&roo(&node, "route explain http://a.test/ --client 10.0.0.7", 0).await?, &["POLICY", "auth"])?;
    roo(&node, "route explain http://a.test/ -H nonsense", 2).await?;

    let first = node.api.get("/roo/v1/routes?limit=2").await?;
    ensure!((first.header("x-roo-total"), first.header("x-roo-cursor")) == ("3", "a.test:http/api/"), "{first:?}");
    ensure!(column(&first.json()?, "protected") == json!([true, false]), "{first:?}");
    let second = node.api.get("/roo/v1/routes?limit=2&cursor=a.test:http/api/").await?;
    ensure!(
        column(&second.json()?, "rule") == json!(["a.test:http/api/;beta"]) && second.header("x-roo-cursor").is_empty()
    );
    let found = read(&node.api, &format!("routes?search={api_url}")).await?;
    ensure!(column(&found, "rule") == json!(["a.test:http/api/"]), "{found}");
    ensure!(roo(&node, "route ls BETA", 0).await?.lines().count() == 2);
    contains(&roo(&node, "route show a.test:http/api;beta", 0).await?, &["/api/", "beta", "match.methods:", "POST"])?;

    let checked = call(&node.api, Method::POST, "validate/a.test:http/open", "http://a", 200).await?;
    ensure!(checked["warnings"][0].as_str().is_some_and(|text| text.contains("a.test:http/open/")), "{checked}");
    let unpublished = call(&node.api, Method::POST, "validate/b.test:http", r#"{"to": "site:none"}"#, 200).await?;
    contains(&unpublished["warnings"].to_string(), &["until the site is published"])?;
    let invalid = r#"{"to": "http://a", "rate_limit": "fast"}"#;
    let refused = call(&node.api, Method::POST, "validate/a.test:http/open", invalid, 400).await?;
    contains(&refused.to_string(), &["bad-route", "rate_limit"])?;
    call(&node.api, Method::GET, "routes/a.test:http/open", "", 404).await?;
    contains(&roo(&node, "route add a.test/api localhost:9 --min-tls 1.3", 2).await?, &["belongs to the origin"])?;

    roo(&node, "route rm a.test:http/api", 0).await?;
    expect(&node, "a.test/api/x", None, 401).await?;
    Ok(())
}
