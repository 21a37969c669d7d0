//! Prefix stripping and rewrites.

use http::header::{LOCATION, SET_COOKIE};
use http::{HeaderName, HeaderValue, StatusCode};
use roo_route::PathPrefix;

use super::{Decision, Policy, redirect};
use crate::codec::{Kind, Request};
use crate::message::local_reply::Form;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::router::rewrite::rewritten;
use crate::router::spelling::below;

const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings();
    let stripped = entry.stripped_prefix().filter(|prefix| !prefix.is_root());
    let prefix = stripped.and_then(|prefix| HeaderValue::from_bytes(prefix.without_final_slash().as_bytes()).ok());
    let is_mount = stripped == Some(entry.prefix());
    settings.changes_path().then(|| Box::new(Rewrites { prefix, is_mount }) as _)
}

struct Rewrites {
    /// The prefix, if it is stripped.
    prefix: Option<HeaderValue>,
    /// Whether that is the rule's whole prefix, so that the upstream gets `/` for it.
    is_mount: bool,
}

impl Policy for Rewrites {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let settings = explainer.entry.route.settings();
        let prefix = explainer.entry.stripped_prefix();
        if let Some((strip, prefix)) = settings.strip_prefix.on().zip(prefix) {
            let location = if strip.location { "; adds it to Location" } else { "" };
            let cookies = if strip.cookie_path { "; adds it to cookie paths" } else { "" };
            let bare = prefix.without_final_slash();
            let redirect = self.is_mount.then(|| with_final_slash(explainer.request, prefix)).flatten();
            let effect = match &redirect {
                Some(location) => format!("answers 302 with the location {location}"),
                None if bare.is_empty() => "the rule has no prefix to remove".to_owned(),
                None => format!("removes {bare} and sends it as X-Forwarded-Prefix{location}{cookies}"),
            };
            explainer.effect("strip_prefix", effect);
            if redirect.is_some() {
                explainer.end(Ok(StatusCode::FOUND));
            }
        }

        let changed = rewritten(explainer.entry, explainer.url.target);
        if !settings.rewrites.is_empty() {
            let effect = match &changed {
                Ok(Some(target)) => format!("the upstream gets {target}"),
                Ok(None) => "does not apply to this path".to_owned(),
                Err(failure) => format!("answers 400: {failure}"),
            };
            explainer.effect("rewrite", effect);
        }

        match (changed, &mut explainer.forwarded) {
            (Ok(Some(target)), Ok(Some(path))) => *path = target,
            (Err(failure), _) => explainer.end(Err(failure)),
            _ => {}
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if let Some(prefix) = &self.prefix {
            if let Some(location) = with_final_slash(context.request, context.entry.prefix()).filter(|_| self.is_mount)
            {
                return Decision::Reply(redirect::reply(context, StatusCode::FOUND, location));
            }
            context.edits.headers.set(X_FORWARDED_PREFIX, prefix.clone());
        }
        let changed = match rewritten(context.entry, context.path_and_query()) {
            Ok(Some(target)) => context.set_path_and_query(target),
            Ok(None) => Ok(()),
            Err(failure) => Err(context.fail(failure)),
        };
        changed.map_or_else(Decision::Reply, |()| Decision::Continue)
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let strip = context.entry.route.settings().strip_prefix.on().filter(|_| self.prefix.is_some());
        let (Some(strip), Some(instance)) = (strip, response.instance) else { return };
        let prefix = context.entry.stripped_prefix().map_or("", PathPrefix::without_final_slash);
        let mount = Mount { prefix, base: &instance.upstream.destination.path };
        if strip.location {
            edit(response, LOCATION, |location| mount.location(location, &context.target.field));
        }
        if strip.cookie_path {
            edit(response, SET_COOKIE, |cookie| mount.cookie(cookie));
        }
    }
}

/// Where to send a browser that asks for the bare prefix: relative links of a page at `/app` would leave the prefix.
fn with_final_slash(request: &Request<'_>, prefix: &PathPrefix) -> Option<String> {
    let query = request
        .path
        .strip_prefix(prefix.without_final_slash())
        .filter(|rest| rest.is_empty() || rest.starts_with('?'))?;
    let is_page = request.method == "GET" && Form::accepted(request.fields.of_kind(Kind::Accept).next()) == Form::Html;
    is_page.then(|| format!("{prefix}{query}"))
}

/// Replaces the values of a header for which `change` returns a new one.
fn edit(response: &mut ResponseHead<'_>, name: HeaderName, change: impl Fn(&str) -> Option<String>) {
    let changed = |value: &[u8]| {
        let new = std::str::from_utf8(value).ok().and_then(&change);
        HeaderValue::from_bytes(new.as_ref().map_or(value, String::as_bytes)).ok()
    };
    let values: Vec<HeaderValue> = response.header(&name).filter_map(changed).collect();
    if !values.is_empty() {
        response.headers.remove(name.clone());
    }
    for value in values {
        response.headers.append(name.clone(), value);
    }
}

/// The upstream's path `base` is the client's path `prefix`. Neither has a final slash.
struct Mount<'a> {
    prefix: &'a str,
    base: &'a str,
}

impl Mount<'_> {
    /// For an absolute path, or a URL of the client's `host`.
    fn location(&self, location: &str, host: &[u8]) -> Option<String> {
        let schemes = [("https://", ":443"), ("http://", ":80"), ("//", "")];
        let start = match schemes.iter().find(|(scheme, _)| location.starts_with(scheme)) {
            Some((scheme, default_port)) => {
                let authority = location[scheme.len()..].split(['/', '?', '#']).next()?;
                let [named, own] =
                    [authority.as_bytes(), host].map(|it| it.strip_suffix(default_port.as_bytes()).unwrap_or(it));
                named.eq_ignore_ascii_case(own).then_some(scheme.len() + authority.len())?
            }
            None => location.starts_with('/').then_some(0)?,
        };
        let (origin, target) = location.split_at_checked(start)?;
        let (path, query) = target.split_at(target.find(['?', '#']).unwrap_or(target.len()));
        Some(format!("{origin}{}{}{query}", self.prefix, below(path, self.base)?))
    }

    fn cookie(&self, cookie: &str) -> Option<String> {
        // Browsers accept these only with `Path=/`.
        if cookie.starts_with("__Host-") {
            return None;
        }
        let (pair, attributes) = cookie.split_once(';')?;
        let attribute = |text: &str| {
            let path = text.split_once('=').filter(|(name, _)| name.trim().eq_ignore_ascii_case("path"));
            match path.and_then(|(_, path)| below(path.trim(), self.base)) {
                Some(rest) => format!("; Path={}{}", self.prefix, if rest == "/" { "" } else { rest }),
                None => format!(";{text}"),
            }
        };
        Some(attributes.split(';').map(attribute).fold(pair.to_owned(), |cookie, attribute| cookie + &attribute))
    }
}
