//! The DNS server, asked with `dig`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::process::Command;

use super::nats::is;
use super::nats_server::{Nats, OldDaemon};
use super::{edit_labels, register};
use crate::support::api::{request, send};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::upstream::Upstream;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};
use crate::upgrade::Group;

/// The address that the process has logged for its DNS listener.
pub(crate) async fn listener(process: &Process) -> Result<SocketAddr> {
    until("DNS listens", async || {
        let output = process.output();
        let line = output.lines().find(|line| line.contains("\"listener\":\"dns\"")).context(output.clone())?;
        Ok(serde_json::from_str::<Value>(line)?["address"].as_str().unwrap_or_default().parse()?)
    })
    .await
}

/// The output of `dig`, with single spaces between the columns.
async fn dig(server: SocketAddr, arguments: &str) -> Result<String> {
    let mut command = Command::new(find_program("dig").context("no dig; run misc/install.sh")?);
    command.args(["-r", &format!("@{}", server.ip()), "-p", &server.port().to_string(), "+timeout=30"]);
    let output = command.args(arguments.split(' ')).output().await?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "dig {arguments}: {text}");
    Ok(text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect())
}

/// Waits until the answer has exactly these records, in any order.
pub(crate) async fn wait_for_records(server: SocketAddr, question: &str, expected: &[&str]) -> Result<()> {
    until(question, async || {
        let text = dig(server, &format!("+short {question}")).await?;
        let mut records: Vec<&str> = text.lines().collect();
        records.sort_unstable();
        ensure!(records == expected, "{records:?}");
        Ok(())
    })
    .await
}

async fn expect(server: SocketAddr, question: &str, parts: &[&str]) -> Result<()> {
    let text = dig(server, question).await?;
    ensure!(parts.iter().all(|part| text.contains(part)), "dig {question} lacks one of {parts:?}:\n{text}");
    Ok(())
}

#[tokio::test]
async fn services_and_hosts_resolve() -> Result<()> {
    let context = Context::new();
    let host = ["--hostname", "Mail.example", "--labels", "ip:127.0.0.5,public_ip6:fd00::5,service:smtp:25"];
    let node = Start::new(&context, "node").args(["--dns-listen", "127.0.0.1:0"]).args(host).spawn().await?;
    node.ready().await?;
    let (api, dns) = (&node.api, listener(&node.process).await?);
    register(api, "idle/1", "127.0.0.9:80", json!({"state": "stopping"})).await?;
    register(api, "my_shop/1", "127.0.0.7:8080", json!({"weight": 3})).await?;
    register(api, "my_shop/2", "127.0.0.7:8081", json!({})).await?;
    register(api, "my_shop/3", "[fd00::7]:8080", json!({})).await?;
    register(api, "my_shop/4", "127.0.0.8:8080", json!({"state": "stopping"})).await?;
    register(api, "my_shop/5", "shop.localhost:80", json!({})).await?;

    let srv = [
        "1 1 80 shop.localhost.",
        "1 1 8080 fd00-0-0-0-0-0-0-7.addr.roo.",
        "1 1 8081 127-0-0-7.addr.roo.",
        "1 3 8080 127-0-0-7.addr.roo.",
    ];
    for (question, records) in [
        ("my_shop.service.roo SRV", &srv[..]),
        ("_my_shop._tcp.service.roo SRV +tcp", &srv),
        ("my_shop.service.roo A", &["127.0.0.7"]),
        ("my_shop.service.roo AAAA +tcp", &["fd00::7"]),
        ("fd00-0-0-0-0-0-0-7.addr.roo AAAA", &["fd00::7"]),
        ("smtp.service.roo A", &["127.0.0.5"]),
        ("mail.example.node.roo A", &["127.0.0.5"]),
        ("mail.example.node.roo AAAA", &["fd00::5"]),
    ] {
        wait_for_records(dns, question, records).await?;
    }
    let soa = "AUTHORITY SECTION:\nroo. 1 IN SOA ";
    for (question, parts) in [
        ("MY_shop.Service.ROO", &["flags: qr aa rd;", "\nMY_shop.Service.ROO. 1 IN A 127.0.0.7\n", "udp: 1232"][..]),
        ("my_shop.service.roo SRV", &["ADDITIONAL: 3", "\n127-0-0-7.addr.roo. 1 IN A 127.0.0.7\n"]),
        ("my_shop.service.roo +noedns", &["ANSWER: 1, AUTHORITY: 0, ADDITIONAL: 0"]),
        ("my_shop.service.roo TXT", &["NOERROR", "ANSWER: 0", soa]),
        ("idle.service.roo", &["NOERROR", "ANSWER: 0", soa]),
        ("service.roo", &["NOERROR", soa]),
        ("example.node.roo", &["NOERROR", soa]),
        ("unknown.service.roo", &["NXDOMAIN", soa]),
        ("unknown.node.roo +tcp", &["NXDOMAIN", soa]),
        ("shop.example", &["REFUSED", "flags: qr rd;", "ANSWER: 0"]),
        ("my_shop.service.roo CH TXT", &["REFUSED"]),
        ("my_shop.service.roo +opcode=update", &["NOTIMP"]),
        ("my_shop.service.roo +edns=1 +noednsnegotiation", &["BADVERS"]),
    ] {
        expect(dns, question, parts).await?;
    }

    let many: String = (1..=100).map(|port| format!("service:many:{port}\n")).collect();
    edit_labels(api, Method::POST, &many).await?;
    for (size, limit) in [("+noedns", 512), ("+bufsize=800", 800), ("+bufsize=4096", 1232)] {
        let text = dig(dns, &format!("many.service.roo SRV +ignore {size}")).await?;
        let bytes: usize = text.rsplit("rcvd: ").next().unwrap_or_default().trim().parse()?;
        ensure!(text.contains("flags: qr aa tc rd;") && (limit / 2..=limit).contains(&bytes), "{text}");
    }
    expect(dns, "many.service.roo SRV", &["(TCP)", "flags: qr aa rd;", "ANSWER: 100,"]).await?;

    survives_garbage_and_idle_connections(dns).await
}

