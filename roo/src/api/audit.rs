//! The audit log: who wrote what through the API, from where, and what became of it. A line for each call that is not
//! a read, also for those that were refused. Values, tokens and parameters are never in it.

mod backlog;
mod steps;

use std::fs::OpenOptions;
use std::io::{IsTerminal, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::Method;
use axum::http::request::Parts;
use axum::response::Response;
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use tokio::sync::mpsc;
use tracing::Level;

use super::{ApiError, Rights};
use crate::api::entry::REVISION;
use crate::config::Audit;
use backlog::Backlog;
pub(crate) use steps::Steps;
use steps::Told;

/// Of the path of a call: more than any key takes. Who may write nothing shall not fill the log either.
const PATH_CHARS_MAX: usize = 3 * roo_kv::KEY_BYTES_MAX + 64;
/// Between two batches of lines: to write each by itself costs more than most of the calls that they tell of.
const PAUSE: Duration = Duration::from_millis(10);

/// Where the lines go: nowhere, or to a thread that writes them.
pub(crate) struct AuditLog(Option<Queue>);

/// Lines on their way to that thread.
struct Queue {
    lines: mpsc::UnboundedSender<Line>,
    backlog: Arc<Backlog>,
}

/// The caller of a WebSocket, whose messages may change something.
pub(crate) struct Connection {
    write: Write,
    who: Arc<str>,
}

impl Connection {
    pub(crate) fn of(handshake: &Parts, remote: SocketAddr, rights: &Rights) -> Self {
        let session = rights.session.as_ref().map(|session| session.id.clone());
        let write = Write { remote, session, method: handshake.method.clone(), path: handshake.uri.path().to_owned() };
        Self { write, who: Arc::clone(&rights.who) }
    }
}

/// A call that may change something.
#[derive(Clone)]
struct Write {
    remote: SocketAddr,
    /// The ID of the dashboard session.
    session: Option<String>,
    method: Method,
    path: String,
}

impl Write {
    fn of(request: &Request, remote: SocketAddr) -> Self {
        let path = request.uri().path();
        let end = path.char_indices().nth(PATH_CHARS_MAX).map_or(path.len(), |(end, _)| end);
        Self { remote, session: None, method: request.method().clone(), path: path[..end].to_owned() }
    }
}

/// What is noted of a call.
struct Line {
    at: Timestamp,
    who: Arc<str>,
    write: Write,
    told: Told,
    status: u16,
    code: Option<&'static str>,
    revision: Option<u64>,
}

impl Line {
    /// Roughly the memory that it takes.
    fn bytes(&self) -> usize {
        let changes: usize = self.told.changes.iter().map(|change| size_of::<String>() + change.len()).sum();
        size_of::<Self>() + self.write.method.as_str().len() + self.write.path.len() + changes
    }
}

/// A call that is carried out. It has its line however it ends: a caller who hangs up does not undo what was begun.
pub(crate) struct Pending<'a> {
    log: &'a AuditLog,
    call: Option<(Write, Arc<str>)>,
    steps: Option<Steps>,
}

/// What is noted of a call whose caller did not wait: it may have been carried out.
const CALLER_LEFT: (u16, &str) = (499, "caller-left");

impl Pending<'_> {
    /// Notes how it ended. What is returned waits only where more lines are to be kept than can be written.
    pub(crate) fn end(mut self, response: &Response) -> impl Future<Output = ()> + Send + use<> {
        if let Some(line) = self.line() {
            self.log.note(Line {
                status: response.status().as_u16(),
                code: response.extensions().get::<ApiError>().map(|error| error.code),
                revision: response.headers().get(REVISION).and_then(|value| value.to_str().ok()?.parse().ok()),
                ..line
            });
        }
        self.log.capacity()
    }

    /// Its line, without an ending; once.
    fn line(&mut self) -> Option<Line> {
        let (write, who) = self.call.take()?;
        let told = self.steps.as_ref().map(Steps::take).unwrap_or_default();
        Some(Line { at: Timestamp::now(), who, write, told, status: 0, code: None, revision: None })
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let Some(line) = self.line() else { return };
        let (status, code) = CALLER_LEFT;
        self.log.note(Line { status, code: Some(code), ..line });
    }
}

impl AuditLog {
    /// Starts what it takes.
    pub(crate) fn start(audit: &Audit) -> Self {
        let place = match audit {
            Audit::Log if tracing::enabled!(target: "roo::audit", Level::INFO) => Place::Log,
            Audit::Off | Audit::Log => return Self(None),
            Audit::File(path) => Place::File { path: path.clone(), broken: false },
        };
        let (sender, lines) = mpsc::unbounded_channel();
        let backlog = Arc::<Backlog>::default();
        let queue = Queue { lines: sender, backlog: Arc::clone(&backlog) };
        tokio::task::spawn_blocking(move || keep(place, lines, &backlog));
        Self(Some(queue))
    }

