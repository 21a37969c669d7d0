//! What a node logs and explains about FastCGI routes.

use http::Method;

use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::fpm::Fpm;
use crate::support::ports::free_address;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

#[tokio::test]
async fn the_log_has_stderr_and_the_cause_of_each_failure() -> Result<()> {
    let (context, fpm, http) = (Context::new(), Fpm::start(free_address()?)?, Upstream::echo().await?);
    let node = Start::new(&context, "node").spawn().await?;
    node.ready().await?;
    std::fs::write(
        context.path("index.php"),
        r#"<?php for ($i = 0; $i < 900; $i++) error_log("warning $i"); error_log("first\nsecond");"#,
    )?;
    let root = context.dir().to_string_lossy();
    for (host, to, root, status, logged) in [
        ("stderr.test", fpm.url(), &*root, 200, r"nsecond"),
        ("root.test", fpm.url(), &format!("{root}/missing"), 404, "set fastcgi.root"),
        ("http.test", format!("fastcgi://{}", http.address), &root, 502, "the response is not FastCGI"),
    ] {
        let url = format!("http://{host}");
        cli::ok(&node, &["route", "add", &url, &to, "--fastcgi-root", root]).await?;
        let explained = cli::text(&cli::roo(Some(&node), &["route", "explain", &url]).await?);
        ensure!(explained.contains(&to) && explained.contains(&format!("{root}/index.php")), "{explained}");
        until(logged, async || {
            let (answer, log) = (send(node.http, request(Method::GET, host, "/", "")).await?, node.process.output());
            ensure!(answer.status == status && log.contains(logged), "{} {}\n{log}", answer.status, answer.text());
            Ok(())
        })
        .await?;
    }
    Ok(())
}
