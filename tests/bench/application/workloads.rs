//! The workloads, and one round of each.

use anyhow::Result;

use super::clients;
use super::service::{CHUNKED_PATH, CLOSING_PATH, DOWNLOAD_PATH, GRPC_MESSAGE, GRPC_PREFIX, TLS_PREFIX, UPLOAD_PATH};
use crate::load::{self, Answers};
use crate::options::Options;
use crate::proxy::Front;
use crate::support::context::Context;

pub struct Workload {
    pub name: &'static str,
    load: Load,
}

enum Load {
    /// By h2load, with these arguments, this path and this body.
    Requests(&'static [&'static str], &'static str, Body),
    Echoes,
    ResumedHandshakes,
}

pub enum Body {
    None,
    /// The content type and the length.
    Filler(&'static str, usize),
    Grpc,
}

const HTTP1: &[&str] = &["--h1", "-c32"];
const HTTP2: &[&str] = &["-c8", "-m4"];
const FEW_HTTP1: &[&str] = &["--h1", "-c4"];
const FEW_HTTP2: &[&str] = &["-c4"];

pub const JSON: Body = Body::Filler("application/json", 1_000);
const FORM: &str = "multipart/form-data; boundary=a";
const UPLOAD: Body = Body::Filler("application/octet-stream", 10_000_000);

const fn requests(name: &'static str, clients: &'static [&'static str], path: &'static str, body: Body) -> Workload {
    Workload { name, load: Load::Requests(clients, path, body) }
}

pub const ALL: [Workload; 13] = [
    requests("POST of 1 KB JSON", HTTP1, "/", JSON),
    requests("POST of 1 KB JSON by HTTP/2", HTTP2, "/", JSON),
    requests("form of 100 KB", HTTP1, UPLOAD_PATH, Body::Filler(FORM, 100_000)),
    requests("form of 10 MB", FEW_HTTP1, UPLOAD_PATH, Body::Filler(FORM, 10_000_000)),
    requests("upload of 10 MB", FEW_HTTP1, UPLOAD_PATH, UPLOAD),
    requests("upload of 10 MB by HTTP/2", FEW_HTTP2, UPLOAD_PATH, UPLOAD),
    requests("chunked page, 15 writes of 4 KB", HTTP1, CHUNKED_PATH, Body::None),
    requests("download of 20 MiB by HTTP/2", FEW_HTTP2, DOWNLOAD_PATH, Body::None),
    requests("upstream without keep-alive", HTTP1, CLOSING_PATH, Body::None),
    requests("upstream by TLS", HTTP1, TLS_PREFIX, Body::None),
    requests("gRPC call, to an upstream by TLS", HTTP2, GRPC_PREFIX, Body::Grpc),
    Workload { name: "WebSocket echo of 100 B", load: Load::Echoes },
    Workload { name: "resumed handshake and one request", load: Load::ResumedHandshakes },
];

impl Body {
    /// Writes the body to a file, and returns the arguments with which h2load sends it.
    pub fn arguments(&self, context: &Context) -> Result<Vec<String>> {
        let (content, mut arguments) = match self {
            Self::None => return Ok(Vec::new()),
            Self::Filler(kind, bytes) => (vec![b'x'; *bytes], vec![format!("-Hcontent-type: {kind}")]),
            Self::Grpc => (
                GRPC_MESSAGE.to_vec(),
                vec!["-Hcontent-type: application/grpc".to_owned(), "-Hte: trailers".to_owned()],
            ),
        };
        let file = context.path(&format!("body-{}", content.len()));
        std::fs::write(&file, content)?;
        arguments.push(format!("--data={}", file.display()));
        Ok(arguments)
    }
}

impl Workload {
    /// One round.
    pub async fn run(&self, front: &Front, options: &Options, context: &Context) -> Result<Answers> {
        let duration = options.round();
        let (clients, path, body) = match &self.load {
            Load::Requests(clients, path, body) => (*clients, path, body),
            Load::Echoes => return clients::echoes(front, duration).await,
            Load::ResumedHandshakes => return clients::resumed_handshakes(front, duration).await,
        };
        let mut arguments = body.arguments(context)?;
        arguments.extend(clients.iter().map(ToString::to_string));
        // A smoke run counts requests, since a debug build may finish no large one in its second.
        arguments.push(if options.quick { "-n32".to_owned() } else { format!("-D{}", duration.as_secs()) });
        load::logged(front, path, &arguments, duration, &context.path("latencies")).await
    }
}
