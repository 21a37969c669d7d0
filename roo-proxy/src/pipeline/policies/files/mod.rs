//! Serves static files from a published site or a directory. It runs last, in place of the upstream.

mod body;
mod conditions;
mod disk;
mod response;

use std::borrow::Cow;
use std::fmt::Display;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use http::header::{ACCEPT, ACCEPT_ENCODING, ALLOW, CACHE_CONTROL};
use http::{HeaderValue, StatusCode};

use self::body::Body;
use self::disk::DiskError;
use self::response::Representation;
use super::compress::encoding::Encoding;
use super::{Decision, Policy, redirect};
use crate::fields::keys;
use crate::message::failure::Refusal;
use crate::message::local_reply::Form;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::route::Access;
use crate::route::files::media_type::MediaType;
use crate::route::files::path::requested;
use crate::route::files::source::Location;
use crate::route::files::{FileSource, SiteName};
use crate::router::Entry;
use crate::router::conditions::Facts;
use crate::router::index::AMBIGUOUS_PATH;
use crate::router::spelling::{below, canonical};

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

struct Files {
    source: FileSource,
    index: Vec<String>,
    /// Without the first slash, as `not_found`.
    fallback: Option<String>,
    not_found: String,
    access: Access,
    /// Whether the log already says why the source is unavailable.
    is_reported: AtomicBool,
}

/// Why a file is tried for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Requested,
    /// By its place in `files.index`.
    Index(usize),
    Fallback,
    NotFound,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let route = &entry.route;
    let page = |path: String| path.trim_start_matches('/').to_owned();
    Some(Box::new(Files {
        source: route.files()?.clone(),
        index: route.get(keys::FILES_INDEX),
        fallback: route.get(keys::FILES_FALLBACK).map(page),
        not_found: page(route.get(keys::FILES_NOT_FOUND)),
        access: route.access(),
        is_reported: AtomicBool::new(false),
    }))
}

impl Policy for Files {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        if matches!(explainer.request.method, "GET" | "HEAD") {
            let fallback = self.fallback.as_ref().map(|path| format!("; browsers get /{path} for a missing one"));
            explainer.effect("files", format!("serves the files of {}{}", self.source, fallback.unwrap_or_default()));
        } else {
            explainer.effect("files", format!("answers 405: {}", WRONG_METHOD.message));
            explainer.refuse(&WRONG_METHOD);
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if !matches!(context.request.method, "GET" | "HEAD") {
            let mut reply = context.refuse(&WRONG_METHOD);
            reply.response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return Decision::Reply(reply);
        }
        match &self.source.location {
            Location::Site(name) => {
                let found = self.find_in_site(context, name);
                Decision::Reply(self.reply(context, found))
            }
            Location::Directory(directory) => Decision::Wait(Box::pin(async move {
                let found = self.find_on_disk(context, directory).await;
                Err(self.reply(context, found))
            })),
        }
    }
}

type Found = Result<(Role, Representation), &'static Refusal>;