    /// Whether the queue is over its limit.
    pub(crate) fn is_full(&self) -> bool {
        self.0.as_ref().is_some_and(|queue| queue.backlog.is_full())
    }

    /// Returns when the queue is within its limit. To be awaited before [`begin`](Self::begin): a caller who hangs up
    /// meanwhile has done nothing and leaves no line, so only calls in flight can exceed the limit.
    pub(crate) fn capacity(&self) -> impl Future<Output = ()> + Send + use<> {
        let full = self.0.as_ref().map(|queue| &queue.backlog).filter(|backlog| backlog.is_full()).cloned();
        async move {
            if let Some(backlog) = full {
                backlog.capacity().await;
            }
        }
    }

    /// As [`begin`](Self::begin), with the name and session of the caller if it was identified.
    pub(crate) fn begin_as(&self, request: &mut Request, remote: SocketAddr, rights: Option<&Rights>) -> Pending<'_> {
        let mut pending =
            self.begin(request, remote, rights.map_or_else(|| "-".into(), |rights| Arc::clone(&rights.who)));
        if let Some((write, _)) = &mut pending.call {
            write.session = rights.and_then(|rights| rights.session.as_ref()).map(|session| session.id.clone());
        }
        pending
    }

    /// A call begins. A `POST` gets [`Steps`], if lines are kept.
    pub(crate) fn begin(&self, request: &mut Request, remote: SocketAddr, who: Arc<str>) -> Pending<'_> {
        let call = self.0.is_some().then(|| (Write::of(request, remote), who));
        let has_steps = call.is_some() && request.method() == Method::POST;
        let steps = has_steps.then(|| request.extensions_mut().get_or_insert_default::<Steps>().clone());
        Pending { log: self, call, steps }
    }

    /// Logs one message of a connection. What is returned waits while the queue is over its limit.
    pub(crate) fn note_message(
        &self,
        connection: &Connection,
        changes: Vec<String>,
        refusal: Option<&ApiError>,
    ) -> impl Future<Output = ()> + Send + use<> {
        self.note(Line {
            at: Timestamp::now(),
            who: Arc::clone(&connection.who),
            write: connection.write.clone(),
            told: Told { changes, ..Told::default() },
            status: refusal.map_or(200, |refusal| refusal.status().as_u16()),
            code: refusal.map(|refusal| refusal.code),
            revision: None,
        });
        self.capacity()
    }

    fn note(&self, line: Line) {
        let Some(Queue { lines, backlog }) = &self.0 else { return };
        backlog.add(line.bytes());
        if let Err(unsent) = lines.send(line) {
            backlog.remove(unsent.0.bytes());
        }
    }
}

/// Writes lines as they come.
fn keep(mut place: Place, mut lines: mpsc::UnboundedReceiver<Line>, backlog: &Backlog) {
    while let Some(first) = lines.blocking_recv() {
        let mut batch = vec![first];
        while let Ok(line) = lines.try_recv() {
            batch.push(line);
        }
        place.write(&batch);
        backlog.remove(batch.into_iter().map(|line| line.bytes()).sum());
        if !lines.is_closed() {
            std::thread::sleep(PAUSE);
        }
    }
}

enum Place {
    /// The log, at `info` under the target `roo::audit`.
    Log,
    /// A file, which is opened for each batch, so that it may be moved away at any time.
    File { path: PathBuf, broken: bool },
}

impl Place {
    fn write(&mut self, batch: &[Line]) {
        match self {
            Self::Log => log(batch),
            Self::File { path, broken } => match append(path, &text(batch, push_for_file)) {
                Ok(()) => *broken = false,
                Err(error) => {
                    if !*broken {
                        tracing::error!(path = %path.display(), %error, "cannot write the audit log; writing its entries to this log instead");
                    }
                    *broken = true;
                    log(batch);
                }
            },
        }
    }
}

fn append(path: &Path, text: &[u8]) -> std::io::Result<()> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)?.write_all(text)
}

/// Puts lines into the log: for people as any others, for programs in the same form, but many at once.
fn log(batch: &[Line]) {
    if std::io::stdout().is_terminal() {
        for line in batch {
            let InFile { who, session, remote, method, path, ops, changes, succeeded, status, code, revision, .. } =
                InFile::of(line);
            let changes = (!changes.is_empty()).then(|| tracing::field::debug(changes));
            tracing::info!(target: "roo::audit", who, session, %remote, %method, path, ops, changes, succeeded, status, code, revision, "write");
        }
    } else {
        crate::process::output::STDOUT.send_paced(&text(batch, push_for_log));
    }
}

