//! Header edits and HSTS.

use http::header::{CACHE_CONTROL, LOCATION, STRICT_TRANSPORT_SECURITY};
use http::{HeaderName, HeaderValue, StatusCode};
use roo_route::policy::{HeaderRules, Hsts, duration_text};

use super::header_values::Templates;
use super::{Decision, Policy};
use crate::message::failure::Failure;
use crate::message::header_edits::{HeaderEdits, SharedEdits};
use crate::message::local_reply::ROO_ERROR;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;

const TOO_LONG: Failure = Failure::BadRequest { why: "the headers that the route copies are too long" };

struct EditHeaders {
    request: SharedEdits,
    response: SharedEdits,
    /// With HSTS, which is never sent over plain HTTP (RFC 6797 §7.2).
    https_response: Option<SharedEdits>,
    /// For customer domains, if HSTS has `includeSubDomains` or `preload`. Those would bind the customer's other names.
    alias_response: Option<SharedEdits>,
    /// They follow the other edits.
    request_templates: Option<Templates>,
    response_templates: Option<Templates>,
    response_defaults: Vec<(HeaderName, HeaderValue)>,
    /// With `auth.oidc`. A cached redirect to the provider would repeat after the login, and a cached logout page would
    /// end no session.
    keeps_no_store: bool,
    /// With `respond` and an edit of `Location`. That header is then the route's content, which a visitor who is refused
    /// must not see.
    has_fixed_location: bool,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings();
    if settings.headers.is_none() && !settings.hsts.is_on() {
        return None;
    }
    let mut headers = settings.headers.clone().unwrap_or_default();
    let response_defaults = headers.response.default.to_vec();
    let hsts = settings.hsts.on().and_then(hsts_value);
    let wide = settings.hsts.on().filter(|hsts| hsts.include_subdomains || hsts.preload);
    let alias_hsts = wide.and_then(|hsts| hsts_value(&Hsts { max_age: hsts.max_age, ..Hsts::default() }));
    let edits_location =
        headers.response.edits(&LOCATION) || response_defaults.iter().any(|(name, _)| name == LOCATION);
    Some(Box::new(EditHeaders {
        // Before the request's templates are taken out of its rules.
        response_templates: Templates::take_for_response(&mut headers.response, &headers.request),
        request_templates: Templates::take(&mut headers.request),
        request: prepare(&headers.request, None),
        response: prepare(&headers.response, None),
        https_response: hsts.map(|hsts| prepare(&headers.response, Some(hsts))),
        alias_response: alias_hsts.map(|hsts| prepare(&headers.response, Some(hsts))),
        response_defaults,
        keeps_no_store: entry.route.settings().oidc().is_some(),
        has_fixed_location: edits_location && settings.respond.is_some(),
    }))
}

impl Policy for EditHeaders {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let settings = explainer.entry.route.settings();
        if let Some(edits) = settings.headers.as_ref().and_then(|headers| described(&headers.request)) {
            explainer.effect("headers.request", edits);
        }
        if let Some(edits) = settings.headers.as_ref().and_then(|headers| described(&headers.response)) {
            explainer.response_effect("headers.response", edits);
        }
        if !self.response_defaults.is_empty() {
            let names = listed(&Vec::from_iter(self.response_defaults.iter().map(|(name, _)| name)));
            explainer.response_effect("headers.response.default", format!("sets {names} unless the upstream does"));
        }
        if let Some(age) = settings.hsts.on().map(|hsts| duration_text(hsts.max_age)) {
            explainer.response_effect("hsts", format!("tells browsers to use only HTTPS for {age}"));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        // Before the edits, so that a value can have a header that is then removed.
        let filled = self.request_templates.as_ref().map(|templates| (templates, templates.values(context)));
        context.edits.headers.extend(&self.request);
        match filled {
            Some((templates, Some(values))) => templates.apply(values, &mut context.edits.headers),
            Some((_, None)) => return Decision::Reply(context.fail(TOO_LONG)),
            None => {}
        }
        Decision::Continue
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let is_uncached = self.keeps_no_store
            && response.instance.is_none()
            && response.header(&CACHE_CONTROL).any(|value| value == b"no-store");
        let is_alias = || context.entry.key.as_ref().is_some_and(|key| !key.origin.host.matches(&context.target.host));
        let alias = self.alias_response.as_ref().filter(|_| is_alias());
        let https = alias.or(self.https_response.as_ref()).filter(|_| context.is_https());
        response.headers.extend(https.unwrap_or(&self.response));
        if let Some(templates) = &self.response_templates {
            templates
                .apply(templates.values(context).unwrap_or_else(|| templates.fixed_values()), &mut response.headers);
        }
        // An upstream's 304 may omit a header that its page had. A default would replace that header in the browser's cache.
        let is_revalidation = response.status == 304 && response.instance.is_some();
        for (name, value) in self.response_defaults.iter().filter(|_| !is_revalidation) {
            if response.instance.is_none() || response.header(name).next().is_none() {
                response.headers.set(name.clone(), value.clone());
            }
        }
        if is_uncached {
            response.headers.set(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        if self.has_fixed_location
            && let Some(respond) = &context.entry.route.settings().respond
        {
            undo_location_edit_unless_fixed(response, respond.status);
        }
    }
}

/// Gives any response but the route's fixed response its own `Location` back. For example, a 401 gets none, and a
/// redirect to a login page still leads there.
#[cold]
fn undo_location_edit_unless_fixed(response: &mut ResponseHead<'_>, fixed_status: StatusCode) {
    let original = |name: HeaderName| {
        let field = response.original.iter().find(|field| field.name.eq_ignore_ascii_case(name.as_ref()));
        field.and_then(|field| HeaderValue::from_bytes(field.value).ok())
    };
    let own_location = original(LOCATION);

    // A refusal or a redirect to a login page may have the same status. But the fixed response has neither header.
    let is_fixed = response.status == fixed_status.as_u16() && own_location.is_none() && original(ROO_ERROR).is_none();
    if is_fixed {
        return;
    }

    match own_location {
        Some(location) => response.headers.set(LOCATION, location),
        None => response.headers.remove(LOCATION),
    }
}

fn prepare(rules: &HeaderRules, hsts: Option<HeaderValue>) -> SharedEdits {
    let mut edits = HeaderEdits::default();
    if let Some(hsts) = hsts {
        edits.set(STRICT_TRANSPORT_SECURITY, hsts);
    }
    for name in &rules.remove {
        edits.remove(name.clone());
    }
    for (name, value) in &rules.set {
        edits.set(name.clone(), value.clone());
    }
    for (name, value) in &rules.add {
        edits.append(name.clone(), value.clone());
    }
    edits.into_shared()
}

/// The names of the edited headers, without their values.
fn described(rules: &HeaderRules) -> Option<String> {
    let edits: [(&str, Vec<_>); 3] = [
        ("removes", rules.remove.iter().collect()),
        ("sets", rules.set.iter().map(|(name, _)| name).collect()),
        ("adds", rules.add.iter().map(|(name, _)| name).collect()),
    ];
    let edits =
        edits.iter().filter(|(_, names)| !names.is_empty()).map(|(verb, names)| format!("{verb} {}", listed(names)));
    Some(edits.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

fn hsts_value(hsts: &Hsts) -> Option<HeaderValue> {
    let subdomains = if hsts.include_subdomains { "; includeSubDomains" } else { "" };
    let preload = if hsts.preload { "; preload" } else { "" };
    format!("max-age={}{subdomains}{preload}", hsts.max_age.as_secs()).try_into().ok()
}
