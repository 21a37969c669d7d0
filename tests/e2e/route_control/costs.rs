//! The most expensive route and policy documents within the size limit, on a node with capped memory.

use anyhow::Context as _;

use super::*;
use crate::support::upstream::Upstream;

/// On a busy machine, it may take longer to load these routes than a write waits for them, so its timers are slow.
async fn capped(context: &Context) -> Result<Node> {
    let node = Start::new(context, "node").secret()?.slow_timers()?;
    start(&node.under(["prlimit", "--data=1073741824"].map(str::to_owned))).await
}

fn peak_mib(node: &Node) -> Result<usize> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process.id().context("the node has ended")?))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<usize>()? >> 10)
}

fn any_of(count: usize, condition: impl Fn(usize) -> Value) -> Value {
    let all: Vec<Value> = (0..count).map(condition).collect();
    json!({ "any": all.chunks(64).map(|any| json!({ "any": any })).collect::<Vec<_>>() })
}

fn networks(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("2001:db8:0:{number:x}::/{}", 64 + number % 64)).collect()
}

#[tokio::test]
async fn the_worst_documents_are_refused_or_take_little_memory() -> Result<()> {
    let context = Context::new();
    let (node, upstream) = (capped(&context).await?, Upstream::saying("hello").await?);
    let before = peak_mib(&node)?;
    let regexes = |count, text: &str| any_of(count, |number| json!({ "regex": format!("{text}{number}") }));
    let users: Vec<String> = (0..1000).map(|number| format!("{number}{ANN}")).collect();
    let values: Value = (0..64).map(|number| (format!("x-{number}"), json!(vec!["v"; 64]))).collect();
    let slow_hash = format!("ann:$2y$31${}", ".".repeat(53));
    for (number, (field, value, refusal)) in [
        ("match", regexes(2000, r"\w{19}"), Some("more than 8 MiB together")),
        ("match", regexes(2000, "[ab]*a[ab]{20}"), Some("more than 8 MiB together")),
        ("match", regexes(40, &format!("(?i){}", r"[\s\S]".repeat(160))), Some("more than 8 MiB together")),
        ("match", regexes(1, "((a{999}){999}){999}"), Some("too large")),
        ("match", regexes(200, "[ab]*a[ab]{20}"), None),
        ("match", any_of(3000, |number| json!({ "exact": format!("/{number}") })), None),
        ("auth", json!({ "basic": [slow_hash] }), Some("bcrypt cost 31")),
        ("auth", json!({ "basic": users }), None),
        ("deny_clients", json!(networks(2048)), None),
        ("deny_clients", json!(networks(2049)), Some("at most 2048")),
        ("headers", json!({ "request": { "add": values } }), None),
    ]
    .into_iter()
    .enumerate()
    {
        let (path, body) =
            (format!("kv/com.roo.host:r{number}.test:http"), json!({ "to": upstream.url(), field: value }));
        let response = node.api.call(Method::PUT, &format!("/roo/v1/{path}"), body.to_string()).await?;
        ensure!(response.status == if refusal.is_some() { 400 } else { 200 }, "{number}: {}", response.text());
        contains(&response.text(), refusal.as_slice())?;
        get(&node, &format!("r{number}.test/{}", "abbabaaabbbbabaabbab".repeat(10)), None).await?;
    }
    let grown = peak_mib(&node)? - before;
    ensure!(grown < 100, "the node grew by {grown} MiB");
    Ok(())
}

#[tokio::test]
async fn a_large_policy_is_not_copied_into_many_routes() -> Result<()> {
    let context = Context::new();
    let (node, upstream) = (capped(&context).await?, Upstream::saying("hello").await?);
    let route = json!({ "to": upstream.url(), "policies": ["wide"] }).to_string();
    for batch in 0..3 {
        let put =
            |number| json!({ "op": "put", "key": format!("com.roo.host:r{batch}-{number}.test:http"), "text": route });
        let puts: Vec<Value> = (0..450).map(put).collect();
        call(&node.api, Method::POST, "txn", &json!({ "success": puts }).to_string(), 200).await?;
    }
    expect(&node, "r2-449.test/", None, 503).await?;
    let large = json!({ "deny_clients": networks(2048), "error_pages": { "html": "x".repeat(8000) } });
    let refused = call(&node.api, Method::PUT, "policies/wide", &large.to_string(), 400).await?;
    contains(&refused.to_string(), &["1350 routes", "shorten it"])?;

    // Its routes share the compiled expressions.
    let before = peak_mib(&node)?;
    let rewrites = json!({ "rewrite": vec![json!({ "from": r"^/\w{15}", "to": "/" }); 4] });
    call(&node.api, Method::PUT, "policies/wide", &rewrites.to_string(), 200).await?;
    expect(&node, "r2-449.test/", None, 200).await?;
    let grown = peak_mib(&node)? - before;
    ensure!(grown < 100, "the node grew by {grown} MiB");
    Ok(())
}

#[tokio::test]
async fn a_large_policy_gains_no_routes_past_the_limit() -> Result<()> {
    let context = Context::new();
    let node = capped(&context).await?;
    let values: Value = (0..8).map(|number| (format!("x-{number}"), json!("v".repeat(7900)))).collect();
    let policy = json!({ "headers": { "response": { "set": values } } });
    let route = json!({ "to": "http://127.0.0.1:9", "policies": ["wide"] }).to_string();
    for batch in 0..212 {
        // Writing a route with this policy is slow in a debug build. So the batches are small, and the policy is written
        // as late as its size allows.
        if batch == 100 {
            call(&node.api, Method::PUT, "policies/wide", &policy.to_string(), 200).await?;
        }
        let put =
            |number| json!({ "op": "put", "key": format!("com.roo.host:r{batch}-{number}.test:http"), "text": route });
        let puts: Vec<Value> = (0..10).map(put).collect();
        call(&node.api, Method::POST, "txn", &json!({ "success": puts }).to_string(), 200).await?;
    }
    until("the node has loaded all routes", async || {
        contains(&call(&node.api, Method::GET, "policies", "", 200).await?.to_string(), &[r#""used_by":2120"#])
    })
    .await?;
    let refused = call(&node.api, Method::PUT, "kv/com.roo.host:more.test:http", &route, 400).await?;
    contains(&refused.to_string(), &["2121 routes", "128 MiB"])?;
    let file = context.path("more.json");
    std::fs::write(&file, format!(r#"{{"routes": {{"more.test:http": {route}}}}}"#))?;
    let applied = cli::text(&cli::roo(Some(&node), &["apply", &file.to_string_lossy()]).await?);
    contains(&applied, &["2121 routes", "128 MiB"])?;
    call(&node.api, Method::PUT, "kv/com.roo.host:r0-0.test:http", &route, 200).await?;
    Ok(())
}
