//! Load on a proxy, made by wrk and h2load, and where neither can by a client of our own.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::Method;
use tokio::process::Command;

use crate::proxy::{Case, Front, HOST, LARGE_PATH, LOAD_CORE};
use crate::support::api::{Answer, request, send};
use crate::{cpu, handshakes, http3, latency, program};

/// Requests that are under way at any time.
pub const IN_FLIGHT: usize = 32;
/// Connections over which HTTP/2 and HTTP/3 spread them.
pub const MULTIPLEXED_CONNECTIONS: usize = 8;

/// What a load generator counted.
#[derive(Debug, Clone, PartialEq)]
pub struct Answers {
    pub count: f64,
    pub per_second: f64,
    /// Of each request in microseconds, if the load generator records them.
    pub latencies: Vec<f64>,
}

impl Answers {
    pub fn new(count: f64, per_second: f64) -> Self {
        Self { count, per_second, latencies: Vec::new() }
    }

    pub fn timed(latencies: Vec<f64>, elapsed: Duration) -> Result<Self> {
        ensure!(!latencies.is_empty(), "no request was answered");
        let count = latencies.len() as f64;
        Ok(Self { count, per_second: count / elapsed.as_secs_f64(), latencies })
    }
}

/// The request that a load repeats.
pub struct Target {
    pub host: &'static str,
    pub path: &'static str,
    pub authorization: Option<String>,
    /// Each request has a connection of its own.
    pub closes: bool,
}

impl Target {
    pub fn new(host: &'static str, path: &'static str) -> Self {
        Self { host, path, authorization: None, closes: false }
    }

    /// The `-H` arguments of wrk and h2load, without the host.
    pub fn header_arguments(&self) -> impl Iterator<Item = String> {
        let authorization = self.authorization.iter().map(|value| format!("-HAuthorization: {value}"));
        authorization.chain(self.closes.then(|| "-HConnection: close".to_owned()))
    }

    /// Sends it once, over plain HTTP/1.1.
    pub async fn send(&self, address: SocketAddr) -> Result<Answer> {
        let mut request = request(Method::GET, self.host, self.path, "");
        if let Some(value) = &self.authorization {
            request.headers_mut().insert("authorization", value.parse()?);
        }
        send(address, request).await
    }
}

/// How the load of a case is made.
pub fn describe(case: Case) -> String {
    let versioned = |name: &str, flag: &str| format!("{name} {}", program::version(&program::path(name), flag));
    match case {
        Case::Plain | Case::Tls | Case::Large => format!("{}, {IN_FLIGHT} connections", versioned("wrk", "-v")),
        Case::Handshake => format!("a client without session tickets, {IN_FLIGHT} connections"),
        Case::H2 | Case::H3 => {
            let client =
                if case == Case::H2 { versioned("h2load", "--version") } else { "a client on quinn".to_owned() };
            format!(
                "{client}, {MULTIPLEXED_CONNECTIONS} connections of {} streams",
                IN_FLIGHT / MULTIPLEXED_CONNECTIONS
            )
        }
    }
}

/// Loads `front` for `duration`; an error unless every answer was a success.
pub async fn run(case: Case, front: &Front, duration: Duration) -> Result<Answers> {
    match case {
        Case::Handshake => return handshakes::run(front, duration).await,
        Case::H3 => return http3::run(front, duration).await,
        _ => {}
    }
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string());
    let seconds = duration.as_secs().max(1);
    match case {
        Case::H2 => {
            let (connections, streams) = (MULTIPLEXED_CONNECTIONS, IN_FLIGHT / MULTIPLEXED_CONNECTIONS);
            command.arg(program::path("h2load")).arg(format!("-c{connections}")).arg(format!("-m{streams}"));
            command.arg(format!("-D{seconds}")).arg(format!("--connect-to={}", front.https));
        }
        _ => {
            command.arg(program::path("wrk")).arg("-t1").arg(format!("-c{IN_FLIGHT}")).arg(format!("-d{seconds}s"));
        }
    }
    command.arg(match case {
        Case::Plain => format!("http://{HOST}:{}/", front.http.port()),
        Case::Tls | Case::H2 | Case::H3 | Case::Handshake => format!("https://{HOST}:{}/", front.https.port()),
        Case::Large => format!("https://{HOST}:{}{LARGE_PATH}", front.https.port()),
    });
    let parse = if case == Case::H2 { h2load } else { wrk };
    count(command, duration, parse).await.context(front.name)
}

