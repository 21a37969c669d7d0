//! Serves static files from a published site or a directory. It runs last, in place of the upstream or before it.

mod body;
mod conditions;
mod disk;
mod guard;
mod listing;
mod response;
pub(super) mod script;
mod search;
mod source;

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use http::header::{ALLOW, CACHE_CONTROL, UPGRADE};
use http::{HeaderValue, StatusCode};

use self::disk::Disk;
pub(super) use self::disk::Kind;
pub(super) use self::guard::Guard;
use self::response::Presentation;
use self::search::{Found, Role};
use self::source::Source;
use super::{Decision, Policy, redirect};
use crate::codec::items;
use crate::fields::keys;
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::response::ResponseHead;
use crate::route::RouteDocument;
use crate::route::files::FileSource;
use crate::route::files::directory::DiskError;
use crate::route::files::media_type::{MediaType, MediaTypes};
use crate::route::files::path::requested;
use crate::router::Entry;
use crate::router::index::AMBIGUOUS_PATH;
use crate::router::spelling::below;

const NOT_FOUND: Refusal =
    Refusal { status: StatusCode::NOT_FOUND, reason: "file-not-found", message: "there is no such file" };

const NOT_READABLE: Refusal =
    Refusal { status: StatusCode::FORBIDDEN, reason: "file-not-readable", message: "the file cannot be read" };

const WRONG_METHOD: Refusal = Refusal {
    status: StatusCode::METHOD_NOT_ALLOWED,
    reason: "method-not-allowed",
    message: "files are served only for GET and HEAD",
};

const UNAVAILABLE: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "files-unavailable",
    message: "the files of this site are not available",
};

/// `files.try` of a site, unless it is set.
const CLEAN_URLS: &str = "{path}.html";

pub(super) struct Files {
    source: FileSource,
    /// `None` for a site.
    disk: Option<Disk>,
    /// Whether the source is `files.root`, so that a request without a file is forwarded.
    has_upstream: bool,
    index: Vec<String>,
    tries: Vec<String>,
    lists: bool,
    /// Without the first slash, as `not_found` and `immutable`.
    fallback: Option<String>,
    not_found: String,
    immutable: Vec<String>,
    types: MediaTypes,
    guard: Guard,
    /// Whether the log already says why the source is unavailable.
    is_reported: AtomicBool,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    Some(Box::new(Files::of(entry)?))
}

impl Policy for Files {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let (source, field) = (&self.source, if self.has_upstream { "files.root" } else { "files" });
        if matches!(explainer.request.method, "GET" | "HEAD") {
            let rest = match &self.fallback {
                _ if self.has_upstream => "; a request for a missing one is forwarded".to_owned(),
                Some(path) => format!("; browsers get /{path} for a missing one"),
                None => String::new(),
            };
            let tries =
                if self.tries.is_empty() { String::new() } else { format!(", also as {}", listed(&self.tries)) };
            explainer.effect(field, format!("serves the files of {source}{tries}{rest}"));
        } else if self.has_upstream {
            explainer.effect(field, format!("serves the files of {source} only for GET and HEAD"));
        } else {
            explainer.effect(field, format!("answers 405: {}", WRONG_METHOD.message));
            explainer.refuse(&WRONG_METHOD);
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        decide(self.serve(context))
    }

    /// A lifetime from `headers.response` is meant for the files, and would make caches keep an error.
    fn on_response(&self, _context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let is_lifetime = |item: &[u8]| {
            let item = item.to_ascii_lowercase();
            item.starts_with(b"max-age") || item.starts_with(b"s-maxage")
        };
        if response.status >= 400
            && response.instance.is_none()
            && response.header(&CACHE_CONTROL).flat_map(items).any(is_lifetime)
        {
            response.headers.set(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
    }
}

/// Waits only if `future` is not ready at once.
pub(super) fn decide<'a>(future: impl Future<Output = Result<(), LocalReply>> + 'a) -> Decision<'a> {
    let mut future = Box::pin(future);
    match future.as_mut().now_or_never() {
        Some(Ok(())) => Decision::Continue,
        Some(Err(reply)) => Decision::Reply(reply),
        None => Decision::Wait(future),
    }
}

impl Files {
    pub(super) fn of(entry: &Entry) -> Option<Files> {
        let route = &entry.route;
        let (source, has_upstream) = (source_of(route)?, route.files().is_none());
        let relative = |path: String| path.trim_start_matches('/').to_owned();
        Some(Files {
            source: source.clone(),
            disk: source.directory().map(Disk::new),
            has_upstream,
            index: if has_upstream && !route.has(keys::FILES_INDEX) {
                Vec::new()
            } else {
                route.get(keys::FILES_INDEX)
            },
            tries: tries_of(route),
            lists: route.get(keys::FILES_LIST),
            fallback: route.get(keys::FILES_FALLBACK).map(relative),
            not_found: relative(route.get(keys::FILES_NOT_FOUND)),
            immutable: route.get(keys::FILES_IMMUTABLE).into_iter().map(relative).collect(),
            types: MediaTypes::new(route.get(keys::FILES_TYPES)),
            guard: Guard::of(entry),
            is_reported: AtomicBool::new(false),
        })
    }

