//! The services, tasks and containers of the mock Docker daemon, and the network namespace in which they have addresses.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::support::docker::Body;
pub use crate::support::docker::{Answer, Daemon, State};
use crate::support::{Result, ensure};

/// The port of all tasks and containers.
pub const PORT: u16 = 8080;
const INSIDE: &str = "ROO_TEST_IN_NAMESPACE";

/// Runs the calling test in a network namespace that has only loopback. Roo takes task addresses from directly connected
/// networks, and there 127.0.0.0/8 is one.
pub async fn isolated(test: impl Future<Output = Result<()>>) -> Result<()> {
    if std::env::var_os(INSIDE).is_some() {
        return test.await;
    }

    let program = std::env::current_exe()?;
    let mut command = Command::new("unshare");
    // In a user namespace, root cannot enter another user's private home. Root needs no such namespace.
    let probe = Command::new("unshare").args(["--map-root-user", "test", "-x"]).arg(&program).output().await?;
    if probe.status.success() {
        command.arg("--map-root-user");
    }
    let setup = r#"PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && ip route add 127.0.0.0/8 dev lo && exec "$@""#;
    command.args(["--net", "--mount", "sh", "-c", setup, "sh"]).kill_on_drop(true);

    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let output = command.arg(program).args(["--exact", &name]).env(INSIDE, "1").output().await?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    Ok(())
}

/// Answers the HTTP/1.1 requests of one connection.
pub fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    respond: impl Fn(&Request<Incoming>) -> Response<Body> + Send + 'static,
) {
    let service = service_fn(move |request| std::future::ready(Ok::<_, Infallible>(respond(&request))));
    tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
}

/// The address of the task or container with this number.
pub fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, number)
}

/// Serves its own number at each of these addresses, with keep-alive, until the test ends.
pub async fn backends(numbers: impl IntoIterator<Item = u8>) -> Result<()> {
    for number in numbers {
        let listener = TcpListener::bind((address(number), PORT)).await?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                serve(stream, move |_| Response::new(Full::from(number.to_string()).boxed_unsync()));
            }
        });
    }
    Ok(())
}

fn labels(host: &str) -> Value {
    json!({ "roo.host": host, "roo.port": PORT.to_string(), "roo.origin.scheme": "http" })
}

/// A service that claims `host` over http.
pub fn service(name: &str, host: &str, replicas: u32) -> Value {
    json!({ "ID": name, "Spec": { "Name": name, "Labels": labels(host), "Mode": { "Replicated": { "Replicas": replicas } } } })
}

/// A running task at the address with this number.
pub fn task(service: &str, number: u8) -> Value {
    json!({
        "ID": format!("{service}{number}"), "ServiceID": service, "DesiredState": "running", "Status": { "State": "running" },
        "NetworksAttachments": [{ "Network": { "Spec": { "Name": "forenet" } }, "Addresses": [format!("{}/8", address(number))] }],
    })
}

/// A running container that claims `host` over http.
pub fn container(name: &str, host: &str, number: u8) -> Value {
    json!({
        "Id": format!("c{number}"), "Names": [format!("/{name}")], "Labels": labels(host), "State": "running",
        "NetworkSettings": { "Networks": { "forenet": { "NetworkID": "net", "IPAddress": address(number) } } },
    })
}
