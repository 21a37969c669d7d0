//! A mock Docker daemon on a Unix socket.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::Result;
use bytes::Bytes;
use futures_util::stream;
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use crate::context::Context;

pub type Body = UnsyncBoxBody<Bytes, Infallible>;

/// A fixed response.
#[derive(Clone)]
pub enum Answer {
    Body(u16, String),
    /// No response, ever.
    Silence,
}

impl Answer {
    pub fn json(value: &Value) -> Self {
        Self::Body(200, value.to_string())
    }

    pub fn raw(text: &str) -> Self {
        Self::Body(200, text.to_owned())
    }

    pub fn error(status: u16, message: &str) -> Self {
        Self::Body(status, json!({ "message": message }).to_string())
    }
}

/// What the daemon reports, and what it was asked.
#[derive(Default)]
pub struct State {
    pub services: Vec<Value>,
    pub tasks: Vec<Value>,
    pub containers: Vec<Value>,
    /// By path, such as `/nodes/ID`. They take precedence over the lists above.
    pub answers: BTreeMap<String, Answer>,
    /// `None` stands for 1.44. With an empty one, the daemon announces none.
    pub api_version: Option<&'static str>,
    pub is_podman: bool,
    pub is_worker: bool,
    /// Every call fails.
    pub is_broken: bool,
    /// Every POST is refused.
    pub is_read_only: bool,
    /// The [patterns](fits) of the paths that a socket proxy allows. Without any, all are allowed.
    pub let_through: Vec<String>,
    /// The path and query of each request.
    pub requests: Vec<String>,
    /// The path and body of each POST.
    pub posts: Vec<(String, Value)>,
    pub event_streams: Vec<UnboundedSender<Bytes>>,
}

pub struct Daemon {
    pub socket: PathBuf,
    state: Arc<Mutex<State>>,
    /// The listener and the connections.
    tasks: Arc<Mutex<JoinSet<()>>>,
}

impl Daemon {
    pub fn start(context: &Context, name: &str, state: State) -> Result<Self> {
        let daemon = Self::stopped(context, name, state);
        daemon.listen()?;
        Ok(daemon)
    }

    pub fn stopped(context: &Context, name: &str, state: State) -> Self {
        Self { socket: context.path(&format!("{name}.sock")), state: Arc::new(state.into()), tasks: Arc::default() }
    }

    pub fn listen(&self) -> Result<()> {
        let (listener, state, tasks) =
            (UnixListener::bind(&self.socket)?, self.state.clone(), Arc::downgrade(&self.tasks));
        lock(&self.tasks).spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (state, Some(tasks)) = (state.clone(), tasks.upgrade()) else { return };
                let service = service_fn(move |request| handle(state.clone(), request));
                let connection =
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                lock(&tasks).spawn(async move { drop(connection.await) });
            }
        });
        Ok(())
    }

    /// Closes the socket and all connections, as a crash does.
    pub async fn stop(&self) -> Result<()> {
        std::fs::remove_file(&self.socket)?;
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        tasks.shutdown().await;
        self.state().event_streams.clear();
        Ok(())
    }

    /// The arguments of a node that follows this daemon.
    pub fn args(&self) -> [&str; 3] {
        ["--swarm", "--docker-host", self.socket.to_str().unwrap_or_default()]
    }

    /// A change through this guard sends no event.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Changes the state and sends an event.
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        state.send(UPDATE);
    }

    /// Fixes the response to a path, without an event.
    pub fn answer(&self, path: &str, answer: Answer) {
        self.state().answers.insert(path.to_owned(), answer);
    }

    pub fn posts(&self) -> Vec<(String, Value)> {
        self.state().posts.clone()
    }

    /// The number of requests that start with this path.
    pub fn asked(&self, path: &str) -> usize {
        self.state().requests.iter().filter(|request| request.starts_with(path)).count()
    }

    /// Writes to all open event streams, and returns their number.
    pub fn send(&self, text: &str) -> usize {
        self.state().send(text)
    }

    /// Sends an event about a container. `kill` stands for SIGTERM.
    pub fn emit(&self, action: &str, container: &Value) {
        let mut attributes = container["Labels"].clone();
        attributes["name"] = json!(container["Names"][0].as_str().map(|name| name.trim_start_matches('/')));
        attributes["signal"] = json!("15");
        let actor = json!({ "ID": container["Id"], "Attributes": attributes });
        let event = json!({ "Type": "container", "Action": action, "Actor": actor, "scope": "local" });
        self.send(&format!("{event}\n"));
    }
}

const UPDATE: &str = "{\"Action\":\"update\"}\n";

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("not poisoned")
}

async fn handle(state: Arc<Mutex<State>>, request: Request<Incoming>) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let body = serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap_or_default();
    let response = lock(&state).respond(&head.method, &head.uri, body);
    match response {
        Some(response) => Ok(response),
        None => std::future::pending().await,
    }
}