async fn survives_garbage_and_idle_connections(dns: SocketAddr) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    for garbage in [&[][..], &[0; 11], &[0xff; 5000], &[0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0xc0, 12]] {
        socket.send_to(garbage, dns).await?;
        TcpStream::connect(dns).await?.write_all(garbage).await?;
    }
    let mut idle = Vec::new();
    for _ in 0..140 {
        idle.push(TcpStream::connect(dns).await?);
    }
    expect(dns, "smtp.service.roo +tcp +tries=1", &["ANSWER: 1"]).await?;
    // The limit has closed the oldest connection already, without waiting for its timeout.
    assert_eq!(tokio::time::timeout(Duration::from_secs(5), idle[0].read(&mut [0])).await??, 0);
    expect(dns, "smtp.service.roo", &["ANSWER: 1"]).await
}

#[tokio::test]
async fn an_ejected_instance_is_left_out() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").args(["--dns-listen", "127.0.0.1:0"]).spawn().await?;
    node.ready().await?;
    let (dns, alive) = (listener(&node.process).await?, Upstream::saying("up").await?);
    register(&node.api, "shop/alive", &alive.address.to_string(), json!({})).await?;
    register(&node.api, "shop/dead", &format!("127.0.0.2:{}", free_address()?.port()), json!({})).await?;
    wait_for_records(dns, "shop.service.roo", &["127.0.0.1", "127.0.0.2"]).await?;
    node.route("shop.localhost:http", "http://shop.service.roo").await?;
    until("the dead instance is left out", async || {
        send(node.http, request(Method::GET, "shop.localhost", "/", "")).await?;
        ensure!(dig(dns, "+short shop.service.roo").await? == "127.0.0.1\n");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn an_upgrade_loses_no_query_and_sends_no_goodbye() -> Result<()> {
    let context = Context::new();
    let nats = Nats::new(&context, &[])?;
    let _server = nats.start().await?;
    let mut old = OldDaemon::connect(&nats).await?;
    let arguments = ["--dns-listen", "127.0.0.1:0", "--hostname", "web", "--nats-url", &nats.url()];
    let start = Start::new(&context, "node").secret()?.args(arguments).under(["setsid".to_owned()]);
    let node = start.spawn().await?;
    let _group = Group(node.process.id().context("it runs")?);
    node.ready().await?;
    let dns = listener(&node.process).await?;
    register(&node.api, "shop/1", "127.0.0.7:80", json!({})).await?;
    wait_for_records(dns, "shop.service.roo", &["127.0.0.7"]).await?;
    old.receive_until(|message| is(message, "hi", "web")).await?;
    let key = "/roo/v1/kv/com.roo.registry.host:web";
    let stored = until("the host is stored", async || {
        let answer = node.api.get(key).await?;
        ensure!(answer.status == 200);
        Ok(answer.header("x-roo-create-revision").to_owned())
    });
    let created = stored.await?;
    ensure!(!created.is_empty());

    let upgrade = async {
        ok(&node, &["upgrade"]).await?;
        node.process.has_drained().await?;
        node.ready().await
    };
    tokio::select! {
        upgraded = upgrade => upgraded?,
        failed = query_without_retries(dns) => failed?,
    }
    wait_for_records(dns, "shop.service.roo +tcp", &["127.0.0.7"]).await?;
    edit_labels(&node.api, Method::POST, "upgraded").await?;
    let messages = old.receive_until(|message| message["discovery"]["labels"] == json!(["upgraded"])).await?;
    ensure!(messages.iter().all(|message| is(message, "hi", "web")), "{messages:?}");
    assert_eq!(node.api.get(key).await?.header("x-roo-create-revision"), created, "the host was deleted meanwhile");
    Ok(())
}

/// Returns only if a query is refused or lost, or the service is denied.
async fn query_without_retries(dns: SocketAddr) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    socket.connect(dns).await?;
    let mut query = Message::query();
    query.queries.push(Query::query(Name::from_ascii("shop.service.roo.")?, RecordType::A));
    let mut buffer = [0; 512];
    loop {
        socket.send(&query.to_vec()?).await?;
        let length = tokio::time::timeout(PATIENCE, socket.recv(&mut buffer)).await.context("a query was lost")??;
        let response = Message::from_vec(&buffer[..length])?;
        // On a busy machine the new process may load for so long that it answers SERVFAIL, which is not authoritative.
        ensure!(response.answers.len() == 1 || !response.metadata.authoritative, "{response}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
