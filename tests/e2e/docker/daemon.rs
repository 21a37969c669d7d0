//! A mock Docker daemon, and the network namespace in which its tasks have addresses.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::stream;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::process::Command;
use tokio::sync::{broadcast, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::support::context::Context;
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
    let in_namespace = || {
        let mut command = Command::new("unshare");
        let setup = r#"PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && ip route add 127.0.0.0/8 dev lo && exec "$@""#;
        command.args(["--map-root-user", "--net", "--mount", "sh", "-c", setup, "sh"]).kill_on_drop(true);
        command
    };
    if !in_namespace().arg("true").output().await.is_ok_and(|output| output.status.success()) {
        eprintln!("skipped: this user cannot create a network namespace with unshare and ip");
        return Ok(());
    }
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let output =
        in_namespace().arg(std::env::current_exe()?).args(["--exact", &name]).env(INSIDE, "1").output().await?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    Ok(())
}

/// What the daemon reports.
#[derive(Default)]
pub struct State {
    pub services: Vec<Value>,
    pub tasks: Vec<Value>,
    pub containers: Vec<Value>,
    /// The responses to other paths, such as `/nodes/ID`.
    pub objects: BTreeMap<String, Value>,
    pub is_worker: bool,
    /// Every call fails.
    pub is_broken: bool,
    /// Every POST is refused.
    pub is_read_only: bool,
    /// The path and body of each POST.
    pub posts: Vec<(String, Value)>,
}

/// A daemon on a Unix socket.
pub struct Daemon {
    pub socket: PathBuf,
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    state: Mutex<State>,
    events: watch::Sender<()>,
    container_events: broadcast::Sender<Bytes>,
}

impl Daemon {
    pub fn start(context: &Context, name: &str, state: State) -> Result<Self> {
        let socket = context.path(&format!("{name}.sock"));
        let listener = UnixListener::bind(&socket)?;
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            events: watch::Sender::new(()),
            container_events: broadcast::Sender::new(64),
        });
        let served = shared.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let shared = served.clone();
                let service = service_fn(move |request| shared.clone().handle(request));
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                );
            }
        }));
        Ok(Self { socket, shared, _task: task })
    }

    /// The arguments of a node that follows this daemon.
    pub fn args(&self) -> [&str; 3] {
        ["--swarm", "--docker-host", self.socket.to_str().unwrap_or_default()]
    }

    pub fn posts(&self) -> Vec<(String, Value)> {
        self.shared.state.lock().expect("not poisoned").posts.clone()
    }

    /// Sends an event about a container. `kill` stands for SIGTERM.
    pub fn emit(&self, action: &str, container: &Value) {
        let mut attributes = container["Labels"].clone();
        attributes["name"] = json!(container["Names"][0].as_str().map(|name| name.trim_start_matches('/')));
        attributes["signal"] = json!("15");
        let actor = json!({ "ID": container["Id"], "Attributes": attributes });
        let event = json!({ "Type": "container", "Action": action, "Actor": actor, "scope": "local" });
        drop(self.shared.container_events.send(format!("{event}\n").into()));
    }

    /// Changes the state and sends an event.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.state.lock().expect("not poisoned"));
        self.shared.events.send_replace(());
    }
}

pub type Body = UnsyncBoxBody<Bytes, Infallible>;

impl State {
    /// Updates a service, or starts or stops a container. Tasks are left to the test.
    fn post(&mut self, uri: &http::Uri, body: Value) -> (u16, Value) {
        let path = uri.path().trim_start_matches("/v1.44");
        self.posts.push((path.to_owned(), body.clone()));
        let mut parts = path.split('/').skip(2);
        let (id, call) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let found = self.services.iter_mut().chain(&mut self.containers).find(|one| one["ID"] == id || one["Id"] == id);
        match (found, call) {
            _ if self.is_read_only => return (403, json!({ "message": "forbidden" })),
            (Some(service), "update") => {
                let version = service["Version"]["Index"].as_u64().unwrap_or_default();
                if uri.query() != Some(&format!("version={version}")) {
                    return (500, json!({ "message": "update out of sequence" }));
                }
                service["Spec"] = body;
                service["Version"]["Index"] = json!(version + 1);
            }
            (Some(container), "start") => container["State"] = json!("running"),
            (Some(container), "stop") => container["State"] = json!("exited"),
            _ => return (404, json!({ "message": "not found" })),
        }
        (200, json!({}))
    }
}

