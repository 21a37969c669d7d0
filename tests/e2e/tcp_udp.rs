//! TCP and UDP routes with a real Redis, and with `dig` asking Roo's own DNS server through a route.

use std::net::SocketAddr;

use anyhow::Context as _;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::support::cli::{ok, roo, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};
use crate::upgrade::Group;

async fn start_redis(context: &Context) -> Result<(Process, SocketAddr)> {
    let address = free_address()?;
    let mut command = Command::new(find_program("redis-server").context("no redis-server; run misc/install.sh")?);
    command
        .args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string()])
        .current_dir(context.dir());
    let process = Process::spawn(command, &context.path("redis.log"))?;
    until("Redis listens", async || Ok(TcpStream::connect(address).await?)).await?;
    Ok((process, address))
}

async fn redis(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), command: &str, expected: &str) -> Result<()> {
    stream.write_all(format!("{command}\r\n").as_bytes()).await?;
    let mut reply = vec![0; expected.len()];
    tokio::time::timeout(PATIENCE, stream.read_exact(&mut reply)).await??;
    ensure!(reply == expected.as_bytes(), "{command}: {}", String::from_utf8_lossy(&reply));
    Ok(())
}

async fn dig(server: SocketAddr, transport: &str) -> Result<()> {
    let mut command = Command::new(find_program("dig").context("no dig; run misc/install.sh")?);
    command.args([
        "-r",
        "@127.0.0.1",
        "-p",
        &server.port().to_string(),
        "+timeout=10",
        "+tries=12",
        "+short",
        transport,
    ]);
    let output = text(&command.arg("127-0-0-7.addr.roo").output().await?);
    ensure!(output == "127.0.0.7\n", "dig {transport}: {output}");
    Ok(())
}

fn has(text: &str, parts: &[&str]) -> Result<()> {
    ensure!(parts.iter().all(|part| text.contains(part)), "one of {parts:?} is missing in:\n{text}");
    Ok(())
}

