//! `roo config` on one node: what can be stored, what wins, and who may see it.

use std::process::Stdio;

use anyhow::Context as _;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::support::api::{Api, request, send};
use crate::support::cli::{ok, roo, text, with_timeout};
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

pub(super) const SMALL_HEADERS: &str = "header-bytes=1024";

/// Whether the process that responds has [`SMALL_HEADERS`].
pub(super) async fn has_small_headers(node: &Node) -> Result<bool> {
    let mut large = request(Method::GET, "nobody.localhost", "/", "");
    large.headers_mut().insert("x-large", "x".repeat(2000).parse()?);
    match send(node.http, large).await?.status {
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => Ok(true),
        StatusCode::NOT_FOUND => Ok(false),
        other => anyhow::bail!("{other}"),
    }
}

/// Returns the warnings and the progress.
pub async fn set(node: &Node, settings: &[&str]) -> Result<String> {
    let output = roo(Some(node), &[&["config", "set"], settings].concat()).await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(text(&output))
}

pub(super) async fn refused(node: &Node, arguments: &[&str]) -> Result<String> {
    let output = roo(Some(node), &[&["config"], arguments].concat()).await?;
    ensure!(!output.status.success(), "{arguments:?} is accepted: {}", text(&output));
    Ok(text(&output))
}

pub(super) async fn setting(node: &Node, name: &str) -> Result<Value> {
    let all = node.api.get("/roo/v1/settings").await?.json()?;
    all["settings"].as_array().into_iter().flatten().find(|it| it["name"] == name).cloned().context("no such setting")
}

async fn set_from_stdin(node: &Node, settings: &[&str], input: &str) -> Result<()> {
    let mut command = Command::new(roo_bin());
    command.args(with_timeout([&["config", "set"], settings].concat())).env_clear();
    command.env("ROO_ADDR", node.api.address.to_string()).envs(node.api.token.iter().map(|it| ("ROO_TOKEN", it)));

    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    child.stdin.take().context("a pipe")?.write_all(input.as_bytes()).await?;
    let output = child.wait_with_output().await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(())
}

async fn start(start: &Start) -> Result<Node> {
    let node = start.spawn().await?;
    node.ready().await?;
    Ok(node)
}

#[tokio::test]
async fn invalid_values_files_and_programs_are_refused_before_they_are_stored() -> Result<()> {
    let context = Context::new();
    let own = Start::new(&context, "node").args(["--idle-timeout", "2m", "--crowdsec-key", "the-machines-key"]);
    let own =
        own.environment("PDNS_API_KEY", "the-machines-key").environment("OTEL_EXPORTER_OTLP_HEADERS", "key=value");
    let node = start(&own).await?;

    for (settings, reason) in [
        ("response-timeout=soon", "response-timeout: "),
        // The node's own value must not hide the mistake.
        ("idle-timeout=soon", "idle-timeout: "),
        ("notfy=off", "`notfy` is not a setting; did you mean notify?"),
        ("https://hooks.test/hidden?id=1", "one of the names is not a setting"),
        ("Qhidden0==", "one of the names is not a setting"),
        ("hiddenjbswy3dpehpk3pxp==", "one of the names is not a setting"),
        ("hidden01-2345-6789-abcd-ef0123456789=", "one of the names is not a setting"),
        ("AWS_ROUTE53_KEY=key", "`AWS_ROUTE53_KEY` is not a setting"),
        ("crowdsec=htp://ann:hidden@127.0.0.1:9 crowdsec-key=key", "invalid URL `htp://<redacted>@127.0.0.1:9`"),
        ("address-lists=http://ann:hidden@127.0.0.1:9/a@b", "invalid list `http://<redacted>@127.0.0.1:9/a@b`"),
        ("trusted-proxies=htp://hidden@127.0.0.1:9", "<redacted>@127.0.0.1:9"),
        ("acme-directory=htp://ann:hidden@127.0.0.1:9", "<redacted>@127.0.0.1:9"),
        ("acme-dns=acme-dns:htp://ann:hidden@127.0.0.1:9", "<redacted>@127.0.0.1:9"),
        ("notify=${HOOK:-hidden}", "variables are not expanded"),
        ("notify=", "roo config unset notify"),
        ("notify=<redacted>", "is a placeholder"),
        ("address-lists=own=http://127.0.0.1:9/list?<redacted>", "is a placeholder"),
        ("acme-dns=desec", "needs DESEC_TOKEN"),
        ("dashboard-read-groups=staff", "need --dashboard-oidc-policy"),
        ("http=:8080", "cannot store http; set --http or ROO_HTTP"),
        ("secret=another-secret-of-the-cluster", "cannot store secret"),
        ("backup-dir=/backups", "cannot store backup-dir"),
        ("callback=true", "cannot store callback"),
        ("docker-host=unix:///run/other.sock", "cannot store docker-host"),
        ("audit=off", "cannot store audit"),
        ("access-log=access.log", "no file or program"),
        ("acme-dns=hook:/bin/true", "no file or program"),
        ("ROO_NOTIFY_FILE=url.txt", "notify=- < FILE"),
        ("DESEC_TOKEN_FILE=token.txt", "DESEC_TOKEN=- < FILE"),
        ("TRANSIP_PRIVATE_KEY_PATH=key.pem", "TRANSIP_PRIVATE_KEY=- < FILE"),
        ("acme-dns-secret=/run/secrets/key", "no path of a file"),
        ("acme-dns-secret=@/run/secrets/key", "no path of a file"),
        ("address-lists=own=file:///srv/list", "invalid URL"),
        ("notify=unix:/run/hook.sock", "invalid URL"),
        ("crowdsec=http://127.0.0.1:9", "own credential from --crowdsec-key"),
        ("acme-dns=pdns PDNS_API_URL=http://127.0.0.1:9", "own credential from PDNS_API_KEY"),
        ("otlp-endpoint=http://127.0.0.1:9", "own credential from OTEL_EXPORTER_OTLP_HEADERS"),
    ] {
        let error = refused(&node, &Vec::from_iter(["set"].into_iter().chain(settings.split(' ')))).await?;
        ensure!(error.contains(reason) && !error.contains("hidden"), "{settings}: {error}");
    }
    assert_eq!(node.api.get("/roo/v1/settings/changes").await?.json()?, json!([]));

    // A node would read this flag's value from the file. As a stored value it is only text, and no URL.
    let file = context.path("url");
    std::fs::write(&file, "http://127.0.0.1:9")?;
    refused(&node, &["set", &format!("notify=/{}", file.display())]).await.map(drop)
}

