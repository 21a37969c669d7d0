//! Wakes a scaled service. It runs after all policies of the route, so a request that they refuse wakes nothing.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, REFRESH, RETRY_AFTER, USER_AGENT};
use http::{HeaderValue, Response, StatusCode};

use super::{Decision, Policy};
use crate::codec::Kind;
use crate::forward::wake::{self, BRIEF_WAIT, WakeError};
use crate::message::failure::Refusal;
use crate::message::local_reply::Form;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::router::metrics::WaitReason;
use crate::upstream::scaled::RouteServices;

const STARTING: Refusal =
    Refusal { status: StatusCode::SERVICE_UNAVAILABLE, reason: "service-starting", message: "the service is starting" };

const NOT_STARTED: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "service-not-started",
    message: "the service did not start",
};

const WAITING_PAGE: &str = "<!doctype html><html lang=en><meta charset=utf-8>\
    <meta name=viewport content=\"width=device-width\"><meta name=color-scheme content=\"light dark\"><title>Starting</title>\
    <body style=\"font-family:system-ui,sans-serif;text-align:center;margin-top:30vh\">\
    <h1>Starting…</h1><p>This site was asleep. The page reloads when it is ready.\n";

pub(in crate::pipeline) struct Wake;

impl Policy for Wake {
    /// The state of a scaled service is explained with its instances.
    fn explain(&self, _: &mut Explainer<'_>) {}

    fn wait_reason(&self) -> Option<WaitReason> {
        Some(WaitReason::Wake)
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let (worker, entry) = (&context.client.worker, context.entry);
        let Some(found) = wake::services(worker, entry) else { return Decision::Continue };
        if is_monitor(context, &found) {
            let open = wake::begin_monitor(found.clone());
            if !wake::is_ready(worker, entry) {
                return match wake::failure(&found) {
                    None => Decision::Reply(scaled_to_zero_reply()),
                    Some(error) if error.yields_to_standby(entry) => Decision::Continue,
                    Some(error) => Decision::Reply(refusal(context, &error)),
                };
            }
            context.keep(open);
            return Decision::Continue;
        }
        context.keep(wake::begin(worker, entry));
        if wake::is_ready(worker, entry) {
            return Decision::Continue;
        }
        Decision::Wait(Box::pin(async move {
            let ready = wake::ready(worker, entry);
            let outcome = if is_browser(context) {
                tokio::time::timeout(BRIEF_WAIT, ready).await.ok().or_else(|| wake::failure(&found).map(Err))
            } else {
                Some(ready.await)
            };
            match outcome.ok_or_else(|| waiting_page(context))? {
                Err(error) if !error.yields_to_standby(entry) => Err(refusal(context, &error)),
                _ => Ok(()),
            }
        }))
    }
}

fn is_monitor(context: &RequestContext<'_>, found: &RouteServices) -> bool {
    let name = USER_AGENT;
    let Some(agent) = context.original_header(&name).next() else { return false };
    let is_named = |monitor: &String| {
        !monitor.is_empty() && agent.windows(monitor.len()).any(|part| part.eq_ignore_ascii_case(monitor.as_bytes()))
    };
    found.services.iter().any(|service| service.settings.load().monitors.iter().any(is_named))
}

/// Whether the request is for a page that a browser can reload without losing anything.
fn is_browser(context: &RequestContext<'_>) -> bool {
    context.request.method == "GET" && Form::accepted(context.request.fields.of_kind(Kind::Accept).next()) == Form::Html
}

/// The response to a monitor. The request is never forwarded.
fn scaled_to_zero_reply() -> LocalReply {
    let mut response = Response::new(Bytes::from_static(b"the service is asleep\n"));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    LocalReply { response: Box::new(response), reason: None }
}

fn waiting_page(context: &RequestContext<'_>) -> LocalReply {
    let mut reply = context.refuse(&STARTING);
    *reply.response.body_mut() = Bytes::from_static(WAITING_PAGE.as_bytes());
    reply.response.headers_mut().insert(REFRESH, HeaderValue::from_static("1"));
    reply.response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    reply
}

fn refusal(context: &RequestContext<'_>, error: &WakeError) -> LocalReply {
    let refusal = if matches!(error, WakeError::NotStarted { .. }) { &NOT_STARTED } else { &STARTING };
    let mut reply = context.refuse_with_message(refusal, &error.to_string());
    reply.response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("5"));
    reply
}
