//! Named policies.

use super::*;
use crate::support::upstream::Upstream;

#[tokio::test]
async fn a_policy_applies_to_all_its_routes_and_a_missing_one_closes_them() -> Result<()> {
    let context = Context::new();
    let node = secured(&context).await?;
    let upstream = Upstream::saying("hello").await?;
    let urls = ["a.test/", "b.test/x"];
    for rule in ["a.test:http", "b.test:http/x"] {
        let added = roo(&node, &format!("route add {rule} {} --policy staff", upstream.url()), 0).await?;
        contains(&added, &["is closed", "staff"])?;
    }
    ensure!(expect(&node, "a.test/", None, 503).await?.header("roo-error") == "route-not-understood");
    contains(&roo(&node, "route explain http://a.test/", 0).await?, &["503", "staff"])?;

    let add = format!("policy add staff --basic-auth {ANN} --hsts");
    contains(&roo(&node, &add, 0).await?, &["added policy staff (used by 2 routes)"])?;
    for url in urls {
        expect(&node, url, None, 401).await?;
        expect(&node, url, Some(AS_ANN), 200).await?;
    }
    contains(&roo(&node, "policies", 0).await?, &["staff", "2", "auth hsts"])?;
    contains(&roo(&node, "policy show staff", 0).await?, &["ann:<redacted>", "a.test:http b.test:http/x/"])?;
    contains(&roo(&node, "route ls", 0).await?, &["policy:staff"])?;

    let replaced = roo(&node, "policy add staff --deny-client 127.0.0.0/8", 0).await?;
    contains(&replaced, &["replaced policy staff", "warning: policy staff no longer has basic authentication"])?;
    for url in urls {
        expect(&node, url, Some(AS_ANN), 403).await?;
    }
    contains(&roo(&node, "policy add staff --rate-limit often", 2).await?, &["rate_limit", "often"])?;
    roo(&node, "policy add staff", 2).await?;
    call(&node.api, Method::PUT, "policies/staff?prev_revision=0", r#"{"compress": true}"#, 412).await?;
    let team = scoped(&node, "team", "com.roo.host:").await?;
    call(&team, Method::PUT, "policies/staff", r#"{"compress": true}"#, 403).await?;
    ensure!(
        read(&team, "policies").await? == json!([]) && read(&team, "routes/a.test:http").await?["effective"].is_null()
    );
    expect(&node, "a.test/", None, 403).await?;

    contains(&roo(&node, "policy rm staff", 1).await?, &["a.test:http, b.test:http/x/"])?;
    let dropped = roo(&node, &format!("route add a.test:http {}", upstream.url()), 0).await?;
    contains(&dropped, &["warning: route a.test:http no longer has its list of denied clients"])?;
    contains(&roo(&node, "policy rm staff --force", 0).await?, &["route b.test:http/x/ is closed"])?;
    expect(&node, "b.test/x", None, 503).await?;
    contains(&roo(&node, "policy rm staff", 1).await?, &["there is no policy `staff`"])
}