#[tokio::test]
async fn redis_and_dns_are_served_across_an_upgrade() -> Result<()> {
    let context = Context::new();
    let (_redis, backend) = start_redis(&context).await?;
    let (tcp, dns_route, dns, log) = (free_address()?, free_address()?, free_address()?, context.path("access.log"));
    let arguments = ["--dns-listen", &dns.to_string(), "--access-log", &log.display().to_string()].map(str::to_owned);
    let start = Start::new(&context, "node").args(arguments.iter().map(String::as_str)).secret()?;
    let node = start.args(["--access-log-mask", "8,48"]).under(["setsid".to_owned()]).spawn().await?;
    let _group = Group(node.process.id().context("it runs")?);
    node.ready().await?;

    let (key, to) = (format!("*:{}:tcp", tcp.port()), format!("tcp://{backend}"));
    node.api.put(&format!("com.roo.host:{key}"), to.clone()).await?;
    for transport in ["udp", "tcp"] {
        ok(&node, &["route", "add", &format!("{}:{transport}", dns_route.port()), &dns.to_string()]).await?;
    }
    let secure = format!("cache.test:{}:tcp", node.https.port());
    ok(&node, &["route", "add", &secure, &to, "--terminate-tls", "--allow-client", "127.0.0.1"]).await?;

    let mut plain = until("the port is open", async || Ok(TcpStream::connect(tcp).await?)).await?;
    redis(&mut plain, "SET color blue", "+OK\r\n").await?;
    let client = node.https_client().await?;
    let mut tls = until("there is a certificate", async || client.connect(node.https, "cache.test", &[]).await).await?;
    redis(&mut tls, "GET color", "$4\r\nblue\r\n").await?;
    drop(tls);
    for transport in ["+notcp", "+tcp"] {
        until("dig gets its answer", async || dig(dns_route, transport).await).await?;
    }

    has(&ok(&node, &["route", "ls"]).await?, &[&key, &secure, &to, &format!("udp://{dns}"), "allow-list"])?;
    has(&ok(&node, &["route", "show", &key]).await?, &[&key, &to])?;
    has(&ok(&node, &["route", "explain", &secure]).await?, &["forward: TLS is terminated", &to])?;
    has(&ok(&node, &["route", "explain", &secure, "--client", "127.0.0.2"]).await?, &["refuse: client-denied"])?;
    let refused = roo(Some(&node), &["route", "add", &key, &to, "--compress"]).await?;
    ensure!(!refused.status.success(), "{}", text(&refused));
    has(&text(&refused), &["compress does not apply to a tcp route"])?;
    let bytes = format!(r#"roo_stream_bytes_total{{route="{key}",direction="received"}} 16"#);
    let open = format!(r#"roo_stream_open_connections{{route="{key}"}} 1"#);
    has(&node.api.get("/metrics").await?.text(), &[&bytes, &open, r#"result="forwarded""#])?;
    let line = until("the TLS connection is logged", async || {
        let lines = std::fs::read_to_string(&log)?;
        let line = lines.lines().find(|line| line.contains(&secure) && line.contains("\"status\":200"));
        Ok(serde_json::from_str::<Value>(line.context(lines.clone())?)?)
    })
    .await?;
    ensure!(line["protocol"] == "tcp" && line["sent_bytes"] == 10 && line["upstream"] == to, "{line}");
    ensure!(line["client"] == "127.0.0.0", "the address is not masked: {line}");
    let conflict = roo(Some(&node), &["route", "add", "cache.test", &format!("http://{backend}")]).await?;
    has(&text(&conflict), &[&format!("{secure} gets no connections")])?;

    ok(&node, &["route", "pause", &key]).await?;
    ensure!(redis(&mut TcpStream::connect(tcp).await?, "PING", "+PONG\r\n").await.is_err(), "the route is paused");
    ok(&node, &["route", "resume", &key]).await?;

    let (previous, upgrade) = (node.api.status().await?["process"].clone(), ok(&node, &["upgrade"]));
    tokio::select! {
        upgraded = upgrade => drop(upgraded?),
        failed = ping_until_it_fails(tcp) => failed?,
    }
    redis(&mut plain, "GET color", "$4\r\nblue\r\n").await?;
    drop(plain);
    node.process.has_drained().await?;
    node.ready().await?;
    ensure!(node.api.status().await?["process"] != previous);
    ensure!(!node.process.output().contains("cannot listen"), "{}", node.process.output());
    redis(&mut TcpStream::connect(tcp).await?, "PING", "+PONG\r\n").await?;
    dig(dns_route, "+notcp").await?;

    ok(&node, &["route", "rm", &key]).await?;
    until("the port is closed", async || TcpStream::connect(tcp).await.err().context("it is open")).await?;
    Ok(())
}

async fn ping_until_it_fails(address: SocketAddr) -> Result<()> {
    for _ in 0..20_000 {
        redis(&mut TcpStream::connect(address).await?, "PING", "+PONG\r\n").await?;
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    anyhow::bail!("the upgrade does not end")
}

#[tokio::test]
async fn check_lists_the_routes_of_labels_and_names_invalid_ones() -> Result<()> {
    let context = Context::new();
    let file = context.path("stack.yml").display().to_string();
    let check = async |labels: &str| {
        std::fs::write(&file, format!("services:\n  db:\n    network_mode: host\n    labels: {{{labels}}}\n"))?;
        let output = roo(None, &["check", &file]).await?;
        anyhow::Ok((output.status.success(), text(&output)))
    };
    let (is_valid, output) = check("roo.tcp.port: 5432, roo.udp.port: 53, roo.udp.target-port: 5353").await?;
    ensure!(is_valid, "{output}");
    has(&output, &["tcp://*:5432", "tcp://tasks.db:5432", "udp://*:53", "udp://tasks.db:5353"])?;
    for (labels, cause) in [
        ("roo.tcp.port: 5432, roo.tcp.clients.allow: office", "roo.tcp.clients.allow: allow_clients"),
        ("roo.tcp.port: 5432, roo.tcp.balance: latency", "roo.tcp.balance: balance"),
        ("roo.tcp.port: 5432, roo.tcp.tls: terminate", "roo.tcp.host"),
    ] {
        let (is_valid, output) = check(labels).await?;
        ensure!(!is_valid && output.contains(cause), "{labels}: {output}");
    }
    Ok(())
}
