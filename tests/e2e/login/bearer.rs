//! Programs that call `--dashboard-host` with a bearer token.

use http::Method;
use serde_json::json;
use tokio::process::Command;

use super::{SESSION, Visitor, WITH_HOST, add_token, has_status, is_refused};
use crate::support::api::Answer;
use crate::support::cli::{ok, text, with_timeout};
use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

async fn call(visitor: &Visitor, token: &str, method: Method, path: &str) -> Result<Answer> {
    visitor.send(method, path, &[("authorization", &format!("Bearer {token}"))], "").await
}

#[tokio::test]
async fn a_scoped_token_is_accepted_and_wrong_tokens_are_limited_and_audited() -> Result<()> {
    let context = Context::new();
    let audit = context.path("audit.log");
    let node = Start::new(&context, "node").args(WITH_HOST).args(["--audit", &audit.to_string_lossy()]).spawn().await?;
    let visitor = Visitor::of(&node).await?;
    let token = add_token(&node, json!({ "name": "ci", "write": ["ci/"] })).await?;

    has_status(&call(&visitor, &token, Method::PUT, "/roo/v1/kv/ci/a").await?, 200)?;
    is_refused(&call(&visitor, &token, Method::PUT, "/roo/v1/kv/other").await?, 403, "not-allowed")?;
    is_refused(&call(&visitor, &token, Method::GET, "/roo/v1/tokens").await?, 403, "not-allowed")?;

    for guess in 0..10 {
        let path = if guess % 2 == 0 { "/roo/v1/status" } else { "/no-such-path" };
        let refused = call(&visitor, &format!("guess-{guess}"), Method::GET, path).await?;
        is_refused(&refused, 403, "wrong-token")?;
    }
    is_refused(&call(&visitor, "guess", Method::GET, "/roo/v1/status").await?, 429, "too-many-wrong-tokens")?;
    has_status(&call(&visitor, &token, Method::GET, SESSION).await?, 200)?;

    until("the calls are audited", async || {
        let log = std::fs::read_to_string(&audit)?;
        let guesses = ["/roo/v1/status", "/no-such-path"].map(|path| log.matches(path).count());
        ensure!(log.contains("/roo/v1/kv/ci/a") && guesses == [5, 5], "{log}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_session_works_beside_the_bearer_token_of_another_proxy() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(WITH_HOST).spawn().await?;
    let visitor = Visitor::of(&node).await?;
    let token = add_token(&node, json!({ "name": "ann", "read": ["ann/"] })).await?;

    let browser = visitor.logged_in(&token).await?;
    has_status(&call(&browser, "eyJhbGciOiJSUzI1NiJ9.e30.c2ln", Method::GET, SESSION).await?, 200)
}

#[tokio::test]
async fn the_cli_verifies_the_host_by_its_name() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(["--dashboard-host", "localhost"]).spawn().await?;
    node.ready().await?;
    let token = add_token(&node, json!({ "name": "ci", "write": ["ci/"] })).await?;
    let root = context.path("root.pem");
    std::fs::write(&root, until("there is a CA", async || ok(&node, &["ca", "root"]).await).await?)?;
    let other = context.path("other.pem");
    std::fs::write(&other, Pki::new()?.root())?;

    let url = format!("https://localhost:{}", node.https.port());
    for (variable, file, is_trusted) in [
        ("ROO_CA_FILE", &root, true),
        ("SSL_CERT_FILE", &root, true),
        ("ROO_CA_FILE", &other, false),
        ("SSL_CERT_FILE", &other, false),
    ] {
        until("the command has the expected result", async || {
            let mut command = Command::new(roo_bin());
            command.args(with_timeout(["kv", "put", "ci/a", "1", "--addr", &url]));
            let output = command.env_clear().env("ROO_TOKEN", &token).env(variable, file).output().await?;
            let is_expected = if is_trusted { output.status.success() } else { text(&output).contains("not trusted") };
            ensure!(is_expected, "{variable}: {}", text(&output));
            Ok(())
        })
        .await?;
    }
    Ok(())
}
