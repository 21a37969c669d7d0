//! Protections are dropped only with consent, and never while they move.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

#[tokio::test]
async fn dropping_a_protection_needs_consent() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    let file = |policy: &str, route: &str| {
        format!("policies:\n  office: {{{policy}}}\nroutes:\n  a.test:http: {{to: '{}', {route}}}", upstream.url())
    };
    let (closed, open) =
        (file("allow_clients: [192.0.2.0/24]", "policies: office"), file("compress: true", "policies: office"));
    roo.pipe(&closed, "apply -", 0).await?;
    let before = revisions(&node).await?;
    for (weaker, message) in [
        (open.clone(), "route a.test:http would lose"),
        (file("allow_clients: [192.0.2.0/24]", ""), "(allow_clients)"),
        ("routes: {}".to_owned(), "would be removed with its protection"),
    ] {
        contains(&roo.pipe(&weaker, "apply - --prune", 1).await?, &[message, "--yes"])?;
        contains(&roo.pipe(&weaker, "apply - --prune --dry-run", 0).await?, &[message])?;
    }
    roo.write("open.yml", &open)?;
    contains(&roo.at_terminal("n\n", "apply open.yml", 1).await?, &["would lose", "Continue?"])?;
    ensure!(revisions(&node).await? == before && get(&node, "a.test/", None).await?.status == 403);
    roo.at_terminal("y\n", "apply open.yml", 0).await?;
    expect(&node, "a.test/", None, 200).await?;

    roo.pipe(&closed, "apply -", 0).await?;
    roo.run("route add b.test:http 127.0.0.1:9 --policy office", 0).await?;
    let moved = file("compress: true", "allow_clients: 192.0.2.0/24");
    contains(&roo.pipe(&moved, "apply -", 1).await?, &["route b.test:http would lose"])?;
    roo.pipe(&moved, "apply - --yes", 0).await.map(drop)
}

#[tokio::test]
async fn no_request_passes_while_a_protection_moves_between_a_route_and_a_policy() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    let apply = async |round: usize, others: usize| {
        let mut documents = [json!({}), json!({})];
        documents[round % 2] = json!({ "allow_clients": ["192.0.2.0/24"] });
        let [policy, mut admin] = documents;
        (admin["to"], admin["policies"]) = (upstream.url().into(), json!(["office"]));
        let mut routes = json!({ "z.test:http": upstream.url(), "z.test:http/admin": admin });
        for n in 0..others {
            routes[format!("{n}.test:http")] = json!(format!("127.0.0.1:{}", 9 + round));
        }
        let body = json!({ "policies": { "office": policy }, "routes": routes }).to_string();
        let answer = node.api.call(Method::POST, "/roo/v1/apply", body).await?;
        ensure!(answer.status == 200, "{}", answer.text());
        Ok(())
    };
    apply(0, 0).await?;
    let is_done = AtomicBool::new(false);
    let moves = async {
        for round in 1..=10 {
            apply(round, [40, 520][usize::from(round > 8)]).await?;
        }
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    let requests = async {
        while !is_done.load(Ordering::Relaxed) {
            let answer = get(&node, "z.test/admin", None).await?;
            ensure!(answer.status == 403, "{answer:?}");
        }
        Ok(())
    };
    tokio::try_join!(moves, requests).map(drop)
}