    /// `Ok` if the request is for the upstream.
    pub(super) async fn serve(&self, context: &mut RequestContext<'_>) -> Result<(), LocalReply> {
        let is_read = matches!(context.request.method, "GET" | "HEAD");
        // A client that offers h2c also takes a plain response.
        if self.has_upstream && (!is_read || context.original_header(&UPGRADE).any(|protocol| protocol != b"h2c")) {
            return Ok(());
        }
        if !is_read {
            let mut reply = context.refuse(&WRONG_METHOD);
            reply.response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return Err(reply);
        }
        let path = requested(without_query(context.path_and_query()));
        let Found { role, path, file } = match self.find(context, path.as_deref()).await {
            Ok(found) => found,
            Err(_) if self.has_upstream => return Ok(()),
            Err(refusal) => return Err(context.refuse(refusal)),
        };
        if self.is_reported.load(Ordering::Relaxed) {
            self.is_reported.store(false, Ordering::Relaxed);
        }
        if matches!(role, Role::Index | Role::Listing)
            && let Some(reply) = add_final_slash(context)
        {
            return Err(reply);
        }
        if self.guard.is_bypassed(context, role, &path) {
            return Err(context.refuse(&AMBIGUOUS_PATH));
        }
        let (presentation, reason) =
            (self.presentation(role, &path), (role == Role::NotFound).then_some(NOT_FOUND.reason));
        Err(LocalReply { response: Box::new(file.respond(context, presentation)), reason })
    }

    /// What a decoded path below the directory names.
    pub(super) async fn kind(&self, context: &RequestContext<'_>, path: &str) -> Result<Kind, &'static Refusal> {
        let Some(disk) = &self.disk else { return Ok(Kind::Missing) };
        disk.kind(&context.client.worker.shared, path).await.map_err(|error| self.refusal(context, &error))
    }

    async fn find<'a>(
        &'a self,
        context: &RequestContext<'_>,
        path: Option<&'a str>,
    ) -> Result<Found<'a>, &'static Refusal> {
        let sites;
        let source = match &self.disk {
            Some(disk) => Source::Disk(disk),
            None => {
                sites = context.client.worker.shared.sites.load();
                let site = self.source.site().and_then(|name| sites.get(name));
                Source::Site(site.ok_or_else(|| self.unavailable(context, "the site is not published"))?)
            }
        };
        let found = self.search(context, source, path).await.map_err(|error| self.refusal(context, &error))?;
        if found.is_none() && !self.has_upstream {
            // A missing directory is an error, and no 404.
            self.kind(context, "").await?;
        }
        found.ok_or(&NOT_FOUND)
    }

    fn presentation(&self, role: Role, path: &str) -> Presentation {
        let path = if role == Role::Listing { ".html" } else { path };
        let built_in = MediaType::of(path);
        let own = self.types.of(path).filter(|_| role != Role::Listing);
        let covers = |prefix: &String| prefix.is_empty() || below(path, prefix).is_some();
        Presentation {
            media_type: own.cloned().unwrap_or_else(|| HeaderValue::from_static(built_in.name)),
            varies_by_encoding: built_in.is_compressible,
            varies_by_accept: self.fallback.is_some() && matches!(role, Role::Fallback | Role::NotFound),
            is_immutable: matches!(role, Role::Requested | Role::Index | Role::Tried)
                && self.immutable.iter().any(covers),
            is_404_page: role == Role::NotFound,
        }
    }

    fn refusal(&self, context: &RequestContext<'_>, error: &DiskError) -> &'static Refusal {
        match error {
            DiskError::NotReadable => &NOT_READABLE,
            _ => self.unavailable(context, &format!("{error}: {}", error.fix())),
        }
    }

    /// Logs the cause once, until a file is served again.
    #[cold]
    fn unavailable(&self, context: &RequestContext<'_>, cause: &str) -> &'static Refusal {
        if !self.is_reported.swap(true, Ordering::Relaxed) {
            tracing::warn!(route = %context.entry.origin, destination = %self.source, cause, "cannot serve files");
        }
        &UNAVAILABLE
    }
}

fn source_of(route: &RouteDocument) -> Option<&FileSource> {
    route.files().or(route.files_root())
}

/// `files.try`, or its default.
fn tries_of(route: &RouteDocument) -> Vec<String> {
    let default = || route.files()?.site().map(|_| vec![CLEAN_URLS.to_owned()]);
    route.get(keys::FILES_TRY).or_else(default).unwrap_or_default()
}

fn without_query(target: &str) -> &str {
    target.split_once('?').map_or(target, |(path, _)| path)
}

/// Redirects `/docs` to `/docs/`, so that relative links work. The location is relative, and cannot name another host.
pub(super) fn add_final_slash(context: &RequestContext<'_>) -> Option<LocalReply> {
    let path = without_query(&context.request.path);
    if path.ends_with('/') || without_query(context.path_and_query()).ends_with('/') {
        return None;
    }
    let location = format!("./{}/{}", path.rsplit('/').next()?, &context.request.path[path.len()..]);
    let mut reply = redirect::reply(context, StatusCode::MOVED_PERMANENTLY, location);
    reply.response.headers_mut().insert(CACHE_CONTROL, response::NO_CACHE);
    Some(reply)
}
