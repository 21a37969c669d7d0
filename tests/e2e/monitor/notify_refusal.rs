//! `roo notify test` at a service that refuses the message.

use http::{Response, StatusCode};
use http_body_util::Full;

use crate::support::cli::{roo, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

#[tokio::test]
async fn the_services_reason_is_shown_without_the_secret_url() -> Result<()> {
    let service = Upstream::serve(|request| async move {
        let body = format!("the field 'message'\nis required\x1b[2J at {} {}", request.uri(), "x".repeat(2000));
        let mut response = Response::new(Full::from(body));
        *response.status_mut() = StatusCode::BAD_REQUEST;
        response
    })
    .await?;
    let context = Context::new();
    let url = format!("http://{}/s3cret/message?token=t0ken", service.address);
    let node = Start::new(&context, "node").args(["--notify", &url]).spawn().await?;
    node.ready().await?;

    let output = roo(Some(&node), &["notify", "test"]).await?;
    let said = text(&output);
    ensure!(!output.status.success() && said.contains("400 Bad Request: the field 'message' is required"), "{said}");
    ensure!(said.len() < 1000 && !["s3cret", "t0ken", "\x1b"].iter().any(|part| said.contains(part)), "{said}");
    Ok(())
}
