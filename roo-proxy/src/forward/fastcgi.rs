//! The CGI parameters of a request (RFC 3875 §4.1).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::BytesMut;
use http::Version;
use roo_route::Scheme;
use roo_route::fastcgi::{Application, SCRIPT_SUFFIX};
use roo_route::files::path::requested;

use super::Outgoing;
use crate::codec::fastcgi::{ParamWriter, write_stdin};
use crate::message::failure::Failure;
use crate::router::Entry;
use crate::upstream::fastcgi::RequestShape;
use crate::worker::Worker;

/// The script that a request runs.
pub(crate) struct Script {
    pub(crate) application: Arc<Application>,
    /// In place of the application's root, if that has links.
    pub(crate) root: Option<String>,
    /// Relative to the root.
    pub(crate) file: String,
    /// Its decoded path as the client knows it, with a stripped prefix.
    pub(crate) name: String,
    pub(crate) path_info: Vec<u8>,
    pub(crate) user: Option<String>,
}

impl Script {
    pub(crate) fn root(&self) -> &str {
        self.root.as_ref().unwrap_or(&self.application.root)
    }

    /// For a request that passes no policies, such as a health check: the script that `target` names, or else the index
    /// script. `SCRIPT_NAME` is the path in both cases, which PHP-FPM compares with its `ping.path`.
    pub(super) async fn for_own_request(worker: &Worker, entry: &Entry, target: &str) -> Option<Script> {
        let application = Arc::new(Application::of(&entry.route)?);
        let name = target.split('?').next()?;
        let named = requested(name).filter(|path| path.ends_with(SCRIPT_SUFFIX));
        let file = named.map_or_else(|| application.index.clone(), String::from);
        if entry.route.settings().fastcgi.root.is_none() {
            // Any token may write `files.root`, so it must not lead to other scripts than a client's request does.
            let path = entry.route.files_root()?.directory()?.join(&file);
            worker.shared.config.file_roots.iter().find(|root| path.starts_with(root))?;
            tokio::task::spawn_blocking(move || path.is_file()).await.ok().filter(|exists| *exists)?;
        }
        let mut root = None;
        if application.resolves_root() {
            let directory = entry.route.files_root()?.directory()?.to_owned();
            let real = tokio::task::spawn_blocking(move || directory.canonicalize()).await.ok()?;
            root = real.ok().and_then(|real| application.root_for(&real));
        }
        let may_run = application.may_run(&file);
        may_run.then(|| Script { application, root, file, name: name.to_owned(), path_info: Vec::new(), user: None })
    }
}

/// A request, apart from its script.
pub(super) struct CgiRequest<'a> {
    /// The head that an HTTP/1.1 upstream would get, so that both see the same headers.
    pub(super) http_head: &'a [u8],
    pub(super) method: &'a str,
    pub(super) original_target: &'a str,
    /// After rewrites.
    pub(super) target: &'a str,
    pub(super) version: Version,
    pub(super) scheme: Scheme,
    pub(super) host: &'a str,
    /// The port is the one that the client named.
    pub(super) server: SocketAddr,
    pub(super) client: SocketAddr,
    pub(super) body_bytes: u64,
}

impl<'a> CgiRequest<'a> {
    pub(super) fn new(outgoing: &'a Outgoing<'_>, http_head: &'a [u8], body_bytes: u64) -> CgiRequest<'a> {
        let Outgoing { request, target, peer, behind, .. } = outgoing;
        let scheme = peer.client_scheme(&request.fields);
        CgiRequest {
            http_head,
            method: request.method,
            original_target: &request.path,
            target: outgoing.path(),
            version: request.version,
            scheme,
            host: target.host.as_str(),
            server: (peer.ends.destination.ip().to_canonical(), target.port_of(scheme)).into(),
            client: behind.map_or(peer.ends.source, |client| (client, 0).into()),
            body_bytes,
        }
    }

    /// Writes all records that precede the body into the empty buffer `out`.
    ///
    /// # Errors
    ///
    /// If a header does not fit into a record.
    pub(super) fn write(&self, script: &Script, out: &mut BytesMut) -> Result<RequestShape, Failure> {
        let mut params = Params { writer: ParamWriter::new(out), configured: &script.application.params };
        params.add_script(script);
        params.add_request(self);
        params.add_headers(self.http_head);
        params.finish()?;
        write_stdin(out, &[], self.body_bytes == 0);
        Ok(RequestShape { record_bytes: out.len(), body_bytes: self.body_bytes, is_head: self.method == "HEAD" })
    }
}

struct Params<'a> {
    writer: ParamWriter<'a>,
    /// They replace Roo's parameters of the same name.
    configured: &'a [(String, String)],
}

