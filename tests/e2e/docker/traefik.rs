//! Traefik's labels: a real Traefik and a node follow the same mock daemon and get the same requests.

use std::net::SocketAddr;

use http::{Method, Response};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;

use super::daemon::{Daemon, PORT, State, address, backends, container, isolated, serve, service, task};
use super::served_by;
use crate::support::api::{request, send};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::process::{Process, find_program};
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// The labels of containers 1, 2, …. `r.`, `m.` and `s.` abbreviate routers, middlewares and services.
const CONTAINERS: [&str; 4] = [
    r"r.web.rule=Host(`shop.test`)
      r.web.middlewares=secure
      r.admin.rule=Host(`shop.test`) && PathPrefix(`/admin`) && !Path(`/admin/ping`)
      r.admin.middlewares=staff
      r.lan.rule=Host(`shop.test`) && PathPrefix(`/lan`)
      r.lan.middlewares=lan@docker
      r.sso.rule=Host(`sso.test`)
      r.sso.middlewares=sso
      r.wild.rule=HostRegexp(`^[a-z]+\.wild\.test$`)
      r.wild.priority=2
      r.tls.rule=Host(`tls.test`)
      r.tls.middlewares=https
      r.small.rule=Host(`small.test`)
      r.small.middlewares=small
      r.slow.rule=Host(`slow.test`)
      r.slow.middlewares=slow",
    r"r.api.rule=Host(`shop.test`) && (PathPrefix(`/api`) || PathPrefix(`/v2/`))
      r.api.middlewares=strip
      m.strip.stripprefix.prefixes=/api,/v2
      r.low.rule=Host(`shop.test`) && PathPrefix(`/low`)
      r.low.priority=1
      r.files.rule=Host(`shop.test`) && PathRegexp(`\.png$`) && Method(`GET`)
      r.files.middlewares=static
      m.static.addprefix.prefix=/static
      r.one.rule=Host(`one.wild.test`) && Path(`/only`)
      r.one.middlewares=fixed
      m.fixed.replacepath.path=/fixed",
    r"r.beta.rule=Host(`shop.test`) && (Header(`X-Beta`, `1`) || Query(`beta`, `yes`))
      r.beta.priority=1000
      r.far.rule=Host(`shop.test`) && ClientIP(`10.0.0.0/8`)
      r.old.rule=Host(`old.test`) || Host(`www.old.test`)
      r.old.middlewares=www,slash,moved
      m.www.redirectregex.regex=^http://(?:www\.)?(.+)
      m.www.redirectregex.replacement=http://${1}
      m.slash.redirectregex.regex=/(card|cal)dav
      m.slash.redirectregex.replacement=/dav/${1}
      m.moved.replacepathregex.regex=^/a/(.*)
      m.moved.replacepathregex.replacement=/b/$1
      r.known.rule=PathPrefix(`/.known/`)
      r.known.priority=500",
    r"m.staff.chain.middlewares=users,secure
      m.users.basicauth.users=alice:$apr1$jm0VfJPM$4diALCptBApgqyf4sxKKS1
      m.users.basicauth.removeheader=true
      m.secure.headers.framedeny=true
      m.secure.headers.customrequestheaders.X-Added=yes
      m.secure.headers.customrequestheaders.X-Removed=
      m.secure.headers.customresponseheaders.X-Site=shop
      m.lan.ipallowlist.sourcerange=10.0.0.0/8
      m.sso.forwardauth.address=http://127.0.1.4:8080/auth
      m.sso.forwardauth.authresponseheaders=X-User
      m.https.redirectscheme.scheme=https
      m.https.redirectscheme.permanent=true
      m.small.buffering.maxrequestbodybytes=2
      m.slow.ratelimit.average=1
      m.slow.ratelimit.period=1h
      m.slow.ratelimit.burst=1",
];

