//! Cross-origin requests (Fetch Standard, "CORS protocol").

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, VARY,
};
use http::{HeaderValue, Response, StatusCode};
use roo_route::policy;

use super::{Decision, Policy};
use crate::codec::Request;
use crate::message::cors::{self, preflight_method};
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;

const ORIGIN_DENIED: Refusal = Refusal {
    status: StatusCode::FORBIDDEN,
    reason: "cors-origin-denied",
    message: "this origin may not send cross-origin requests",
};

struct Cors {
    settings: policy::Cors,
    allows_any_origin: bool,
    /// `None` allows what a preflight asks for: browsers ignore `*` in a request with credentials.
    methods: Option<HeaderValue>,
    headers: Option<HeaderValue>,
    expose_headers: Option<HeaderValue>,
    credentials: bool,
    max_age: Option<u64>,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    entry.route.settings().cors.as_deref().map(of)
}

pub(super) fn of(cors: &policy::Cors) -> Box<dyn Policy> {
    let allows_any_origin = cors.origins.iter().any(|origin| origin == "*");
    Box::new(Cors {
        settings: cors.clone(),
        allows_any_origin,
        methods: joined(&cors.methods).filter(|_| !cors.methods.iter().any(|method| method == "*")),
        headers: joined(&cors.headers).filter(|_| !cors.headers.iter().any(|name| name == "*")),
        expose_headers: joined(&cors.expose_headers),
        credentials: cors.credentials && !allows_any_origin,
        max_age: cors.max_age.map(|age| age.as_secs()),
    })
}

impl Policy for Cors {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let origins = listed(&self.settings.origins);
        explainer.effect("cors", format!("answers preflights and allows the origins {origins}"));
        if preflight_method(explainer.request).is_some() {
            let is_allowed = self.allowed_origin(explainer.request).is_some();
            explainer.answer(if is_allowed { StatusCode::NO_CONTENT } else { ORIGIN_DENIED.status });
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if preflight_method(context.request).is_none() {
            return Decision::Continue;
        }
        Decision::Reply(match self.allowed_origin(context.request) {
            Some(_) => LocalReply { response: Box::new(self.preflight(context)), reason: None },
            None => context.refuse(&ORIGIN_DENIED),
        })
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        // The service must not allow more than the route.
        response.headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        response.headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        if !self.allows_any_origin {
            response.vary("Origin");
        }
        let Some(origin) = self.allowed_origin(context.request) else { return };
        response.headers.append(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        if self.credentials {
            response.headers.append(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        if let Some(names) = &self.expose_headers {
            response.headers.set(ACCESS_CONTROL_EXPOSE_HEADERS, names.clone());
        }
    }
}

impl Cors {
    /// The value of `Access-Control-Allow-Origin`.
    fn allowed_origin(&self, request: &Request<'_>) -> Option<HeaderValue> {
        if self.allows_any_origin {
            return Some(HeaderValue::from_static("*"));
        }
        let origin = std::str::from_utf8(cors::origin(request)?).ok()?;
        if self.settings.allows(origin) { HeaderValue::from_bytes(origin.as_bytes()).ok() } else { None }
    }

    fn preflight(&self, context: &RequestContext<'_>) -> Response<Bytes> {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        for (allowed, asked, allow) in [
            (&self.methods, ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_ALLOW_METHODS),
            (&self.headers, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_ALLOW_HEADERS),
        ] {
            let echoed = || HeaderValue::from_bytes(context.original_header(&asked).next()?).ok();
            if let Some(value) = allowed.clone().or_else(echoed) {
                headers.insert(allow, value);
            }
        }
        if let Some(seconds) = self.max_age {
            headers.insert(ACCESS_CONTROL_MAX_AGE, seconds.into());
        }
        headers.insert(VARY, HeaderValue::from_static("Access-Control-Request-Method, Access-Control-Request-Headers"));
        response
    }
}

/// `None` for an empty list.
fn joined(items: &[impl AsRef<str>]) -> Option<HeaderValue> {
    let text = items.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| !items.is_empty())
}
