//! Request bodies: encodings, limits and error messages.

use anyhow::Context as _;
use http::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{utf16, with_bom};
use crate::support::cli::{roo, text};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::{Result, ensure};

async fn node(context: &Context) -> Result<Node> {
    let node = Start::new(context, "node").spawn().await?;
    node.ready().await?;
    Ok(node)
}

#[tokio::test]
async fn documents_are_decoded_and_values_are_not() -> Result<()> {
    let context = Context::new();
    let node = node(&context).await?;
    for (n, encode) in [with_bom, utf16].into_iter().enumerate() {
        for (method, path, body) in [
            (Method::PUT, format!("kv/com.roo.host:x{n}.test:http"), r#"{"to": "http://127.0.0.1:9"}"#.to_owned()),
            (
                Method::POST,
                "txn".to_owned(),
                r#"{"success": [{"op": "put", "key": "t", "text": "\ufeffa\r\n"}]}"#.to_owned(),
            ),
            (Method::PUT, "services/shop/1".to_owned(), r#"{"address": "127.0.0.1:9", "ttl": "1m30s"}"#.to_owned()),
            (Method::PATCH, "services/shop/1".to_owned(), r#"{"state": "up"}"#.to_owned()),
            (Method::POST, "leases".to_owned(), r#"{"ttl": "1m30s"}"#.to_owned()),
            (Method::POST, "tokens".to_owned(), format!(r#"{{"name": "t{n}", "admin": true, "ttl": 90}}"#)),
            (Method::PUT, "kv/value".to_owned(), "a\r\nb ".to_owned()),
        ] {
            let answer = node.api.call(method, &format!("/roo/v1/{path}"), encode(&body)).await?;
            ensure!(answer.status.is_success(), "{path}: {}", answer.text());
        }
        ensure!(node.api.get("/roo/v1/kv/value").await?.body == encode("a\r\nb "), "the value was changed");
        ensure!(node.api.value("t").await?.as_deref() == Some("\u{feff}a\r\n"), "the value was changed");
        crate::support::wait::until("the route is in use", async || {
            let routes = node.api.get("/roo/v1/routes").await?.text();
            ensure!(routes.matches("http://127.0.0.1:9").count() > n, "{routes}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn routes_are_understood_or_refused_with_the_fix() -> Result<()> {
    let context = Context::new();
    let node = node(&context).await?;
    node.route("two.test:http", "http://127.0.0.1:9/,http://127.0.0.1:10/\n").await?;
    crate::support::wait::until("the route has two destinations", async || {
        let routes = node.api.get("/roo/v1/routes").await?.json()?;
        ensure!(routes[0]["to"].as_array().is_some_and(|to| to.len() == 2), "{routes}");
        Ok(())
    })
    .await?;
    node.route("version.test:https", r#"{"to": "http://127.0.0.1:9", "client_tls": {"min_version": 1.3}}"#).await?;
    let pair = rcgen::generate_simple_self_signed(["ca.test".to_owned()])?;
    let ca = pair.cert.pem() + &pair.signing_key.serialize_pem();
    let route = serde_json::json!({ "to": "http://127.0.0.1:9", "client_tls": { "ca": ca } }).to_string();
    let refused = node.route("key.test:https", &route).await.err().context("a private key was stored")?;
    ensure!(refused.to_string().contains("private key"), "{refused}");
    Ok(())
}

/// The client sends all of its body before it reads, as most HTTP libraries do.
#[tokio::test]
async fn an_oversized_value_always_gets_the_same_error() -> Result<()> {
    let context = Context::new();
    let node = node(&context).await?;
    let value = vec![b'a'; 10_000_000];
    let framings =
        [("content-length: 10000000\r\n\r\n", ""), ("transfer-encoding: chunked\r\n\r\n989680\r\n", "\r\n0\r\n\r\n")];
    for (before, after) in framings.into_iter().cycle().take(6) {
        let mut stream = TcpStream::connect(node.api.address).await?;
        let head = format!("PUT /roo/v1/kv/a HTTP/1.1\r\nhost: api\r\n{before}");
        stream.write_all(&[head.as_bytes(), &value, after.as_bytes()].concat()).await?;
        let mut response = Vec::new();
        while !response.ends_with(b"}\n") {
            ensure!(stream.read_buf(&mut response).await? > 0, "closed after {response:?}");
        }
        let response = String::from_utf8(response)?;
        ensure!(
            response.starts_with("HTTP/1.1 413") && response.contains("a value has at most 1048576 bytes"),
            "{response}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_wide_transaction_costs_about_its_size() -> Result<()> {
    let context = Context::new();
    let node = node(&context).await?;
    let status = format!("/proc/{}/status", node.process.id().context("the node has ended")?);
    let peak_kib = || -> Result<usize> {
        let status = std::fs::read_to_string(&status)?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
        Ok(line.trim_end_matches("kB").trim().parse()?)
    };
    let before = peak_kib()?;
    let wide = format!(r#"{{"success":[{{"op":"get","key":[{}0]}}]}}"#, "0,".repeat(4_000_000));
    let answer = node.api.call(Method::POST, "/roo/v1/txn", wide).await?;
    let grown_mib = (peak_kib()? - before) >> 10;
    ensure!(answer.status == 400 && grown_mib < 48, "{grown_mib} MiB for {}", answer.text());
    Ok(())
}

#[tokio::test]
async fn errors_are_escaped_and_name_the_field() -> Result<()> {
    let context = Context::new();
    let node = node(&context).await?;
    let file = context.path("txn.json");
    std::fs::write(&file, r#"{"\u001b[31mred": 1}"#)?;
    let printed = text(&roo(Some(&node), &["txn", &file.to_string_lossy()]).await?);
    ensure!(printed.contains(r"\u{1b}[31mred") && !printed.contains('\u{1b}'), "{printed}");
    for (method, path, body, expected) in [
        (Method::POST, "txn", r#"{"success": [7]}"#, "`success[0]`: expected an object, found the number 7"),
        (
            Method::POST,
            "txn",
            r#"{"success": [{"op": "put", "key": "a", "text": 1}]}"#,
            "`success[0].text`: expected a string, found 1; write \"1\" in quotes",
        ),
        (Method::POST, "txn", &"[".repeat(100_000), "nested more than 64 levels"),
        (Method::POST, "leases", r#"{"ttl": true}"#, "`ttl`: expected a duration such as \"30s\""),
        (
            Method::PUT,
            "services/shop/1",
            r#"{"adress": "127.0.0.1:9"}"#,
            "unknown field `adress`; did you mean `address`?",
        ),
        (
            Method::PUT,
            "services/shop/1",
            r#"{"address": "127.0.0.1:9", "weight": "5"}"#,
            "found the string `5`; remove the quotes",
        ),
        (Method::PUT, "kv/com.roo.host:a.test:http", "{\0}\0", "the byte 0x00, which is not UTF-8 text; save it as"),
        (Method::POST, "tokens", &" ".repeat(3 << 20), "a token request has at most"),
        (Method::GET, "kvs?limit=ten", "", "invalid query parameter `limit`: expected a whole number"),
        (Method::GET, "kvs/%ff", "", "the key in the path is not valid UTF-8"),
    ] {
        let answer = node.api.call(method, &format!("/roo/v1/{path}"), body.to_owned()).await?;
        ensure!(
            answer.json()?["error"].as_str().is_some_and(|error| error.contains(expected)),
            "{path}: {}",
            answer.text()
        );
    }
    Ok(())
}