impl Shared {
    async fn handle(self: Arc<Self>, request: Request<Incoming>) -> hyper::Result<Response<Body>> {
        if request.method() != http::Method::POST {
            return Ok(self.respond(&request));
        }
        let (head, body) = request.into_parts();
        let body = serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap_or_default();
        let (status, body) = self.state.lock().expect("not poisoned").post(&head.uri, body);
        self.events.send_replace(());
        Ok(Response::builder().status(status).body(Full::from(body.to_string()).boxed_unsync()).expect("a response"))
    }

    fn respond(&self, request: &Request<Incoming>) -> Response<Body> {
        let state = self.state.lock().expect("not poisoned");
        let (status, body) = match request.uri().path().trim_start_matches("/v1.44") {
            _ if state.is_broken => (500, json!({ "message": "broken" })),
            "/_ping" => (200, json!("OK")),
            "/events" => return Response::new(self.event_stream()),
            "/services" | "/tasks" if state.is_worker => {
                (503, json!({ "message": "This node is not a swarm manager." }))
            }
            "/services" => (200, json!(state.services)),
            "/tasks" => {
                let only_wanted = request.uri().query().is_some_and(|query| query.contains("desired-state"));
                let tasks = state.tasks.iter().filter(|task| !only_wanted || task["DesiredState"] == "running");
                // The filter `{"id":["ID"]}`, percent-encoded.
                let ids = request.uri().query().filter(|query| query.contains("%22id%22"));
                let is_named = |id: &str| ids.is_none_or(|ids| ids.contains(&format!("%22{id}%22")));
                (200, tasks.filter(|task| is_named(task["ID"].as_str().unwrap_or_default())).cloned().collect())
            }
            "/containers/json" => {
                let is_all = request.uri().query().is_some_and(|query| query.contains("all=true"));
                (200, state.containers.iter().filter(|one| is_all || one["State"] != "exited").cloned().collect())
            }
            path if path.starts_with("/services/") => {
                let service = state.services.iter().find(|service| service["ID"] == path["/services/".len()..]);
                service.map_or((404, json!({ "message": "not found" })), |service| (200, service.clone()))
            }
            path if state.objects.contains_key(path) => (200, state.objects[path].clone()),
            "/version" => (200, json!({ "Version": "25.0.0", "ApiVersion": "1.44" })),
            path => match state.containers.iter().find_map(|container| inspected(container, path)) {
                Some(container) => (200, container),
                None => (404, json!({ "message": "not found" })),
            },
        };
        let response = Response::builder().status(status).header("api-version", "1.44");
        response.body(Full::from(body.to_string()).boxed_unsync()).expect("a response")
    }

    fn event_stream(&self) -> Body {
        let events = stream::unfold(self.events.subscribe(), |mut events| async move {
            events.changed().await.ok()?;
            Some((Ok(Frame::data(Bytes::from_static(b"{\"Action\":\"update\"}\n"))), events))
        });
        let of_containers = stream::unfold(self.container_events.subscribe(), |mut events| async move {
            Some((Ok(Frame::data(events.recv().await.ok()?)), events))
        });
        StreamBody::new(stream::select(events, of_containers)).boxed_unsync()
    }
}

/// A listed container as `docker inspect` shows it, if `path` asks for it. `Env`, `PortBindings`, `ExposedPorts`,
/// `ExitCode` and `OOMKilled` are passed on.
fn inspected(listed: &Value, path: &str) -> Option<Value> {
    (path == format!("/containers/{}/json", listed["Id"].as_str()?)).then(|| {
        json!({
            "Id": listed["Id"], "Name": listed["Names"][0],
            "State": {
                "Running": true, "Status": "running",
                "ExitCode": listed["ExitCode"].as_i64().unwrap_or_default(), "OOMKilled": listed["OOMKilled"] == true,
            },
            "Config": { "Labels": listed["Labels"], "Env": listed["Env"], "ExposedPorts": listed["ExposedPorts"] },
            "HostConfig": { "PortBindings": listed["PortBindings"] },
            "NetworkSettings": listed["NetworkSettings"],
        })
    })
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