/// `METHOD host/path [header=value]`. Both proxies must answer these alike.
const SAME: &str = "GET shop.test/ | GET shop.test/a?b=c x-removed=1 | GET other.test/ | GET shop.test/low/x
    | GET shop.test/api | GET shop.test/api/users?x=1 | GET shop.test/v2/users | GET shop.test/a.png | PUT shop.test/a.png
    | GET shop.test/api/a.png | GET shop.test/api/x x-beta=1 | GET shop.test/?beta=yes | GET shop.test/?beta=no
    | GET shop.test/admin | GET shop.test/admin.php | GET shop.test/admin/ping | GET shop.test/admin/a.png
    | GET shop.test/admin/x authorization=Basic_YWxpY2U6cGFzc3dvcmQ= | GET shop.test/admin/x authorization=Basic_YWxpY2U6bm8=
    | GET shop.test/admin x-beta=1 | GET shop.test/lan | GET shop.test/lanx | GET shop.test/.known/a | GET sso.test/.known/a
    | GET sso.test/ x-user=mallory | GET sso.test/ cookie=session | GET any.wild.test/x | GET one.wild.test/only
    | GET one.wild.test/other | PUT tls.test/a?b | PUT www.old.test/a?b | PUT old.test/x/caldav/y?z | GET old.test/a/c?d
    | POST small.test/ | GET small.test/ | GET slow.test/ | GET slow.test/";

/// The documented differences: the request, and how the answers of Traefik and of Roo start.
const DIFFERENT: [(&str, &str, &str); 2] =
    [("GET shop.test/apix", "200 2 /x", "200 1 /apix"), ("GET tls.test/", "301", "308")];

fn labelled(number: u8, lines: &str) -> Value {
    let mut described = container(&format!("c{number}"), "", number);
    described["Labels"] = json!({ "traefik.enable": "true" });
    let port = format!("s.s{number}.loadbalancer.server.port={PORT}");
    for (label, value) in lines.lines().chain([port.as_str()]).filter_map(|line| line.trim().split_once('=')) {
        let kind = ["routers", "middlewares", "services"].into_iter().find(|kind| kind[..1] == label[..1]);
        described["Labels"][format!("traefik.http.{}{}", kind.unwrap_or_default(), &label[1..])] = json!(value);
    }
    described
}

/// Each answers with its number, the path and some headers. `/auth` admits requests with a cookie.
async fn echoes() -> Result<()> {
    for number in 1..=4 {
        let listener = TcpListener::bind((address(number), PORT)).await?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                serve(stream, move |request| {
                    let names = [
                        "host",
                        "x-forwarded-prefix",
                        "x-forwarded-proto",
                        "x-added",
                        "x-removed",
                        "x-user",
                        "authorization",
                    ];
                    let text =
                        format!("{number} {} {:?}", request.uri(), names.map(|name| request.headers().get(name)));
                    let is_refused = request.uri() == "/auth" && !request.headers().contains_key("cookie");
                    let response =
                        Response::builder().status(if is_refused { 401 } else { 200 }).header("x-user", "alice");
                    response.body(Full::from(text).boxed_unsync()).expect("a response")
                });
            }
        });
    }
    Ok(())
}

/// The status, what the upstream got, and some response headers.
async fn outcome(proxy: SocketAddr, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (host, path) = words[1].split_at(words[1].find('/').unwrap_or_default());
    let method: Method = words[0].parse()?;
    let mut request = request(method.clone(), host, path, if method == Method::POST { "too long" } else { "" });
    if let Some((name, value)) = words.get(2).and_then(|header| header.split_once('=')) {
        request.headers_mut().insert(name.parse::<http::HeaderName>()?, value.replace('_', " ").parse()?);
    }
    let answer = send(proxy, request).await?;
    Ok(match answer.status.as_u16() {
        200 => format!("200 {} {:?}", answer.text(), ["x-site", "x-frame-options"].map(|name| answer.header(name))),
        status => format!("{status} {}", answer.header("location")),
    })
}

