//! Forward auth: another service decides about each request.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderName, HeaderValue, Response, StatusCode, Version};
use roo_route::policy::{ForwardAuth, ServiceUrl};

use super::{REQUIRED, unavailable};
use crate::codec::{Kind, normalized};
use crate::forward::subrequest::{Subrequest, SubrequestClient};
use crate::message::failure::{Failure, Refusal};
use crate::message::local_reply::ROO_ERROR;
use crate::message::path::has_parent_segment;
use crate::message::{cookie, grpc};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::{Decision, Policy};
use crate::pipeline::response::ResponseHead;
use crate::pipeline::routing::DOT_SEGMENT;
use crate::router::Entry;

const DENIED: Refusal = Refusal { status: StatusCode::FORBIDDEN, reason: "auth-denied", message: "access is denied" };

/// Room for a login page.
const BODY_BYTES_MAX: usize = 256 * 1024;

/// Where Authelia, Authentik, oauth2-proxy and others name the user.
const USER_HEADERS: [&str; 5] =
    ["remote-user", "x-authentik-username", "x-auth-request-user", "x-forwarded-user", "x-auth-request-email"];

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let auth = entry.route.settings().auth.as_ref()?;
    let compile = |settings: &ForwardAuth| Forward {
        client: SubrequestClient::new(entry, &settings.url.destination),
        url: settings.url.destination.to_string().into(),
        service: settings.url.clone(),
        copy_headers: settings.copy_headers.clone(),
        timeout: auth.timeout_of(settings),
    };
    let services: Vec<Forward> = auth.services().map(compile).collect();
    (!services.is_empty()).then(|| Box::new(Services(services)) as Box<dyn Policy>)
}

/// Each must allow the request.
struct Services(Vec<Forward>);

struct Forward {
    client: SubrequestClient,
    /// For events and logs.
    url: Arc<str>,
    service: ServiceUrl,
    copy_headers: Vec<HeaderName>,
    timeout: Duration,
}

/// Cookies that the auth service set while it allowed the request, such as a refreshed session.
struct SessionCookies(Vec<HeaderValue>);

impl Policy for Services {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        if has_parent_segment(explainer.url.target) {
            explainer.effect("auth.forward", format!("answers 400: {DOT_SEGMENT}"));
            return explainer.end(Err(DOT_SEGMENT));
        }
        for Forward { service, .. } in &self.0 {
            explainer.effect("auth.forward", format!("passes only if {service} answers 2xx"));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        // The auth service may let `/public/…` pass, while the upstream resolves `/public/../admin`.
        if has_parent_segment(context.path_and_query()) {
            return Decision::Reply(context.fail(DOT_SEGMENT));
        }
        Decision::Wait(Box::pin(async move {
            for service in &self.0 {
                service.ask(context).await?;
            }
            Ok(())
        }))
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        for cookie in context.kept::<SessionCookies>().into_iter().flat_map(|cookies| &cookies.0) {
            response.headers.append(SET_COOKIE, cookie.clone());
        }
    }
}

impl Forward {
    async fn ask(&self, context: &mut RequestContext<'_>) -> Result<(), LocalReply> {
        let subrequest = Subrequest {
            path_and_query: &self.service.path_and_query,
            headers: self.headers(context),
            id: context.id,
            timeout: self.timeout,
            body_bytes_max: BODY_BYTES_MAX,
        };
        match self.client.send(&context.client.worker, subrequest).await {
            Ok(response) if response.status().is_success() => {
                self.allow(context, &response);
                Ok(())
            }
            Ok(response) if response.status().as_u16() < 500 => Err(refuse(context, response)),
            Ok(_) => {
                let failure = Failure::InvalidResponse { why: "the auth service responded with a 5xx status" };
                context.client.worker.report_failure(context.entry, &self.url, failure);
                Err(unavailable(context))
            }
            Err(_) => Err(unavailable(context)),
        }
    }