#[tokio::test]
async fn the_dashboard_does_not_take_the_host_of_a_route() -> Result<()> {
    let context = Context::new();
    let upstream = Upstream::saying("here").await?;
    let node = start(&Start::new(&context, "node")).await?;
    for origin in ["shop.localhost/api", "*.apps.localhost"] {
        ok(&node, &["route", "add", origin, &upstream.url()]).await?;
    }

    let error = refused(&node, &["set", "dashboard-host=Shop.localhost"]).await?;
    ensure!(error.contains("shop.localhost has a route"), "{error}");
    set(&node, &["dashboard-host=roo.apps.localhost"]).await?;

    ok(&node, &["route", "rm", "shop.localhost", "--all"]).await?;
    set(&node, &["dashboard-host=shop.localhost"]).await.map(drop)
}

#[tokio::test]
async fn credentials_in_stored_urls_are_not_shown() -> Result<()> {
    let context = Context::new();
    let node = start(&Start::new(&context, "node")).await?;
    let lists = "address-lists=a=http://127.0.0.1:9/a?key=hidden,b=http://127.0.0.1:9/lists@main/b";
    set(&node, &[lists, "PDNS_API_URL=http://user:hidden@127.0.0.1:9/dns"]).await?;

    let shown = "a=http://127.0.0.1:9/a?<redacted>,b=http://127.0.0.1:9/lists@main/b";
    assert_eq!(setting(&node, "address-lists").await?["stored"], shown);
    assert_eq!(setting(&node, "PDNS_API_URL").await?["stored"], "http://<redacted>@127.0.0.1:9/dns");
    let changes = node.api.get("/roo/v1/settings/changes").await?.json()?;
    ensure!(changes[0]["set"]["address-lists"] == shown && !changes.to_string().contains("hidden"), "{changes}");
    Ok(())
}

#[tokio::test]
async fn own_settings_win_and_an_empty_variable_does_not() -> Result<()> {
    let context = Context::new();
    let plain = Start::new(&context, "node");
    let mut node = start(&plain.clone().environment("ROO_HEADER_BYTES", "32k").args(["--idle-timeout", "2m"])).await?;

    let warning = set(&node, &[SMALL_HEADERS]).await?;
    ensure!(warning.contains("header-bytes is overridden until you remove ROO_HEADER_BYTES"), "{warning}");
    ensure!(!has_small_headers(&node).await?);
    let listed = ok(&node, &["config", "ls"]).await?;
    let rows: Vec<String> = listed.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect();
    for row in ["header-bytes 1024 cluster none", "header-bytes 32k ROO_HEADER_BYTES all"] {
        ensure!(rows.iter().any(|it| it == row), "{listed}");
    }
    ensure!(!listed.contains("body-timeout"), "{listed}");
    node.stop().await?;

    let node = start(&plain.environment("ROO_HEADER_BYTES", "")).await?;
    ensure!(has_small_headers(&node).await?);
    assert_eq!(setting(&node, "idle-timeout").await?["stored"], Value::Null);
    Ok(())
}

