//! `accel_redirect`: replaces an application's response by the file that its header `X-Accel-Redirect` names.
//!
//! The application's status and body are ignored. Its headers stay, except [some](is_dropped).

use std::cmp::Reverse;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::header::{CACHE_CONTROL, CONTENT_TYPE, EXPIRES, SET_COOKIE, VARY};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use percent_encoding::percent_decode;
use roo_route::files::{MediaType, MediaTypes, X_ACCEL_REDIRECT};
use roo_route::parse::shortened;
use roo_route::policy::Pattern;
use roo_util::LogThrottle;

use super::disk::{Disk, FileLookup};
use super::headers::SentFile;
use super::response::{Presentation, Representation};
use super::{NOT_FOUND, NOT_READABLE, UNAVAILABLE};
use crate::codec::Kind;
use crate::files::directory::DiskError;
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::policies::{Decision, Policy};
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;

/// These describe the application's own body, which the file replaces.
const BODY_HEADERS: [&str; 12] = [
    "accept-ranges",
    "content-digest",
    "content-encoding",
    "content-length",
    "content-location",
    "content-md5",
    "content-range",
    "digest",
    "etag",
    "last-modified",
    "repr-digest",
    "trailer",
];

/// Like `X-Accel-Redirect`, these say where the file is.
const PATH_HEADERS: [&str; 3] = ["location", "x-sendfile", "x-lighttpd-send-file"];

/// If the application states no lifetime. It has decided for one visitor, so no shared cache may keep the file.
const PRIVATE: HeaderValue = HeaderValue::from_static("private, no-cache");

const DENIED: Refusal = Refusal {
    status: StatusCode::FORBIDDEN,
    reason: "download-denied",
    message: "the service named a file that accel_deny refuses",
};

const UNKNOWN_PREFIX: Refusal = Refusal {
    status: StatusCode::BAD_GATEWAY,
    reason: "upstream-unknown-file",
    message: "the service named a file outside the prefixes of accel_redirect",
};

struct AccelRedirect(Arc<Directories>);

pub(in crate::pipeline) struct Directories {
    /// Each prefix with its directory. The longest prefix is first.
    by_prefix: Vec<(PathBuf, Disk)>,
    /// `accel_deny`.
    denied: Option<Pattern>,
    /// `files.index`.
    indexes: Vec<String>,
    types: MediaTypes,
    warnings: LogThrottle,
}

/// What remains of the application's response.
pub(in crate::pipeline) struct Download {
    directories: Arc<Directories>,
    /// The value of `X-Accel-Redirect`.
    target: Vec<u8>,
    headers: HeaderMap,
}

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let mut by_prefix = Vec::new();
    for (prefix, directory) in entry.route.accel_redirect.iter() {
        by_prefix.push((PathBuf::from(prefix), Disk::for_accel_redirect(Path::new(directory), entry)));
    }
    if by_prefix.is_empty() {
        return None;
    }

    by_prefix.sort_by_key(|(prefix, _)| Reverse(prefix.components().count()));
    Some(Box::new(AccelRedirect(Arc::new(Directories {
        by_prefix,
        denied: entry.route.accel_deny.clone(),
        indexes: entry.route.settings().files.index.to_vec(),
        types: MediaTypes::new(entry.route.settings().files.types.to_vec()),
        warnings: LogThrottle::with_burst(Duration::from_mins(1), 10),
    }))))
}

impl Policy for AccelRedirect {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let directories = explainer.entry.route.accel_redirect.iter();
        let prefixes = Vec::from_iter(directories.map(|(prefix, directory)| format!("{prefix} ({directory})")));
        let effect = format!("sends the file that X-Accel-Redirect names below {}", listed(&prefixes));
        explainer.response_effect("accel_redirect", effect);
        if let Some(denied) = &self.0.denied {
            explainer.response_effect("accel_deny", format!("answers 403 if that path matches {}", denied.as_str()));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.accel_directories = Some(self.0.clone());
        Decision::Continue
    }

    fn on_response(&self, _context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        super::remove_lifetime_of_error(response);
    }
}

impl Download {
    /// `None` unless the route has `accel_redirect`, and the upstream's response names a file.
    pub(in crate::pipeline) fn of(context: &RequestContext<'_>, response: &ResponseHead<'_>) -> Option<Download> {
        let directories = context.accel_directories.as_ref().filter(|_| response.status != 101)?;
        let target = response.header(&X_ACCEL_REDIRECT).next()?.to_vec();

        let mut headers = HeaderMap::new();
        for field in response.original.iter() {
            // An application sends an empty `Content-Type` to have the type chosen by the file's name.
            if field.value.is_empty() || field.kind == Kind::Hop || response.original.is_nominated(field.name) {
                continue;
            }
            if let (Ok(name), Ok(value)) = (HeaderName::from_bytes(field.name), HeaderValue::from_bytes(field.value))
                && !is_dropped(&name)
            {
                headers.append(name, value);
            }
        }
        Some(Download { directories: directories.clone(), target, headers })
    }