/// Repeats `target` over plain HTTP/1.1 for `duration`; an error unless every response was a success.
pub async fn plain(address: SocketAddr, target: &Target, duration: Duration) -> Result<Answers> {
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("wrk")).args(["-t1", "--timeout=30s"]);
    command.arg(format!("-c{IN_FLIGHT}")).arg(format!("-d{}s", duration.as_secs()));
    command.arg(format!("-HHost: {}", target.host)).args(target.header_arguments());
    command.arg(format!("http://{address}{}", target.path));
    count(command, duration, wrk).await
}

/// As [`plain`], for `GET /` over TLS with a cookie.
pub async fn with_cookie(address: SocketAddr, host: &str, cookie: &str, duration: Duration) -> Result<Answers> {
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("h2load")).arg("--h1");
    command.arg(format!("-c{IN_FLIGHT}")).arg(format!("-D{}", duration.as_secs()));
    command.args((!cookie.is_empty()).then(|| format!("-HCookie: {cookie}")));
    command.arg(format!("--connect-to={address}")).arg(format!("https://{host}/"));
    count(command, duration, h2load).await
}

/// Requests `path` over TLS by h2load with `arguments`, and reads the latencies from `log`.
pub async fn logged(
    front: &Front,
    path: &str,
    arguments: &[String],
    duration: Duration,
    log: &Path,
) -> Result<Answers> {
    let mut command = Command::new(program::path("taskset"));
    command.arg("-c").arg(LOAD_CORE.to_string()).arg(program::path("h2load")).args(arguments);
    command.arg(format!("--log-file={}", log.display())).arg(format!("--connect-to={}", front.https));
    command.arg(format!("https://{HOST}:{}{path}", front.https.port()));
    std::fs::write(log, "")?;
    let answers = count(command, duration, h2load).await?;
    let lines = std::fs::read_to_string(log)?;
    Ok(Answers {
        latencies: lines.lines().filter_map(latency::answered).map(|micros| micros as f64).collect(),
        ..answers
    })
}

/// Runs a load generator of our own, in a thread on the core of the load generators.
pub async fn on_load_core<T: Send + 'static>(load: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let (sender, outcome) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("load".to_owned()).spawn(move || {
        let counted = cpu::pin_thread(LOAD_CORE)
            .and_then(|()| tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(load));
        // The caller may have been interrupted.
        drop(sender.send(counted));
    })?;
    outcome.await.context("the load generator has panicked")?
}

/// Runs a load generator and parses its output.
pub async fn count(mut command: Command, duration: Duration, parse: fn(&str) -> Option<Answers>) -> Result<Answers> {
    let output = tokio::time::timeout(duration + Duration::from_secs(30), command.kill_on_drop(true).output());
    let output = output.await.context("the load generator does not end")?.context("the load generator")?;
    let text = String::from_utf8_lossy(&output.stdout);
    parse(&text)
        .filter(|answers| answers.count > 0.0 && output.status.success())
        .with_context(|| format!("not every request succeeded:\n{text}{}", String::from_utf8_lossy(&output.stderr)))
}

/// What wrk printed; `None` if it counted a failure or printed something unknown.
fn wrk(text: &str) -> Option<Answers> {
    if text.contains("Non-2xx") || text.contains("Socket errors") {
        return None;
    }
    Some(Answers::new(before(text, " requests in ")?, after(text, "Requests/sec:")?))
}

/// What h2load printed; `None` if it counted a failure or printed something unknown.
pub fn h2load(text: &str) -> Option<Answers> {
    for failure in [" failed,", " errored,", " timeout", " 3xx,", " 4xx,", " 5xx"] {
        if before(text, failure)? > 0.0 {
            return None;
        }
    }
    Some(Answers::new(before(text, " succeeded,")?, before(text, " req/s")?))
}

/// The number that ends where `mark` starts.
fn before(text: &str, mark: &str) -> Option<f64> {
    text.split_once(mark)?.0.rsplit(char::is_whitespace).next()?.parse().ok()
}

/// The number that follows `mark`.
fn after(text: &str, mark: &str) -> Option<f64> {
    text.split_once(mark)?.1.split_whitespace().next()?.parse().ok()
}