    /// The client's end-to-end headers, and Roo's own description of the request. No forwarding header of the client or
    /// of a trusted proxy is passed on: the auth service chooses its rules by them.
    fn headers(&self, context: &RequestContext<'_>) -> Vec<(HeaderName, HeaderValue)> {
        let request = context.request;
        let peer = &context.client.peer;
        let passed = request.fields.iter().filter(|field| match field.kind {
            Kind::Accept | Kind::Authorization | Kind::TraceParent | Kind::TraceState => true,
            Kind::EndToEnd => !self.is_asserted(field.name) && !request.fields.is_nominated(field.name),
            // Authelia takes a password from here if the upstream needs `Authorization` for itself.
            Kind::Hop => field.name.eq_ignore_ascii_case(b"proxy-authorization") && field.value.starts_with(b"Basic "),
            _ => false,
        });
        // The verified claims of a JWT replace the client's headers, as they do for the upstream.
        let claims = &context.edits.headers;
        let passed = passed.filter(|field| !claims.removes(field.name));

        let mut headers = Vec::with_capacity(request.fields.len() + 11);
        headers.extend(claims.added().map(|(name, value)| (name.clone(), value.clone())));
        headers.extend(passed.filter_map(|field| {
            Some((HeaderName::from_bytes(field.name).ok()?, HeaderValue::from_bytes(field.value).ok()?))
        }));

        let mut add = |name, value: &[u8]| headers.extend(HeaderValue::from_bytes(value).map(|value| (name, value)));
        let cookies: Vec<_> = cookie::forwarded(request).collect();
        if !cookies.is_empty() {
            add(COOKIE, &cookies.join(&b"; "[..]));
        }

        let scheme = peer.client_scheme(&request.fields);
        let client = context.client_ip().to_string();
        // Normalised, so that `ADMIN.example.` cannot avoid a rule for `admin.example`.
        let host = match context.target.port.filter(|port| *port != scheme.default_port()) {
            Some(port) => format!("{}:{port}", context.target.host),
            None => context.target.host.to_string(),
        };
        for (name, value) in [
            ("x-forwarded-method", request.method),
            ("x-forwarded-proto", scheme.as_str()),
            ("x-forwarded-host", &host),
            ("x-forwarded-port", itoa::Buffer::new().format(context.target.port_of(scheme))),
            ("x-forwarded-uri", context.path_and_query()),
            ("x-forwarded-for", &client),
            ("x-real-ip", &client),
            // For services that were written for nginx's `auth_request`.
            ("x-original-method", request.method),
            ("x-original-uri", context.path_and_query()),
            ("x-original-url", &format!("{}://{host}{}", scheme.as_str(), context.path_and_query())),
        ] {
            add(HeaderName::from_static(name), value.as_bytes());
        }

        headers
    }

    /// Whether a header names the user or the original request, in any spelling.
    fn is_asserted(&self, name: &[u8]) -> bool {
        let starts_with = |prefix: &str| {
            let normal = |byte: &u8| normalized(*byte);
            name.iter().take(prefix.len()).map(normal).eq(prefix.as_bytes().iter().map(normal))
        };
        let mut identity = self.copy_headers.iter().map(HeaderName::as_str).chain(USER_HEADERS);
        starts_with("x-original-") || identity.any(|own| own.len() == name.len() && starts_with(own))
    }

    fn allow(&self, context: &mut RequestContext<'_>, response: &Response<Bytes>) {
        let headers = response.headers();
        // Also those that the response lacks: the client's own value must never reach the upstream.
        for name in &self.copy_headers {
            context.edits.headers.remove(name.clone());
        }
        for (name, value) in headers.iter().filter(|(name, _)| self.copy_headers.contains(name)) {
            context.edits.headers.append(name.clone(), value.clone());
        }
        if let Some(user) = USER_HEADERS.iter().filter_map(|name| headers.get(*name)).find(|user| !user.is_empty()) {
            context.user = Some(Rc::from(String::from_utf8_lossy(user.as_bytes())));
        }
        if headers.contains_key(SET_COOKIE) {
            let earlier = context.kept::<SessionCookies>().into_iter().flat_map(|cookies| &cookies.0);
            let all = earlier.chain(headers.get_all(SET_COOKIE)).cloned().collect();
            context.keep(SessionCookies(all));
        }
    }
}

/// Passes on the response of the auth service, which is usually a redirect to its login page.
fn refuse(context: &RequestContext<'_>, mut response: Response<Bytes>) -> LocalReply {
    let needs_login = response.status() == StatusCode::UNAUTHORIZED || response.status().is_redirection();
    let refusal = if needs_login { &REQUIRED } else { &DENIED };
    if context.request.version >= Version::HTTP_2 && grpc::is_call(&context.request.fields) {
        return context.refuse(refusal);
    }
    response.headers_mut().insert(ROO_ERROR, HeaderValue::from_static(refusal.reason));
    LocalReply { response: Box::new(response), reason: Some(refusal.reason) }
}