impl Params<'_> {
    fn add_script(&mut self, script: &Script) {
        let root = script.root().as_bytes();
        self.add_parts(b"DOCUMENT_ROOT", &[root]);
        self.add_parts(b"SCRIPT_FILENAME", &[root, b"/", script.file.as_bytes()]);
        self.add("SCRIPT_NAME", &script.name);
        if !script.path_info.is_empty() {
            self.add_parts(b"PATH_INFO", &[&script.path_info]);
        }
        if let Some(user) = &script.user {
            self.add("REMOTE_USER", user);
        }
    }

    fn add_request(&mut self, request: &CgiRequest<'_>) {
        let mut number = itoa::Buffer::new();
        let protocol = match request.version {
            Version::HTTP_10 => "HTTP/1.0",
            Version::HTTP_2 => "HTTP/2.0",
            Version::HTTP_3 => "HTTP/3.0",
            _ => "HTTP/1.1",
        };
        self.add("GATEWAY_INTERFACE", "CGI/1.1");
        self.add("SERVER_SOFTWARE", "Roo");
        self.add("REDIRECT_STATUS", "200");
        self.add("SERVER_PROTOCOL", protocol);
        self.add("REQUEST_METHOD", request.method);
        self.add("REQUEST_URI", request.original_target);
        self.add("QUERY_STRING", request.target.split_once('?').map_or("", |(_, query)| query));
        self.add("REQUEST_SCHEME", request.scheme.as_str());
        if request.scheme == Scheme::Https {
            self.add("HTTPS", "on");
        }
        self.add("SERVER_NAME", request.host);
        self.add_address("SERVER_ADDR", request.server.ip());
        self.add("SERVER_PORT", number.format(request.server.port()));
        self.add_address("REMOTE_ADDR", request.client.ip());
        self.add("REMOTE_PORT", number.format(request.client.port()));
    }

    fn add_headers(&mut self, head: &[u8]) {
        let mut headers = Vec::with_capacity(32);
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', head) {
            headers.extend(passed_header(&head[start..end]).filter(|_| start > 0));
            start = end + 1;
        }

        let mut param = Vec::with_capacity(64);
        let mut parts = Vec::new();
        for (place, (name, value)) in headers.iter().enumerate() {
            let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
            if headers[..place].iter().any(|(other, _)| is(other)) {
                continue;
            }

            parts.clear();
            parts.push(*value);
            for (_, repeated) in headers[place + 1..].iter().filter(|(other, _)| is(other)) {
                let separator: &[u8] = if is(b"cookie") { b"; " } else { b", " };
                parts.extend([separator, repeated]);
            }

            param.clear();
            if !is(b"content-length") && !is(b"content-type") {
                param.extend_from_slice(b"HTTP_");
            }
            param.extend(name.iter().map(|byte| PARAM_BYTES[usize::from(*byte)]));
            self.add_parts(&param, &parts);
        }
    }

    fn add(&mut self, name: &str, value: &str) {
        self.add_parts(name.as_bytes(), &[value.as_bytes()]);
    }

    fn add_address(&mut self, name: &str, address: IpAddr) {
        let IpAddr::V4(address) = address else { return self.add(name, &address.to_string()) };
        let mut buffers = [itoa::Buffer::new(); 4];
        let mut octets = address.octets().into_iter();
        let [a, b, c, d] = buffers.each_mut().map(|buffer| buffer.format(octets.next().unwrap_or(0)).as_bytes());
        self.add_parts(name.as_bytes(), &[a, b".", b, b".", c, b".", d]);
    }

    #[inline(always)]
    fn add_parts(&mut self, name: &[u8], parts: &[&[u8]]) {
        if self.configured.iter().all(|(own, _)| own.as_bytes() != name) {
            self.writer.add(name, parts);
        }
    }

    fn finish(mut self) -> Result<(), Failure> {
        self.configured.iter().for_each(|(name, value)| self.writer.add(name.as_bytes(), &[value.as_bytes()]));
        if self.writer.finish() { Ok(()) } else { Err(Failure::HeaderTooLarge) }
    }
}

/// What each byte of a header's name becomes in the parameter's name. Zero if the header is dropped.
static PARAM_BYTES: [u8; 256] = {
    let (mut table, mut byte) = ([0; 256], 0_u8);
    while byte.is_ascii() {
        if byte.is_ascii_alphanumeric() {
            table[byte as usize] = byte.to_ascii_uppercase();
        }
        byte += 1;
    }
    table[b'-' as usize] = b'_';
    table
};

/// The name and value in a header line, unless the header is dropped: PHP reads `X_User` and `X.User` as `X-User`, and
/// HTTP clients take `HTTP_PROXY` for their proxy setting (CVE-2016-5385).
fn passed_header(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let (name, rest) = line.split_at(line.iter().position(|byte| PARAM_BYTES[usize::from(*byte)] == 0)?);
    let value = rest.strip_prefix(b":")?.trim_ascii();
    (!name.eq_ignore_ascii_case(b"proxy")).then_some((name, value))
}
