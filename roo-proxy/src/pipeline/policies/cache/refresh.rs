//! Repeats a request in the background while its client gets the expired response (RFC 5861 §3).

use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use http::header::{IF_RANGE, RANGE};
use tokio::time::Instant;

use super::body::Source;
use super::miss::{Miss, Received, Sent};
use crate::codec::{Fields, Framing, Request, Response};
use crate::forward::{Body, Downstream, FinalHead, More, Outgoing, RequestEdits, Routed, send, wake};
use crate::message::failure::Failure;
use crate::message::request_id::RequestId;
use crate::pipeline::context::RequestContext;
use crate::router::Entry;
use crate::router::target::Target;
use crate::worker::client::Client;
use crate::worker::request_record::Record;

pub(super) fn spawn(context: &mut RequestContext<'_>, record: &Record, miss: Miss) {
    let Some((client, entry)) = record.owners() else { return };
    let mut edits = RequestEdits {
        path: context.edits.path.clone(),
        headers: context.edits.headers.clone(),
        script: context.edits.script.take(),
        affinity: context.edits.affinity.take(),
        has_fallback: true,
        ..RequestEdits::default()
    };
    edits.headers.remove(RANGE);
    edits.headers.remove(IF_RANGE);
    miss.set_conditions(&mut edits.headers);
    let request = context.request;
    let (version, authority, path) = (request.version, request.authority.map(String::from), request.path.to_string());
    let headers: Vec<_> = request
        .fields
        .iter()
        .map(|field| (String::from_utf8_lossy(field.name).into_owned(), field.value.to_vec()))
        .collect();
    tokio::task::spawn_local(async move {
        let fields = Fields::of(headers.iter().map(|(name, value)| (name.as_str(), &value[..])));
        let (authority, path) = (authority.as_deref(), path.as_str().into());
        let request = Request { method: "GET", version, scheme: None, authority, path, fields, framing: Framing::None };
        // `send` has reported a failure, and the next request tries again.
        fetch(&client, entry, &request, &edits, miss).await;
    });
}

async fn fetch(
    client: &Rc<Client>,
    entry: Arc<Entry>,
    request: &Request<'_>,
    edits: &RequestEdits,
    miss: Miss,
) -> Option<()> {
    let (worker, id, target) = (&client.worker, RequestId::new(), Target::of(request, &client.recent).ok()?);
    let _in_use = wake::begin(worker, &entry);
    let mut outgoing = Outgoing::new(client, request, &target, &id, None, None, Instant::now());
    outgoing.edits = Some(edits);
    let has_changed = || !worker.shared.routes.load().is_current(&entry);
    let routed = Routed { entry: &entry, has_changed: &has_changed };
    let mut answered =
        send(worker, &outgoing, &routed, &mut NoClient, &mut Body::untouched(false, true), &mut None).await.ok()?;
    if answered.read(false).is_err() {
        answered.repair_or_report(&entry, false).ok()?;
    }
    let FinalHead { mut response, framing, reusable } = answered.read(false).ok()?;
    client.drop_alt_svc(&mut response);
    let sent = Sent { worker, entry: &entry, target: &target, request, edits: &edits.headers };
    let (_, received) = miss.receive(&sent, &response, framing, &answered);
    drop(response);
    match received {
        Received::Body(fill) => {
            drop(fill.start(Source::new(worker.clone(), entry.clone(), answered, framing, reusable)))
        }
        Received::Pass | Received::Stored(_) => answered.discard(worker, framing, reusable),
    }
    Some(())
}

struct NoClient;

impl Downstream for NoClient {
    fn poll_body(&mut self, _: &mut Context<'_>, _: &mut BytesMut) -> Poll<Result<More, Failure>> {
        Poll::Ready(Ok(More::No))
    }

    fn poll_gone(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }

    fn interim(&mut self, _: &Response<'_>) {}
}