/// A line of JSON for each.
fn text(lines: &[Line], push: fn(&mut Vec<u8>, &Line)) -> Vec<u8> {
    const USUAL_LINE_BYTES: usize = 384;
    let mut text = Vec::with_capacity(lines.len() * USUAL_LINE_BYTES);
    for line in lines {
        push(&mut text, line);
        text.push(b'\n');
    }
    text
}

/// The form of a line in a file.
#[derive(Serialize)]
struct InFile<'a> {
    #[serde(serialize_with = "exactly")]
    at: Timestamp,
    who: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<&'a str>,
    remote: SocketAddr,
    method: &'a str,
    path: &'a str,
    ops: Option<usize>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    changes: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    succeeded: Option<bool>,
    status: u16,
    code: Option<&'a str>,
    revision: Option<u64>,
}

impl<'a> InFile<'a> {
    fn of(line: &'a Line) -> Self {
        let Line { at, ref who, ref write, ref told, status, code, revision } = *line;
        let (remote, method, path) = (write.remote, write.method.as_str(), &write.path);
        let Told { ops, ref changes, succeeded } = *told;
        let session = write.session.as_deref();
        Self { at, who, session, remote, method, path, ops, changes, succeeded, status, code, revision }
    }
}

/// Appends a line for the log, in the form that `tracing-subscriber` gives to others. It is written field by field, since
/// serde would search every constant for characters to escape.
fn push_for_log(text: &mut Vec<u8>, line: &Line) {
    let InFile { at, who, session, remote, method, path, ops, changes, succeeded, status, code, revision } =
        InFile::of(line);
    // Writing to memory cannot fail.
    let _ = write!(text, r#"{{"timestamp":"{at:.6}","level":"INFO","message":"write""#);
    push_field(text, r#","who":"#, Some(who));
    push_field(text, r#","session":"#, session);
    push_field(text, r#","remote":"#, Some(remote));
    push_field(text, r#","method":"#, Some(method));
    push_field(text, r#","path":"#, Some(path));
    push_field(text, r#","ops":"#, ops);
    push_field(text, r#","changes":"#, (!changes.is_empty()).then_some(changes));
    push_field(text, r#","succeeded":"#, succeeded);
    push_field(text, r#","status":"#, Some(status));
    push_field(text, r#","code":"#, code);
    push_field(text, r#","revision":"#, revision);
    text.extend_from_slice(br#","target":"roo::audit"}"#);
}

fn push_for_file(text: &mut Vec<u8>, line: &Line) {
    push_field(text, "", Some(InFile::of(line)));
}

/// Appends `prefix` and the value as JSON, if there is one.
fn push_field(text: &mut Vec<u8>, prefix: &str, value: Option<impl Serialize>) {
    let Some(value) = value else { return };
    text.extend_from_slice(prefix.as_bytes());
    // Nothing in a line can't be said in JSON, and there is room in memory.
    let _ = serde_json::to_writer(text, &value);
}

fn exactly<S: Serializer>(at: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(at)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// A log whose lines nobody writes.
    fn unwritten() -> (AuditLog, mpsc::UnboundedReceiver<Line>, Arc<Backlog>) {
        let ((lines, queued), backlog) = (mpsc::unbounded_channel(), Arc::<Backlog>::default());
        (AuditLog(Some(Queue { lines, backlog: Arc::clone(&backlog) })), queued, backlog)
    }

    #[test]
    fn calls_wait_once_the_queued_lines_have_too_many_bytes() {
        let (log, mut lines, backlog) = unwritten();
        let delete = roo_kv::Op::DeletePrefix { prefix: "k".repeat(1000) };
        let txn = roo_kv::Txn { success: vec![delete; 60], ..Default::default() };
        let mut calls = 0;
        while log.capacity().now_or_never().is_some() {
            let mut request =
                axum::http::Request::post("/roo/v1/txn").body(axum::body::Body::empty()).expect("a request");
            let _left_by_its_caller = log.begin(&mut request, SocketAddr::from(([127, 0, 0, 1], 9)), "ci".into());
            request.extensions().get::<Steps>().expect("a place").begin(&txn);
            calls += 1;
            assert!(calls <= backlog::BYTES_MAX / 60_000 + 1, "{calls} lines of 60 kB are queued");
        }
        let mut waiting = std::pin::pin!(log.capacity());
        assert!(waiting.as_mut().now_or_never().is_none());
        backlog.remove(lines.try_recv().expect("a line").bytes());
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn a_line_of_the_log_is_json_with_the_fields_that_are_known() {
        let write = Write::of(&put("/a"), SocketAddr::from(([127, 0, 0, 1], 9)));
        let (at, who, told) = (Timestamp::UNIX_EPOCH, "c\"i".into(), Told::default());
        let mut lines = [Line { at, who, write, told, status: 200, code: None, revision: None }];
        let logged = |lines: &[Line]| String::from_utf8(text(lines, push_for_log)).expect("text");
        let expected = |session: &str, rest: &str| {
            let start = r#"{"timestamp":"1970-01-01T00:00:00.000000Z","level":"INFO","message":"write","who":"c\"i","#;
            let call = r#""remote":"127.0.0.1:9","method":"PUT","path":"/a","#;
            [start, session, call, rest, r#","target":"roo::audit"}"#, "\n"].concat()
        };
        assert_eq!(logged(&lines), expected("", r#""status":200"#));
        lines[0].write.session = Some("s".into());
        lines[0].told = Told { ops: Some(1), changes: vec!["put \n".into()], succeeded: Some(true) };
        (lines[0].code, lines[0].revision) = (Some("busy"), Some(7));
        let rest = r#""ops":1,"changes":["put \n"],"succeeded":true,"status":200,"code":"busy","revision":7"#;
        assert_eq!(logged(&lines), expected(r#""session":"s","#, rest));
    }

    fn put(path: &str) -> Request {
        axum::http::Request::put(path).body(axum::body::Body::empty()).expect("a request")
    }

    #[test]
    fn no_more_of_a_path_is_noted_than_a_key_can_have() {
        let remote = SocketAddr::from(([127, 0, 0, 1], 9));
        let noted = |key: &str| Write::of(&put(&format!("/roo/v1/kv/{key}")), remote).path;
        let longest = "%78".repeat(roo_kv::KEY_BYTES_MAX);
        assert!(noted(&longest).ends_with(&longest));
        assert_eq!(noted(&longest.repeat(2)).len(), PATH_CHARS_MAX);
    }

    #[tokio::test]
    async fn a_line_that_waits_for_room_is_not_lost_with_its_caller() {
        let (log, mut lines, backlog) = unwritten();
        let begin = |who: &str| log.begin(&mut put("/roo/v1/kv/a"), SocketAddr::from(([127, 0, 0, 1], 9)), who.into());
        let response = Response::new(axum::body::Body::empty());
        begin("first").end(&response).await;
        backlog.add(backlog::BYTES_MAX);
        drop(begin("second").end(&response));
        drop(begin("third"));
        for (who, status) in [("first", 200), ("second", 200), ("third", 499)] {
            let line = lines.recv().await.expect("a line");
            assert_eq!((&*line.who, line.status), (who, status));
        }
    }

    #[test]
    fn a_caller_that_leaves_does_not_hide_what_its_transaction_changes() {
        let (log, mut lines, _) = unwritten();
        let mut request = axum::http::Request::post("/roo/v1/txn").body(axum::body::Body::empty()).expect("a request");
        let pending = log.begin(&mut request, SocketAddr::from(([127, 0, 0, 1], 9)), "ci".into());
        let txn = roo_kv::Txn { success: vec![roo_kv::Op::DeletePrefix { prefix: "a/".into() }], ..Default::default() };
        request.extensions().get::<Steps>().expect("a place").begin(&txn);
        drop((request, pending));
        let line = lines.try_recv().expect("a line");
        assert_eq!((line.status, line.told.succeeded), (499, None));
        assert_eq!(line.told.changes, ["delete-prefix a/"]);
    }

    #[tokio::test]
    async fn a_file_that_is_moved_away_is_begun_anew() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("audit.log");
        let log = AuditLog::start(&Audit::File(path.clone()));
        let remote = SocketAddr::from(([127, 0, 0, 1], 9));
        let begin = |who: &str| log.begin(&mut put("/roo/v1/kv/a?prev=1"), remote, who.into());
        let line = async || loop {
            match std::fs::read_to_string(&path) {
                Ok(text) if text.ends_with('\n') => break text,
                _ => tokio::time::sleep(std::time::Duration::from_millis(5)).await,
            }
        };
        let response = || {
            let mut response = Response::new(axum::body::Body::empty());
            response.headers_mut().insert(REVISION, 7.into());
            response
        };
        begin("ci").end(&response()).await;
        let first: serde_json::Value = serde_json::from_str(&line().await).expect("JSON");
        assert_eq!((first["who"].as_str(), first["revision"].as_u64()), (Some("ci"), Some(7)), "{first}");
        assert_eq!(first["path"], "/roo/v1/kv/a", "parameters are never noted");
        std::fs::rename(&path, dir.path().join("audit.1")).expect("moved");
        begin("root").end(&response()).await;
        assert!(line().await.contains("root"));
        std::fs::rename(&path, dir.path().join("audit.2")).expect("moved");
        drop(begin("gone"));
        let left = line().await;
        assert!(left.contains("gone") && left.contains("499"), "{left}");
    }
}
