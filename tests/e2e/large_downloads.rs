//! A fast download by plain HTTP moves through a large pipe, which takes fewer system calls.

use std::fs;

use anyhow::Context as _;
use http::Method;
use rustix::fs::{Mode, OFlags, open};
use rustix::pipe::fcntl_getpipe_size;

use crate::support::Result;
use crate::support::api::{request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;

/// The size of the node's largest pipe. A worker keeps a pipe after the transfer.
fn largest_pipe(node: &Node) -> Result<usize> {
    let process = node.process.id().context("the node has exited")?;
    let mut largest = 0;
    for descriptor in fs::read_dir(format!("/proc/{process}/fd"))? {
        let path = descriptor?.path();
        if fs::read_link(&path).is_ok_and(|target| target.to_string_lossy().starts_with("pipe:")) {
            let pipe = open(&path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
            largest = largest.max(fcntl_getpipe_size(pipe)?);
        }
    }
    Ok(largest)
}

#[tokio::test]
async fn a_fast_download_gets_a_pipe_of_one_mebibyte() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    let body: &str = "x".repeat(16 << 20).leak();
    let upstream = Upstream::saying(body).await?;
    let route = format!(r#"{{"to": "{}", "buffer": {{"response": false}}}}"#, upstream.url());
    node.route("files.test:http", &route).await?;

    let answer = until("the route is served", async || {
        let answer = send(node.http, request(Method::GET, "files.test", "/", "")).await?;
        Some(answer).filter(|answer| answer.status == 200).context("no 200 yet")
    })
    .await?;
    assert!(answer.text() == body);
    assert_eq!(largest_pipe(&node)?, 1 << 20);
    Ok(())
}