impl Files {
    /// The files that may answer a request for `path`, in the order in which they are tried.
    fn candidates<'a>(
        &'a self,
        context: &'a RequestContext<'_>,
        path: Option<&'a str>,
    ) -> impl Iterator<Item = (Role, Cow<'a, str>)> {
        let is_directory = |path: &str| path.is_empty() || path.ends_with('/');
        let file = path.filter(|path| !is_directory(path)).map(|path| (Role::Requested, path.into()));
        let indexes = path.into_iter().flat_map(move |path| {
            let (slash, names) = (if is_directory(path) { "" } else { "/" }, self.index.iter().enumerate());
            names.map(move |(place, name)| (Role::Index(place), format!("{path}{slash}{name}").into()))
        });
        // A missing script must not get a page.
        let wants_page = move || path.is_some() && Form::accepted(context.header(&ACCEPT).next()) == Form::Html;
        let fallback = self.fallback.iter().filter(move |_| wants_page()).map(|path| (Role::Fallback, path.into()));
        file.into_iter().chain(indexes).chain(fallback).chain([(Role::NotFound, Cow::from(&self.not_found))])
    }

    fn find_in_site(&self, context: &RequestContext<'_>, name: &SiteName) -> Found {
        let sites = context.client.worker.shared.sites.load();
        let site = sites.get(name).ok_or_else(|| self.unavailable(context, "the site is not published"))?;
        let path = requested(without_query(context.path_and_query()));
        let mut candidates = self.candidates(context, path.as_deref());
        let (role, file, path) =
            candidates.find_map(|(role, path)| Some((role, site.file(&path)?, path))).ok_or(&NOT_FOUND)?;
        let variant = Encoding::accepted(context.header(&ACCEPT_ENCODING))
            .find_map(|encoding| Some((Some(encoding), file.variant(encoding.name())?)));
        let (encoding, content) = variant.unwrap_or((None, &file.identity));
        let (body, length, tag) = (Body::Memory(content.chunks.clone()), content.length, content.tag.clone());
        Ok((role, Representation { body, length, tag, modified: None, encoding, media_type: MediaType::of(&path) }))
    }

    async fn find_on_disk(&self, context: &RequestContext<'_>, directory: &Path) -> Found {
        let path = requested(without_query(context.path_and_query()));
        let candidates = self.candidates(context, path.as_deref()).map(|(role, path)| (role, path.into_owned()));
        let lookup = disk::Lookup {
            roots: context.client.worker.shared.file_roots.load_full(),
            is_private: context.client.worker.shared.is_private_file.get().copied(),
            directory: directory.to_owned(),
            candidates: candidates.collect(),
            encodings: Encoding::accepted(context.header(&ACCEPT_ENCODING)).collect(),
        };
        match lookup.run().await {
            Ok(found) => found.ok_or(&NOT_FOUND),
            Err(DiskError::NotReadable) => Err(&NOT_READABLE),
            Err(error) => Err(self.unavailable(context, &error.to_string())),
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

    fn reply(&self, context: &mut RequestContext<'_>, found: Found) -> LocalReply {
        let (role, representation) = match found {
            Ok(found) => found,
            Err(refusal) => return context.refuse(refusal),
        };
        if self.is_reported.load(Ordering::Relaxed) {
            self.is_reported.store(false, Ordering::Relaxed);
        }
        if let Role::Index(place) = role {
            if let Some(reply) = add_final_slash(context) {
                return reply;
            }
            if self.is_guarded_index(context, &self.index[place]) {
                return context.refuse(&AMBIGUOUS_PATH);
            }
        }
        if role == Role::Requested && self.is_guarded_variant(context) {
            return context.refuse(&AMBIGUOUS_PATH);
        }
        let varies_by_accept = self.fallback.is_some() && matches!(role, Role::Fallback | Role::NotFound);
        let reason = (role == Role::NotFound).then_some(NOT_FOUND.reason);
        LocalReply { response: Box::new(representation.respond(context, reason.is_some(), varies_by_accept)), reason }
    }

    fn is_guarded_index(&self, context: &RequestContext<'_>, name: &str) -> bool {
        let directory = without_query(&context.request.path).trim_end_matches('/');
        !self.access.is_public() && self.is_guarded(context, format_args!("{directory}/{name}"))
    }

    /// A rule whose prefix names the variant serves it on purpose.
    fn is_guarded_variant(&self, context: &RequestContext<'_>) -> bool {
        let path = without_query(&context.request.path);
        let path: Cow<'_, str> = if path.contains('%') { canonical(path.as_bytes()).into() } else { path.into() };
        disk::original_of(&path)
            .filter(|original| below(original, context.entry.prefix().without_final_slash()).is_some())
            .is_some_and(|original| self.is_guarded(context, original))
    }

    /// Whether the same request for `path` would meet a restriction that this rule lacks.
    fn is_guarded(&self, context: &RequestContext<'_>, path: impl Display) -> bool {
        let Some(key) = &context.entry.key else { return false };
        let routes = context.client.worker.shared.routes.load();
        let Some(rules) = routes.rules_of(&key.origin).filter(|rules| rules.only().is_none()) else { return false };
        let named = format!("{path}{}", &context.request.path[without_query(&context.request.path).len()..]);
        let client = || Some(context.client_ip());
        rules.index().is_stricter_for(&Facts::new(context.request, &client).with_target(&named), key, &self.access)
    }
}

fn without_query(target: &str) -> &str {
    target.split_once('?').map_or(target, |(path, _)| path)
}

/// Redirects `/docs` to `/docs/`, so that relative links work. The location is relative, and cannot name another host.
fn add_final_slash(context: &RequestContext<'_>) -> Option<LocalReply> {
    let path = without_query(&context.request.path);
    if path.ends_with('/') || without_query(context.path_and_query()).ends_with('/') {
        return None;
    }
    let location = format!("./{}/{}", path.rsplit('/').next()?, &context.request.path[path.len()..]);
    let mut reply = redirect::reply(context, StatusCode::MOVED_PERMANENTLY, location);
    reply.response.headers_mut().insert(CACHE_CONTROL, response::NO_CACHE);
    Some(reply)
}
