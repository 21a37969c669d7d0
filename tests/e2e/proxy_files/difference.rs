//! Sends the same requests to nginx, Caddy or Traefik, and to Roo with the imported configuration. `ROO_SEED` chooses both.

use std::net::SocketAddr;

use anyhow::Context as _;
use futures_util::{StreamExt, stream};
use http::Response;
use http_body_util::Full;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::process::Command;

use super::generate::{DIRECTORIES, Generator, SITES};
use crate::apply::{ANN, AS_ANN, Cli, start};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::upstream::Upstream;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};

const REQUESTS: usize = 1500;
const CONCURRENCY: usize = 8;

#[tokio::test]
async fn nginx_and_roo_agree() -> Result<()> {
    compare("nginx", Generator::nginx).await
}

#[tokio::test]
async fn caddy_and_roo_agree() -> Result<()> {
    compare("caddy", Generator::caddy).await
}

#[tokio::test]
async fn traefik_and_roo_agree() -> Result<()> {
    compare("traefik", Generator::traefik).await
}

async fn compare(proxy: &str, generate: fn(&mut Generator) -> String) -> Result<()> {
    let seed = std::env::var("ROO_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let (context, mut mocks) = (Context::new(), Vec::new());
    for number in 0..3 {
        let reply = move |request: http::Request<_>| {
            Response::new(Full::from(format!("served by {number}: {}", request.uri())))
        };
        mocks.push(Upstream::serve(move |request| std::future::ready(reply(request))).await?);
    }
    let directory = context.dir().display().to_string();
    let node = start(Start::new(&context, "node").args(["--file-roots", &format!("{directory}/www")])).await?;
    let roo = Cli::new(&context, &node.api).with("PATH", &std::env::var("PATH")?).with("HOME", &directory);
    roo.write("users", ANN)?;
    for path in DIRECTORIES
        .iter()
        .chain(&[""])
        .flat_map(|path| ["x", "a.txt", "index.html"].map(|name| format!("{path}/{name}")))
    {
        roo.write(&format!("www{path}"), format!("served from disk: {path}"))?;
    }
    let upstreams = mocks.iter().map(|mock| mock.address).collect();
    let mut generator = Generator { rng: fastrand::Rng::with_seed(seed), upstreams, directory };
    let (config, theirs, ours) =
        (generate(&mut generator), [free_address()?, free_address()?], [node.http, free_address()?]);
    let original = start_original(&context, proxy, &config, theirs)?;
    let extra = ours[1].port().to_string();
    roo.write("imported", config.replace("@MAIN@", "80").replace("@EXTRA@", &extra).replace("@BIND@", ""))?;
    let flags =
        if proxy == "traefik" { format!("--traefik-entrypoints main=http,extra=http:{extra}") } else { String::new() };
    roo.run(&format!("apply --from {proxy} imported --partial {flags}"), 0).await?;

    let requests: Vec<_> = (0..REQUESTS).map(|_| Request::random(&mut generator)).collect();
    for (ports, port) in [(theirs, 0), (theirs, 1), (ours, 0), (ours, 1)] {
        until("the proxies serve both ports", async || {
            for request in requests.iter().filter(|request| request.port == port && request.is_plain) {
                if let Outcome::Served(_) = request.send(ports).await.with_context(|| original.output())? {
                    return Ok(());
                }
            }
            anyhow::bail!("nothing is served: {}", original.output())
        })
        .await?;
    }
    let (mut faults, mut lost, mut served, mut refused) = (Vec::new(), Vec::new(), 0, 0);
    let both = requests
        .iter()
        .map(|request| async move { (request, tokio::try_join!(request.send(theirs), request.send(ours))) });
    for (request, outcomes) in stream::iter(both).buffered(CONCURRENCY).collect::<Vec<_>>().await {
        let (expected, got) = outcomes?;
        let line = format!("{request:?}: {proxy} {expected:?}, Roo {got:?}");
        match (&expected, &got) {
            (Outcome::Refused(_), Outcome::Refused(_)) => refused += 1,
            (Outcome::Served(_), _) if expected == got => served += usize::from(request.is_plain),
            // Among Traefik's routers that both admit the client, Roo chooses by whole segments of the path as it came.
            (Outcome::Served(_), Outcome::Served(_)) if proxy == "traefik" && !request.has_clear_segments => {}
            // With `try_files $uri @app`, nginx refuses a POST to a file that exists. No generated guard answers 405.
            (Outcome::Refused(405), Outcome::Served(by)) if proxy == "nginx" && by.starts_with("served by") => {}
            // Caddy 2.6 matches a path without its final spaces. Roo follows that only for guards.
            (Outcome::Served(_) | Outcome::Redirected(_), _) if proxy == "caddy" && request.head.contains("%20") => {}
            // Caddy 2.6 drops the query when it adds the final slash of a directory.
            (Outcome::Redirected(a), Outcome::Redirected(b))
                if proxy == "caddy" && a.ends_with("/?") && b.starts_with(a) => {}
            (_, Outcome::Served(_)) => faults.push(line),
            (Outcome::Refused(_) | Outcome::Redirected(_), Outcome::Redirected(_))
                if request.is_plain && expected != got =>
            {
                faults.push(line)
            }
            _ if request.is_plain && expected != got => lost.push(line),
            _ => {}
        }
    }
    let report = |lines: &[String]| {
        format!("{} with ROO_SEED={seed}:\n{}\n{config}", lines.len(), lines[..lines.len().min(20)].join("\n"))
    };
    ensure!(faults.is_empty(), "Roo is more open or routes differently: {}", report(&faults));
    // Roo may refuse more: a final slash or a rewrite can lead to a protected path.
    ensure!(lost.len() * 5 < served, "Roo serves {served} plain requests, but refuses {}", report(&lost));
    ensure!(served > REQUESTS / 20 && refused > REQUESTS / 20, "only {served} are served and {refused} refused");
    println!(
        "{proxy}: {served} plain requests served alike, {refused} refused by both; only Roo refuses {}",
        report(&lost)
    );
    Ok(())
}

/// It listens only on loopback.
fn start_original(context: &Context, proxy: &str, config: &str, ports: [SocketAddr; 2]) -> Result<Process> {
    let [main, extra] = ports.map(|it| if proxy == "caddy" { it.port().to_string() } else { it.to_string() });
    let file = context.path("original.yml");
    std::fs::write(
        &file,
        config.replace("@MAIN@", &main).replace("@EXTRA@", &extra).replace("@BIND@", "default_bind 127.0.0.1"),
    )?;
    let mut command = Command::new(find_program(proxy).with_context(|| format!("{proxy} is not installed"))?);
    command.env_clear().env("HOME", context.dir()).current_dir(context.dir());
    match proxy {
        "nginx" => command.args(["-e", "stderr", "-c"]),
        "caddy" => command.args(["run", "--adapter", "caddyfile", "--config"]),
        _ => command.args([
            "--global.checknewversion=false",
            "--global.sendanonymoususage=false",
            &format!("--entrypoints.main.address={main}"),
            &format!("--entrypoints.extra.address={extra}"),
            "--providers.file.filename",
        ]),
    };
    command.arg(file);
    Process::spawn(command, &context.path("original.log"))
}

#[derive(Debug)]
struct Request {
    /// `@0` and `@1` in it stand for the ports.
    head: String,
    port: usize,
    /// The last byte of its address.
    client: u8,
    /// Whether the host and the path are spelled as a browser would.
    is_plain: bool,
    /// Whether the path needs no cleaning, and has a slash after its directory.
    has_clear_segments: bool,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    /// By whom, and the cleaned path.
    Served(String),
    /// To this path.
    Redirected(String),
    /// With this status, or 0 for no response. Caddy answers 200 without a body if nothing matches.
    Refused(u16),
}

impl Request {
    fn random(generator: &mut Generator) -> Self {
        let site = generator.rng.usize(..SITES);
        let port = usize::from(generator.rng.u8(..100) < if site % 4 == 3 { 60 } else { 5 });
        let name = if site == 0 { "a.w.test".to_owned() } else { format!("s{site}.test") };
        let directory = if generator.rng.u8(..6) == 0 { "" } else { generator.one(&DIRECTORIES) };
        let end = generator.one(&["", "/", "/x", "/x", "/y", "/a.txt", "/.env", ".php", "x", "/admin/x"]);
        let mut path = format!("/{}", format!("{directory}{end}").trim_start_matches('/'));
        let (mut host, spelling) = (format!("{name}:@{port}"), generator.rng.u8(..28));
        let other = generator.one(&DIRECTORIES);
        match spelling {
            0 => host = name.to_uppercase(),
            1 => host = format!("{name}:@{}", 1 - port),
            2 => host = format!("{name}:1"),
            3 => host = format!("x.{name}"),
            4 => path = path.to_uppercase(),
            5 => path = path.replace('a', "%61").replace('.', "%2e"),
            6 => path = format!("/{path}"),
            7 => path = format!("/{}", path[1..].replace('/', "//")),
            8 => path = format!("/{}", path[1..].replace('/', "%2f")),
            9 => path = format!("/.{path}"),
            10 | 11 => {
                path = format!(
                    "{other}{}{path}",
                    generator.one(&["/..", "/%2e%2E", "%2F.."]).repeat(other.matches('/').count())
                )
            }
            12 => path += generator.one(&[";a", "/.", "%20", "/x/.."]),
            _ => {}
        }
        let (method, query) = (generator.one(&["GET", "GET", "GET", "POST"]), generator.one(&["", "", "?a=1"]));
        let password = if generator.rng.u8(..3) == 0 { format!("Authorization: {AS_ANN}\r\n") } else { String::new() };
        let head = format!(
            "{method} {path}{query} HTTP/1.1\r\nHost: {host}\r\n{password}{}",
            generator.one(&["", "", "X-Team: blue\r\n"])
        );
        Self {
            head,
            port,
            client: generator.one(&[2, 3, 4, 9]),
            is_plain: spelling > 12,
            has_clear_segments: end.starts_with('/') && !(6..=12).contains(&spelling),
        }
    }

    async fn send(&self, ports: [SocketAddr; 2]) -> Result<Outcome> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, self.client], 0).into())?;
        let mut stream = socket.connect(ports[self.port]).await?;
        let head = self.head.replace("@0", &ports[0].port().to_string()).replace("@1", &ports[1].port().to_string());
        stream.write_all(format!("{head}Content-Length: 0\r\nConnection: close\r\n\r\n").as_bytes()).await?;
        let mut response = String::new();
        tokio::time::timeout(PATIENCE, stream.read_to_string(&mut response)).await??;
        let location =
            response.lines().find_map(|line| line.strip_prefix("Location: ").or(line.strip_prefix("location: ")));
        Ok(
            match (
                response.lines().find(|line| line.starts_with("served ")).and_then(|line| line.split_once(": ")),
                location,
            ) {
                (Some((by, target)), _) => Outcome::Served(format!("{by} {}", cleaned(target))),
                (_, Some(location)) => Outcome::Redirected(cleaned(&match location.strip_prefix("http://") {
                    Some(url) => url[url.find('/').unwrap_or(0)..].to_owned(),
                    None if location.starts_with('/') => location.to_owned(),
                    None => format!("{}/../{location}", head.split([' ', '?']).nth(1).unwrap_or_default()),
                })),
                _ => Outcome::Refused(response.get(9..12).map_or(Ok(0), str::parse)?),
            },
        )
    }
}

/// The path as an application reads it, and the query. Proxies differ in which spelling they pass on.
fn cleaned(target: &str) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let escapes = [("%61", "a"), ("%2e", "."), ("%2E", "."), ("%2f", "/"), ("%2F", "/"), ("%3B", ";")];
    let path = escapes.iter().fold(path.to_owned(), |path, (from, to)| path.replace(from, to));
    let mut segments = Vec::new();
    for segment in path.split('/').filter(|segment| !matches!(*segment, "" | ".")) {
        if segment == ".." { segments.truncate(segments.len().saturating_sub(1)) } else { segments.push(segment) }
    }
    format!(
        "/{}{}?{query}",
        segments.join("/"),
        if path.trim_end_matches('.').ends_with('/') && !segments.is_empty() { "/" } else { "" }
    )
}