impl State {
    fn send(&mut self, text: &str) -> usize {
        self.event_streams.retain(|stream| stream.send(Bytes::copy_from_slice(text.as_bytes())).is_ok());
        self.event_streams.len()
    }

    /// `None` for [`Answer::Silence`].
    fn respond(&mut self, method: &Method, uri: &http::Uri, body: Value) -> Option<Response<Body>> {
        self.requests.push(uri.to_string());
        let version = Some(self.api_version.unwrap_or("1.44")).filter(|version| !version.is_empty());
        let path = version.and_then(|version| uri.path().strip_prefix(&format!("/v{version}"))).unwrap_or(uri.path());
        let query = uri.query().unwrap_or_default();
        let is_refused = !self.let_through.is_empty() && !self.let_through.iter().any(|it| fits(it, uri.path()));
        let answer = match self.answers.get(path).cloned() {
            _ if is_refused => Answer::error(403, "the proxy forbids it"),
            _ if method == Method::POST => {
                let (status, body) = self.post(path, query, body);
                self.send(UPDATE);
                Answer::Body(status, body.to_string())
            }
            _ if self.is_broken => Answer::error(500, "broken"),
            Some(answer) => answer,
            None if path == "/events" => return Some(Response::new(self.open_event_stream())),
            None => self.get(path, query),
        };
        let Answer::Body(status, text) = answer else { return None };
        let mut response = Response::builder().status(status).header("content-type", "application/json");
        for (name, value) in [("api-version", version), ("libpod-api-version", self.is_podman.then_some("4.3.1"))] {
            if let Some(value) = value {
                response = response.header(name, value);
            }
        }
        Some(response.body(Full::from(text).boxed_unsync()).expect("a valid response"))
    }

    fn open_event_stream(&mut self) -> Body {
        let (sender, mut receiver) = unbounded_channel();
        self.event_streams.push(sender);
        let frames =
            stream::poll_fn(move |context| receiver.poll_recv(context).map(|bytes| Some(Ok(Frame::data(bytes?)))));
        StreamBody::new(frames).boxed_unsync()
    }

    fn get(&self, path: &str, query: &str) -> Answer {
        let found = match path {
            "/_ping" => return Answer::raw("OK"),
            "/services" | "/tasks" if self.is_worker => return Answer::error(503, "This node is not a swarm manager."),
            "/version" => Some(json!({ "Version": "25.0.0", "ApiVersion": "1.44" })),
            "/services" => Some(filtered(&self.services, query)),
            "/tasks" => Some(filtered(&self.tasks, query)),
            "/containers/json" => {
                let is_listed = |one: &&Value| query.contains("all=true") || one["State"] != "exited";
                Some(self.containers.iter().filter(is_listed).cloned().collect())
            }
            _ => match path.strip_prefix("/services/") {
                Some(id) => self.services.iter().find(|service| service["ID"] == id).cloned(),
                None => self.containers.iter().find_map(|container| inspected(container, path)),
            },
        };
        found.map_or_else(|| Answer::error(404, "not found"), |value| Answer::json(&value))
    }

    /// Updates a service, or starts or stops a container. Tasks are left to the test.
    fn post(&mut self, path: &str, query: &str, body: Value) -> (u16, Value) {
        self.posts.push((path.to_owned(), body.clone()));
        let mut parts = path.split('/').skip(2);
        let (id, call) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let found = self.services.iter_mut().chain(&mut self.containers).find(|one| one["ID"] == id || one["Id"] == id);
        match (found, call) {
            _ if self.is_read_only => return (403, json!({ "message": "forbidden" })),
            (Some(service), "update") => {
                let version = service["Version"]["Index"].as_u64().unwrap_or_default();
                if query != format!("version={version}") {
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

/// The services or tasks that pass the filters of a query.
fn filtered(all: &[Value], query: &str) -> Value {
    let filters = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "filters");
    let filters: Value = filters.and_then(|(_, text)| serde_json::from_str(&text).ok()).unwrap_or_default();
    let passes = |one: &&Value| {
        [("id", "ID"), ("service", "ServiceID"), ("desired-state", "DesiredState")]
            .iter()
            .all(|(filter, field)| filters[*filter].as_array().is_none_or(|values| values.contains(&one[*field])))
    };
    all.iter().filter(passes).cloned().collect()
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

/// Whether a path matches a pattern, in which a segment such as `<name>` stands for any.
pub fn fits(pattern: &str, path: &str) -> bool {
    let (mut patterns, mut parts) = (pattern.split('/'), path.split('/'));
    patterns.clone().count() == parts.clone().count()
        && patterns.all(|pattern| parts.next().is_some_and(|part| pattern.starts_with('<') || pattern == part))
}
