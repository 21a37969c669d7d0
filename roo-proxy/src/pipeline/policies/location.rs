//! `rewrite_location`: turns the upstream's own URLs in `Location` and `Refresh` into public ones.

use http::HeaderValue;
use http::header::{HOST, LOCATION, REFRESH};
use roo_route::Scheme;

use super::Policy;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;
use crate::router::rewrite::public_path;
use crate::router::spelling::below;
use crate::upstream::address::Address;
use crate::upstream::instance::Instance;

struct RewriteLocation;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    entry.route.settings().rewrite_location.then(|| Box::new(RewriteLocation) as _)
}

impl Policy for RewriteLocation {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer.response_effect(
            "rewrite_location",
            "turns the service's own URLs in Location and Refresh into public ones",
        );
    }

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let Some(instance) = response.instance else { return };
        // That setting changes the path of `Location` afterwards.
        let strips = context.entry.route.settings().strip_prefix.on().is_some_and(|strip| strip.location);
        let keeps_path = strips && !context.entry.prefix().is_root();
        for name in [LOCATION, REFRESH] {
            let changed = response.header(&name).next().and_then(|value| {
                let value = std::str::from_utf8(value).ok()?;
                let (before, url) = value.split_at(if name == REFRESH { refresh_url(value)? } else { 0 });
                let url = public(url, context, instance, keeps_path && name == LOCATION)?;
                HeaderValue::from_bytes(format!("{before}{url}").as_bytes()).ok()
            });
            if let Some(value) = changed {
                response.headers.set(name, value);
            }
        }
    }
}

/// Where the URL starts in `5; url='/next'`.
fn refresh_url(value: &str) -> Option<usize> {
    let after = &value[value.to_ascii_lowercase().find("url")? + 3..];
    let url = after.trim_start().strip_prefix('=')?.trim_start().trim_start_matches(['\'', '"']);
    Some(value.len() - url.len())
}

/// `None` for a relative URL, one of another site, and a path outside the destination's.
fn public(url: &str, context: &RequestContext<'_>, instance: &Instance, keeps_path: bool) -> Option<String> {
    let host = std::str::from_utf8(&context.target.field).ok()?;
    let mut names_upstream = false;
    let (origin, target) = match url.split_once("//") {
        Some((scheme @ ("http:" | "https:" | ""), rest)) => {
            let (authority, target) = rest.split_at(rest.find(['/', '?', '#', '\'', '"']).unwrap_or(rest.len()));
            names_upstream = !authority.eq_ignore_ascii_case(host);
            if names_upstream && !is_upstream(scheme, authority, context, instance) {
                return None;
            }
            let is_https =
                context.is_https() || scheme == "https:" && !names_upstream && means_https(context, instance);
            (format!("{}://{host}", if is_https { "https" } else { "http" }), target)
        }
        _ => (String::new(), Some(url).filter(|url| url.starts_with('/'))?),
    };
    if keeps_path {
        return Some(origin + target);
    }
    let (path, query) = target.split_at(target.find(['?', '#', '\'', '"']).unwrap_or(target.len()));
    let is_stripped = context.entry.route.settings().strip_prefix.is_on();
    let prefix = context.entry.stripped_prefix().map_or("", |prefix| prefix.without_final_slash());
    let path = format!("{prefix}{}", below(path, &instance.upstream.destination.path)?);
    let path = (names_upstream && !is_stripped).then(|| before_rewrite(&path, context)).flatten().unwrap_or(path);
    // Without the base path, `/base//evil.example` would name another host.
    let path = if origin.is_empty() {
        path.trim_start_matches(['/', '\\', '\t'])
    } else {
        path.strip_prefix('/').unwrap_or(&path)
    };
    Some(format!("{origin}/{path}{query}"))
}

/// Whether `https://` with the public host sends the visitor to HTTPS. On a site that has only HTTP, an HTTPS upstream
/// merely repeats the scheme of Roo's request.
fn means_https(context: &RequestContext<'_>, instance: &Instance) -> bool {
    instance.upstream.destination.scheme != Scheme::Https
        || context.client.worker.shared.routes.load().serves(&context.target.host, Scheme::Https)
}

/// The public path for one of the upstream's, if the rule's rewrite only replaces the start of a path.
fn before_rewrite(path: &str, context: &RequestContext<'_>) -> Option<String> {
    let [rewrite] = &context.entry.route.settings().rewrites[..] else { return None };
    let changed = context.edits.path.as_deref().filter(|_| !rewrite.to.contains('$'))?;
    let [sent, changed] = [&*context.request.path, changed].map(|it| it.split_once('?').map_or(it, |(path, _)| path));
    public_path(context.entry, sent, changed, if path.is_empty() { "/" } else { path })
}

/// Whether it names the instance: by the `Host` that the rule sets, or with the instance's port by its address, the
/// destination's host or the public host.
fn is_upstream(scheme: &str, authority: &str, context: &RequestContext<'_>, instance: &Instance) -> bool {
    let is_sent = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(authority.as_bytes());
    if context.edits.headers.added().any(|(name, value)| name == HOST && is_sent(value)) {
        return true;
    }
    let destination = &instance.upstream.destination;
    let Address::Ip(address) = &instance.address else { return false };
    let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok()),
        None => (authority, Some(if scheme == "https:" { 443 } else { 80 })),
    };
    let names = [destination.host.to_string(), context.target.host.to_string(), address.ip().to_string()];
    let is_named = |name: &String| name.eq_ignore_ascii_case(host) || name == host.trim_matches(['[', ']']);
    port == Some(address.port()) && names.iter().any(is_named)
}