#[tokio::test]
async fn roo_answers_as_traefik_does() -> Result<()> {
    let program = find_program("traefik").expect("traefik is not installed: run misc/install.sh test");
    isolated(async {
        let context = Context::new();
        echoes().await?;
        let containers = (1..).zip(CONTAINERS).map(|(number, lines)| labelled(number, lines)).collect();
        let daemon = Daemon::start(&context, "docker", State { containers, ..State::default() })?;
        // The test has a network namespace of its own, so the port is free.
        let traefik_address: SocketAddr = "127.0.0.1:8000".parse()?;
        let mut command = Command::new(program);
        command.env_clear().current_dir(context.dir()).args([
            "--global.checknewversion=false",
            "--global.sendanonymoususage=false",
            "--log.level=INFO",
            "--providers.docker.exposedbydefault=false",
            &format!("--providers.docker.endpoint=unix://{}", daemon.socket.display()),
            &format!("--entrypoints.web.address={traefik_address}"),
        ]);
        let traefik = Process::spawn(command, &context.path("traefik.log"))?;
        let node = Start::new(&context, "node")
            .args(daemon.args())
            .args(["--labels-from", "traefik", "--traefik-entrypoints", "none"])
            .spawn()
            .await?;
        until("both proxies have the routes", async || {
            let checked = node.api.get("/roo/v1/swarm").await?.json()?;
            let wanted =
                checked["containers"].as_array().into_iter().flatten().flat_map(|one| one["routes"].as_array());
            let wanted = wanted.map(Vec::len).sum::<usize>();
            let stored = cli::ok(&node, &["route", "ls"]).await?.matches("container:").count();
            ensure!(wanted > 0 && stored == wanted, "{stored} of {wanted} are stored: {}", checked["conflicts"]);
            for proxy in [traefik_address, node.http] {
                let answer = outcome(proxy, "GET old.test/.known/").await?;
                ensure!(answer.starts_with("200 3"), "{proxy}: {answer}\n{}", traefik.output());
            }
            Ok(())
        })
        .await?;
        let mut mismatches = Vec::new();
        for line in SAME.split('|').map(str::trim) {
            let (theirs, ours) = (outcome(traefik_address, line).await?, outcome(node.http, line).await?);
            mismatches.extend((theirs != ours).then(|| format!("{line}\n  Traefik: {theirs}\n  Roo:     {ours}")));
        }
        for (line, expected_theirs, expected_ours) in DIFFERENT {
            let (theirs, ours) = (outcome(traefik_address, line).await?, outcome(node.http, line).await?);
            let is_expected = theirs.starts_with(expected_theirs) && ours.starts_with(expected_ours);
            mismatches.extend((!is_expected).then(|| format!("{line}\n  Traefik: {theirs}\n  Roo:     {ours}")));
        }
        ensure!(mismatches.is_empty(), "{}\n{}", mismatches.join("\n"), traefik.output());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn swarm_services_and_nginx_proxy_variables_are_served() -> Result<()> {
    isolated(async {
        let context = Context::new();
        backends([1, 2, 11]).await?;
        let environment =
            |host: &str| json!([format!("VIRTUAL_HOST={host}"), format!("VIRTUAL_PORT={PORT}"), "KEY=SECRET"]);
        let (mut shop, mut wiki, mut blog) =
            (service("shop", "", 1), service("wiki", "", 1), container("blog", "", 11));
        shop["Spec"]["Labels"] =
            labelled(1, "r.shop.rule=Host(`shop.test`)\nr.shop.middlewares=gate@file")["Labels"].take();
        wiki["Spec"]["Labels"].take();
        wiki["Spec"]["TaskTemplate"] = json!({ "ContainerSpec": { "Env": environment("wiki.test") } });
        blog["Labels"].take();
        blog["Env"] = environment("blog.test");
        let tasks = vec![task("shop", 1), task("wiki", 2)];
        let state = State { services: vec![shop, wiki], tasks, containers: vec![blog], ..State::default() };
        let daemon = Daemon::start(&context, "manager", state)?;
        let start = Start::new(&context, "node").args(daemon.args()).args([
            "--labels-from",
            "traefik,nginx-proxy:public",
            "--traefik-entrypoints",
            "none",
        ]);
        let node = start.spawn().await?;
        served_by(&node, "wiki.test", 2).await?;
        served_by(&node, "blog.test", 11).await?;
        until("the router waits for its policy", async || {
            let answer = super::ask(&node, "shop.test").await?;
            ensure!(answer == "503 Service Unavailable route-not-understood", "{answer}");
            Ok(())
        })
        .await?;
        cli::ok(&node, &["policy", "add", "gate", "--allow-client", "127.0.0.0/8"]).await?;
        served_by(&node, "shop.test", 1).await?;
        ensure!(!node.api.get("/roo/v1/swarm").await?.text().contains("SECRET"));
        Ok(())
    })
    .await
}

/// The page's stack file cannot be in a block that the manual's tests run: they take label names for public hosts.
#[tokio::test]
async fn the_check_examples_of_the_migration_page_work() -> Result<()> {
    let context = Context::new();
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/how-to/migrate-from-traefik.md"))?;
    let blocks = crate::support::page::blocks(&page)?;
    let file = context.path("shop.yml").to_string_lossy().into_owned();
    std::fs::write(&file, blocks.iter().find(|block| block.fence == "yaml").map_or("", |block| &block.body))?;
    let examples = blocks.iter().filter_map(|block| block.body.strip_prefix("$ roo check shop.yml ")?.split_once('\n'));
    let examples: Vec<_> = examples.collect();
    ensure!(examples.len() == 2, "{examples:?}");
    for (flags, expected) in examples {
        let output = cli::roo(None, &["check", &file].into_iter().chain(flags.split(' ')).collect::<Vec<_>>()).await?;
        let printed = cli::text(&output);
        ensure!(output.status.success() && printed.trim_end() == expected.trim_end(), "{printed}");
    }
    Ok(())
}

#[tokio::test]
async fn tcp_routers_are_served_and_tls_domains_get_a_wildcard_certificate() -> Result<()> {
    isolated(async {
        let context = Context::new();
        echoes().await?;
        let mut web = labelled(1, "r.web.rule=Host(`www.shop.test`)\nr.web.tls.domains[0].main=*.shop.test");
        for (label, value) in [
            ("tcp.routers.open.rule", "HostSNI(`*`)"),
            ("tcp.routers.open.entrypoints", "open"),
            ("tcp.routers.lan.rule", "HostSNI(`*`)"),
            ("tcp.routers.lan.entrypoints", "lan"),
            ("tcp.routers.lan.middlewares", "lan@file"),
            ("tcp.services.raw.loadbalancer.server.port", PORT.to_string().as_str()),
            ("udp.routers.dns.entrypoints", "dns"),
        ] {
            web["Labels"][format!("traefik.{label}")] = json!(value);
        }
        let daemon = Daemon::start(&context, "docker", State { containers: vec![web], ..State::default() })?;
        // The test has a network namespace of its own, so the ports are free. The internal CA does not run the hook.
        let flags = "--labels-from traefik --traefik-entrypoints open=tcp:7001,lan=tcp:7002,dns=udp:7003 --acme-dns hook:/bin/true";
        let node = Start::new(&context, "node").args(daemon.args()).args(flags.split(' ')).spawn().await?;
        let (open, lan): (SocketAddr, SocketAddr) = ("127.0.0.1:7001".parse()?, "127.0.0.1:7002".parse()?);
        until("the routes are served", async || {
            let (routes, certificates) = (cli::ok(&node, &["route", "ls"]).await?, cli::ok(&node, &["cert", "ls"]).await?);
            let state = node.api.get("/roo/v1/swarm").await?.text();
            ensure!(routes.contains("udp://") && certificates.contains("*.shop.test"), "{routes}{certificates}{state}");
            tokio::net::TcpStream::connect(lan).await?;
            let answer = outcome(open, "GET any.test/a").await?;
            ensure!(answer.starts_with("200 1 /a"), "{answer}");
            Ok(())
        })
        .await?;
        let refused = outcome(lan, "GET any.test/a").await;
        ensure!(refused.is_err(), "{refused:?}");
        let explained = cli::text(&cli::roo(Some(&node), &["route", "explain", "https://other.shop.test/"]).await?);
        ensure!(explained.contains("404"), "{explained}");
        Ok(())
    })
    .await
}
