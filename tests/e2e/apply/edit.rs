//! `set`, `unset`, and writing `--json` output back.

use super::*;

#[tokio::test]
async fn set_and_unset_change_only_what_they_name() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    roo.run(&format!("route add a.test:http 127.0.0.1:9 --basic-auth {ANN} --rate-limit 100/s"), 0).await?;
    roo.run(&format!("policy add a --basic-auth {ANN} --rate-limit 100/s"), 0).await?;
    roo.run("route add b.test:http 127.0.0.1:9 --policy a", 0).await?;
    for (noun, name) in [("route", "a.test:http"), ("policy", "a")] {
        let shown =
            async || Ok::<_, anyhow::Error>(roo.json(&format!("{noun} show {name} --json")).await?[noun].take());
        let before = shown().await?;
        let fields = "compress=on rate_limit.burst=7 headers.response.set.X-A=1.10 hsts.preload=false deny_clients=[\"::1/128\"]";
        roo.run(&format!("{noun} set {name} {fields}"), 0).await?;
        let after = shown().await?;
        ensure!(
            after["compress"] == true
                && after["headers"]["response"]["set"]["x-a"] == "1.10"
                && after["auth"] == before["auth"],
            "{after}"
        );
        ensure!(after["rate_limit"].to_string().contains("\"burst\":7"), "{after}");
        contains(&roo.run(&format!("{noun} set {name} compress=true"), 0).await?, &["is unchanged"])?;
        contains(&roo.run(&format!("{noun} set {name} compres=true"), 2).await?, &["did you mean `compress`"])?;
        contains(&roo.run(&format!("{noun} set {name} hash_by=path max_in_flight=many"), 2).await?, &["many"])?;
        contains(&roo.run(&format!("{noun} set missing compress=true"), 1).await?, &["there is no"])?;
        contains(&roo.at_terminal("n\n", &format!("{noun} unset {name} auth"), 1).await?, &["would lose basic"])?;
        ensure!(shown().await? == after);
        let unset = roo
            .run(
                &format!(
                    "{noun} unset {name} compress rate_limit.burst headers.response.set.X-A hsts deny_clients --yes"
                ),
                0,
            )
            .await?;
        contains(&unset, &["no longer has"])?;
        ensure!(shown().await? == before, "{}", shown().await?);

        // None of several concurrent edits is lost.
        let lines: Vec<_> = (0..6).map(|n| format!("{noun} set {name} headers.request.set.X-{n}=1")).collect();
        futures_util::future::try_join_all(lines.iter().map(|line| roo.run(line, 0))).await?;
        ensure!(shown().await?["headers"]["request"]["set"].as_object().is_some_and(|set| set.len() == 6));
    }
    roo.run(&format!("route set a.test:http to={} policies=a", upstream.url()), 0).await?;
    expect(&node, "a.test/", Some(AS_ANN), 200).await?;
    expect(&node, "a.test/", None, 401).await?;

    let lease = node.api.call(Method::POST, "/roo/v1/leases", r#"{"ttl": "1h"}"#).await?.json()?["id"].take();
    roo.run(&format!("kv put com.roo.host:c.test:http 127.0.0.1:9 --lease {}", lease.as_str().unwrap_or_default()), 0)
        .await?;
    roo.run("route set c.test:http compress=true", 0).await?;
    ensure!(roo.json("route show c.test:http --json").await?["lease"] == lease);
    Ok(())
}

#[tokio::test]
async fn json_output_can_be_written_back() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    roo.run(&format!("route add a.test/x 127.0.0.1:9 --basic-auth {ANN} --max-in-flight 100"), 0).await?;
    roo.run(&format!("policy add a --basic-auth {ANN} --max-in-flight 100"), 0).await?;
    let mut limit = 100;
    for (noun, name, write) in [
        ("route", "a.test/x", "route add a.test/x --file -"),
        ("route", "a.test/x", "kv put com.roo.host:a.test:https/x/ -"),
        ("route", "a.test/x", "apply - --adopt"),
        ("policy", "a", "policy add a --file -"),
        ("policy", "a", "apply - --adopt"),
    ] {
        let show = format!("{noun} show {name} --json");
        let mut shown = roo.json(&show).await?;
        roo.pipe(&shown.to_string(), "apply - --exit-code", 0).await?;
        limit += 1;
        shown[noun]["max_in_flight"] = limit.into();
        roo.pipe(&shown.to_string(), write, 0).await?;
        let after = roo.json(&show).await?;
        ensure!(
            after[noun]["max_in_flight"] == limit && after[noun]["auth"] == shown[noun]["auth"],
            "{write}: {after}"
        );
    }
    roo.pipe(&roo.run("policy ls --json", 0).await?, "apply - --exit-code", 0).await?;
    contains(&roo.run("kv get com.roo.host:a.test:https/x/", 0).await?, &[HASH])
}