    /// The response with the file, or else a refusal. A large body goes to `context`.
    pub(in crate::pipeline) async fn serve(self, context: &mut RequestContext<'_>) -> LocalReply {
        let mut reply = match self.open(context).await {
            Ok((path, file)) => self.reply_with_file(context, &path.to_string_lossy(), file),
            Err(refusal) => context.refuse(refusal),
        };

        // An error, such as a 404 or a 416, does not get the headers that describe the file.
        let has_file = reply.response.status().as_u16() < 400;
        let headers = reply.response.headers_mut();
        for (name, value) in &self.headers {
            if has_file && name != CONTENT_TYPE || goes_with_errors(name) {
                headers.append(name, value.clone());
            }
        }
        if has_file {
            if !headers.contains_key(EXPIRES) {
                headers.entry(CACHE_CONTROL).or_insert(PRIVATE);
            }
            context.keep(SentFile::Download);
        }
        reply
    }

    /// The file, with its path relative to its directory.
    async fn open(&self, context: &RequestContext<'_>) -> Result<(PathBuf, Representation), &'static Refusal> {
        let decoded: Vec<u8> = percent_decode(without_query(&self.target)).collect();
        let Some(path) = normalized(&decoded) else {
            self.warn(context, "the path has .. or a null byte: correct the application");
            return Err(&NOT_FOUND);
        };
        let Some((prefix, disk)) = self.directories.by_prefix.iter().find(|(prefix, _)| path.starts_with(prefix))
        else {
            self.warn(context, "no prefix of accel_redirect matches: add the prefix, or correct the application");
            return Err(&UNKNOWN_PREFIX);
        };

        let candidates = match decoded.ends_with(b"/") {
            true => self.directories.indexes.iter().map(|index| path.join(index)).collect(),
            false => vec![path],
        };
        let shared = &context.client.worker.shared;
        for candidate in candidates {
            if self.directories.denies(&candidate) {
                self.warn(context, "accel_deny matches the path: change that field, or correct the application");
                return Err(&DENIED);
            }

            let path = candidate.strip_prefix(prefix).map_err(|_| &NOT_FOUND)?;
            // The application has decided, so hidden names, PHP source and `.htaccess` do not matter. WooCommerce, for
            // example, denies its downloads to everybody but itself.
            match disk.file_in_any_encoding(shared, path).await {
                Ok(FileLookup::Found(file)) => return Ok((path.to_owned(), file.content)),
                Ok(_) => {}
                Err(error) => return Err(self.refusal(context, &error)),
            }
        }

        // A missing directory is an error, and no 404.
        disk.kind(shared, "").await.map_err(|error| self.refusal(context, &error))?;
        self.warn(
            context,
            "there is no such file: check the prefix's directory in accel_redirect, and the application",
        );
        Err(&NOT_FOUND)
    }

    fn refusal(&self, context: &RequestContext<'_>, error: &DiskError) -> &'static Refusal {
        if matches!(error, DiskError::NotReadable) {
            self.warn(context, &format!("{error}: {}", error.fix()));
            return &NOT_READABLE;
        }
        self.warn(context, &format!("its directory in accel_redirect cannot be served: {error}: {}", error.fix()));
        &UNAVAILABLE
    }

    /// Without `Cache-Control`, unless it is an error.
    fn reply_with_file(&self, context: &mut RequestContext<'_>, path: &str, file: Representation) -> LocalReply {
        let media_type = self.headers.get(CONTENT_TYPE).or_else(|| self.directories.types.of(path)).cloned();
        let presentation = Presentation {
            media_type: media_type.unwrap_or_else(|| HeaderValue::from_static(MediaType::of(path).name)),
            varies_by_encoding: false,
            varies_by_accept: false,
            is_immutable: false,
            is_404_page: false,
        };

        let mut response = file.respond(context, presentation);
        if !response.status().is_client_error() {
            response.headers_mut().remove(CACHE_CONTROL);
        }
        LocalReply { response: Box::new(response), reason: None }
    }

    #[cold]
    fn warn(&self, context: &RequestContext<'_>, cause: &str) {
        if self.directories.warnings.allows() {
            let path = shortened(&String::from_utf8_lossy(without_query(&self.target)));
            tracing::warn!(route = %context.entry.origin, ?path, cause, "cannot send the file of X-Accel-Redirect");
        }
    }
}

impl Directories {
    fn denies(&self, path: &Path) -> bool {
        // `.` in an expression matches only characters, so a name in another encoding must not be matched as bytes.
        self.denied.as_ref().is_some_and(|denied| denied.regex().is_match(path.to_string_lossy().as_bytes()))
    }
}

/// Whether a header of the application does not go with the file. Hop-by-hop headers are removed from every reply.
fn is_dropped(name: &HeaderName) -> bool {
    let name = name.as_str();
    BODY_HEADERS.contains(&name) || PATH_HEADERS.contains(&name) || name.starts_with("x-accel-")
}

/// The application may have renewed a session, and a script of another origin needs CORS headers to read the status.
fn goes_with_errors(name: &HeaderName) -> bool {
    name == SET_COOKIE || name == VARY || name.as_str().starts_with("access-control-")
}

/// A decoded path without empty and `.` segments. `None` if it cannot name a file below any directory.
fn normalized(path: &[u8]) -> Option<PathBuf> {
    let components = Path::new(OsStr::from_bytes(path)).components();
    let is_safe = !path.contains(&0) && components.clone().all(|it| it != Component::ParentDir);
    is_safe.then(|| components.collect())
}

fn without_query(target: &[u8]) -> &[u8] {
    target.split(|byte| *byte == b'?').next().unwrap_or_default()
}