#[tokio::test]
async fn only_administrators_reach_the_settings_and_nobody_sees_a_credential() -> Result<()> {
    const CREDENTIAL: &str = "the-path-that-nobody-may-see";
    let context = Context::new();
    let hook = Upstream::saying("").await?;
    let node = start(&Start::new(&context, "node").secret()?).await?;

    set_from_stdin(&node, &["notify=-", "idle-timeout=2m"], &format!("{}/{CREDENTIAL}\n", hook.url())).await?;
    ok(&node, &["notify", "test"]).await?;
    assert_eq!(setting(&node, "notify").await?["stored"], "<redacted>");
    let change = node.api.get("/roo/v1/settings/changes").await?.json()?[0].take();
    assert_eq!(change["set"], json!({ "idle-timeout": "2m", "notify": "<redacted>" }));
    let is_audited = |line: &str| line.contains("roo::audit") && line.contains(r#"["set idle-timeout","set notify"]"#);
    until("the change is audited", async || {
        ensure!(node.process.output().lines().any(is_audited), "{}", node.process.output());
        Ok(())
    })
    .await?;

    let token = ok(&node, &["token", "add", "all-keys", "--read", "", "--write", ""]).await?;
    let all_keys = Api { address: node.api.address, token: Some(token.trim().to_owned()) };
    let anonymous = Api { address: node.api.address, token: None };
    for api in [&all_keys, &anonymous] {
        for (method, path) in [
            (Method::GET, "/roo/v1/settings"),
            (Method::GET, "/roo/v1/settings/changes"),
            (Method::POST, "/roo/v1/settings"),
            (Method::PUT, "/roo/v1/kv/com.roo.settings"),
            (Method::DELETE, "/roo/v1/kv/com.roo.settings"),
        ] {
            let status = api.call(method.clone(), path, if method == Method::GET { "" } else { "{}" }).await?.status;
            ensure!(status == 401 || status == 403, "{method} {path}: {status}");
        }
    }
    assert_eq!(all_keys.value("com.roo.settings").await?.as_deref(), Some(""));

    let mut search = Command::new("grep");
    let found =
        search.args(["-rl", CREDENTIAL]).args([context.path("node"), context.path("node.log")]).output().await?;
    ensure!(found.status.code() == Some(1), "{}", text(&found));
    Ok(())
}

#[tokio::test]
async fn a_node_starts_after_a_crash_without_the_values_that_it_can_no_longer_use() -> Result<()> {
    let context = Context::new();
    let plain = Start::new(&context, "node");
    let mut node = start(&plain.clone().environment("DESEC_TOKEN", "the-machines-token")).await?;
    let login = ["dashboard-host=roo.localhost", "dashboard-oidc-policy=staff", "dashboard-read-groups=all"];
    set(&node, &[&[SMALL_HEADERS, "acme-dns=desec"], &login[..]].concat()).await?;
    node.process.kill().await?;

    let node = plain.spawn().await?;
    node.ready().await?;
    ensure!(has_small_headers(&node).await?);
    until("the status says why", async || {
        let status = text(&roo(Some(&node), &["status"]).await?);
        ensure!(status.contains("ignores the stored acme-dns: acme-dns: desec needs DESEC_TOKEN"), "{status}");
        Ok(())
    })
    .await?;

    set_from_stdin(&node, &["DESEC_TOKEN=-"], "a-stored-token").await?;
    let nodes = node.api.get("/roo/v1/settings").await?.json()?["nodes"].take();
    assert_eq!((&nodes[0]["ignored"], &nodes[0]["current"]), (&json!({}), &json!(true)));
    Ok(())
}

#[tokio::test]
async fn a_restore_brings_the_settings_before_the_first_request() -> Result<()> {
    let context = Context::new();
    let backup = context.path("backup").display().to_string();
    let mut node = start(&Start::new(&context, "old").secret()?).await?;
    set(&node, &[SMALL_HEADERS]).await?;
    ok(&node, &["backup", &backup]).await?;
    node.stop().await?;

    // Settings of the new cluster do not block the restore.
    let node = start(&Start::new(&context, "new").secret()?.args(["--await-restore"])).await?;
    set(&node, &["labels-from=none"]).await?;
    ok(&node, &["restore", &backup]).await?;
    ensure!(until("its first response", async || has_small_headers(&node).await).await?);
    Ok(())
}
