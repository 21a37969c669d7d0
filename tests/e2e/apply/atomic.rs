//! An apply is all or nothing, whatever its size.

use super::*;
use crate::support::cluster::Cluster;

/// More than the operations of an ordinary transaction.
const ROUTES: usize = 520;
const NEW_URL: &str = "http://127.0.0.1:10";

/// The first route gets its password from the policy or by itself. Its new version beside the old policy would be open.
fn request(upstream: &Upstream, from_policy: bool) -> String {
    let password = json!({ "auth": { "basic": [ANN] } });
    let (policy, mut route) = match from_policy {
        true => (password, json!({ "policies": ["staff"] })),
        false => (json!({ "allow_clients": ["127.0.0.0/8"] }), password),
    };
    route["to"] = upstream.url().into();
    let other = if from_policy { NEW_URL } else { "http://127.0.0.1:9" };
    let mut routes: Value = (1..ROUTES).map(|n| (format!("h{n:04}.test:http"), other)).collect();
    routes["h0000.test:http"] = route;
    json!({ "policies": { "staff": policy }, "routes": routes }).to_string()
}

#[tokio::test]
async fn a_leader_that_is_killed_at_the_first_change_leaves_all_of_them() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    // The level of a cluster that is being upgraded.
    let mut cluster = Cluster::start(&context, 3, &["--feature-level", "10"]).await?;
    until("the first apply succeeds", async || {
        let answer = cluster.nodes[0].api.call(Method::POST, "/roo/v1/apply", request(&upstream, false)).await?;
        ensure!(answer.status == 200, "{}", answer.text());
        Ok(())
    })
    .await?;
    let leader = cluster.leader().await?;
    let mut leader = cluster.nodes.remove(leader);
    let follower = &cluster.nodes[0];
    expect(follower, "h0000.test/", None, 401).await?;

    let apply = async {
        loop {
            // The leader may be killed before it responds.
            let _ = leader.api.call(Method::POST, "/roo/v1/apply", request(&upstream, true)).await;
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    };
    let first_change = until("the follower has the first change", async || {
        assert_eq!(get(follower, "h0000.test/", None).await?.status, 401);
        let route = follower.api.get("/roo/v1/kv/com.roo.host:h0000.test:http").await?;
        ensure!(route.text().contains("staff"), "{route:?}");
        Ok(())
    });
    tokio::select! { () = apply => {} changed = first_change => changed? }
    leader.process.kill().await?;

    let routes = until("another node leads", async || {
        let export = follower.api.get("/roo/v1/export").await?.json()?;
        export["routes"].as_object().cloned().ok_or_else(|| anyhow::anyhow!("{export}"))
    })
    .await?;
    let changed =
        routes.values().filter(|route| route.as_str() == Some(NEW_URL) || route.get("policies").is_some()).count();
    ensure!(changed == ROUTES, "{changed} of {ROUTES} routes are changed");
    // The kill may come after the last change, but no moment could have split a single revision.
    until("the follower serves one revision", async || {
        let mut written: Vec<Value> = revisions(follower).await?.into_iter().map(|(_, revision)| revision).collect();
        written.dedup();
        ensure!(written.len() == 1, "{written:?}");
        Ok(())
    })
    .await?;
    ensure!(get(follower, "h0000.test/", None).await?.status == 401);
    Ok(())
}
