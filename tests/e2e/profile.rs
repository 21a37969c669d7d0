//! Profiles of the running process, under load, in the format of `go tool pprof`.

mod accounting;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::process::Command;

use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};
use anyhow::Context as _;

#[tokio::test]
async fn go_tool_pprof_names_our_functions_while_requests_go_on() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(["--debug"]).spawn().await?;
    node.ready().await?;
    let upstream = Upstream::saying("busy").await?;
    node.route("busy.localhost:https", &upstream.url()).await?;
    let https = node.https_client().await?;
    let address = node.https;
    until("it is served", async || https.get(address, "busy.localhost", "/").await).await?;

    let done = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn({
        let done = done.clone();
        async move {
            let mut count = 0_u32;
            while !done.load(Ordering::Relaxed) && count < 100_000 {
                let answer = https.get(address, "busy.localhost", "/").await?;
                ensure!(answer.status == 200, "{answer:?}");
                count += 1;
            }
            Ok(count)
        }
    });
    for (path, sample_type) in [
        ("profile?seconds=2", "cpu"),
        ("heap?gc=1", "inuse_space"),
        ("allocs", "alloc_space"),
        ("allocs?seconds=1", "alloc_space"),
    ] {
        until(path, async || {
            let top =
                go_tool_pprof(&context, &["-top", &format!("http://{}/debug/pprof/{path}", node.api.address)]).await?;
            ensure!(top.contains(&format!("Type: {sample_type}\n")) && is_ours(&top), "{top}");
            ensure!(!top.contains("prof_backtrace"), "the allocator's own frames are shown: {top}");
            Ok(())
        })
        .await?;
    }
    until("the CPU profile has folded stacks", async || {
        let folded = node.api.get("/debug/pprof/profile?seconds=1&format=folded").await?.text();
        let of_worker = |line: &str| line.starts_with("roo-") && line.contains(";roo_proxy::");
        ensure!(folded_total(&folded)? > 0 && folded.lines().any(of_worker), "{folded}");
        Ok(())
    })
    .await?;
    // Whichever comes first is served, the other is refused.
    until("one of two profiles at a time is refused", async || {
        let path = "/debug/pprof/profile?seconds=2";
        let (one, two) = tokio::join!(node.api.get(path), node.api.get(path));
        let mut answers = [one?, two?];
        answers.sort_by_key(|answer| answer.status);
        ensure!(answers[0].status == 200 && answers[1].status == 409, "{answers:?}");
        ensure!(answers[0].body.starts_with(&[0x1f, 0x8b]), "the profile is not gzipped");
        Ok(())
    })
    .await?;
    done.store(true, Ordering::Relaxed);
    let count = load.await??;
    ensure!(count > 0, "no request was answered");
    Ok(())
}

#[tokio::test]
async fn allocs_counts_freed_memory_and_the_text_formats_agree() -> Result<()> {
    const MIB: u64 = 1 << 20;
    let context = Context::new();
    let node = Start::new(&context, "node").args(["--debug"]).spawn().await?;
    node.ready().await?;
    let index = node.api.get("/debug/pprof/").await?.text();
    ensure!(
        ["allocs", "heap", "profile"].iter().all(|name| index.contains(&format!("/debug/pprof/{name}?"))),
        "{index}"
    );
    // The copies of a value on its way into the store are freed.
    for _ in 0..8 {
        node.api.put("large", vec![b'y'; MIB as usize / 2]).await?;
    }
    let total =
        async |name: &str| folded_total(&node.api.get(&format!("/debug/pprof/{name}?format=folded")).await?.text());
    let (in_use, allocated) = (total("heap").await?, total("allocs").await?);
    ensure!(in_use > 0 && allocated > in_use + 2 * MIB, "{allocated} bytes allocated, {in_use} in use");

    let answer = node.api.get("/debug/pprof/heap?debug=1").await?;
    let text = answer.text();
    ensure!(answer.header("content-type").starts_with("text/plain") && is_ours(&text), "{text}");
    let header = text.lines().next().and_then(|line| line.strip_prefix("heap profile: ")).context("no header")?;
    let bytes = header.split(' ').nth(1).context("no total")?;
    let file = context.path("heap.txt");
    std::fs::write(&file, &text)?;
    let top = go_tool_pprof(&context, &["-top", "-unit=B", "-symbolize=none", &file.to_string_lossy()]).await?;
    ensure!(top.contains(&format!("of {bytes}B total")), "{header}\n{top}");
    // This format has only addresses, whose names `go tool pprof` asks the node for.
    let url = format!("http://{}/debug/pprof/heap?debug=1", node.api.address);
    let top = go_tool_pprof(&context, &["-top", "-cum", &url]).await?;
    ensure!(is_ours(&top), "{top}");

    for query in ["heap?seconds=0", "allocs?seconds=301", "heap?format=svg", "heap?debug=yes"] {
        let answer = node.api.get(&format!("/debug/pprof/{query}")).await?;
        ensure!(answer.status == 400 && answer.json()?["code"] == "bad-query", "{query}: {answer:?}");
    }
    Ok(())
}

fn is_ours(text: &str) -> bool {
    text.contains("roo_proxy::") || text.contains("roo_kv::")
}

fn folded_total(folded: &str) -> Result<u64> {
    folded.lines().map(|line| Ok(line.rsplit_once(' ').context("no value")?.1.parse::<u64>()?)).sum()
}

async fn go_tool_pprof(context: &Context, arguments: &[&str]) -> Result<String> {
    let output = Command::new("go")
        .args(["tool", "pprof"])
        .args(arguments)
        .env("HOME", context.dir())
        .output()
        .await
        .context("`go` is missing; install it by: apt-get install golang-go")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success() && text.contains("flat%"), "{text}{}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}

#[tokio::test]
async fn go_tool_pprof_sends_the_token_as_a_password() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.default_lock().args(["--debug"]).spawn().await?;
    node.ready().await?;
    let token = node.api.token.as_deref().unwrap_or_default();
    go_tool_pprof(&context, &["-top", &format!("http://roo:{token}@{}/debug/pprof/allocs", node.api.address)]).await?;

    for (path, password, status) in
        [("/debug/pprof/heap", token, "200"), ("/debug/pprof/heap", "wrong", "401"), ("/roo/v1/tokens", token, "401")]
    {
        let mut curl = tokio::process::Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-D", "-", "-u", &format!("roo:{password}")]);
        let head = String::from_utf8(curl.arg(format!("http://{}{path}", node.api.address)).output().await?.stdout)?;
        // A browser would ask for a password after a `Basic` challenge.
        ensure!(head.starts_with(&format!("HTTP/1.1 {status}")) && !head.contains("Basic"), "{path}: {head}");
    }
    Ok(())
}

#[tokio::test]
async fn profiles_need_the_right_to_write() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.args(["--debug"]).spawn().await?;
    node.ready().await?;
    let mut stranger = node.api.clone();
    stranger.token = None;
    for path in ["/debug/pprof/", "/debug/pprof/profile?seconds=1", "/debug/pprof/heap", "/debug/pprof/allocs"] {
        ensure!(stranger.get(path).await?.status == 401, "{path}");
    }
    Ok(())
}
