//! `accel_redirect`: replaces an application's response by the file that its header `X-Accel-Redirect` names.
//!
//! As in nginx, the application's status and body are ignored, and only [some headers](KEPT_HEADERS) stay.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;

use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, EXPIRES, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use percent_encoding::percent_decode;

use super::disk::{Disk, FileLookup};
use super::response::{Presentation, Representation};
use super::{NOT_FOUND, NOT_READABLE, UNAVAILABLE};
use crate::fields::keys;
use crate::message::failure::Refusal;
use crate::net::log_throttle::LogThrottle;
use crate::parse::shortened;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::policies::{Decision, Policy};
use crate::pipeline::response::ResponseHead;
use crate::route::files::accel_redirect::{X_ACCEL_REDIRECT, segments};
use crate::route::files::directory::DiskError;
use crate::route::files::media_type::{MediaType, MediaTypes};
use crate::router::Entry;

const KEPT_HEADERS: [HeaderName; 5] = [CONTENT_TYPE, CONTENT_DISPOSITION, SET_COOKIE, CACHE_CONTROL, EXPIRES];

/// If the application states no lifetime. It has decided for one visitor, so no shared cache may keep the file.
const PRIVATE: HeaderValue = HeaderValue::from_static("private, no-cache");

const UNKNOWN_PREFIX: Refusal = Refusal {
    status: StatusCode::BAD_GATEWAY,
    reason: "upstream-unknown-file",
    message: "the service named a file outside the prefixes of accel_redirect",
};

struct AccelRedirect(Arc<Directories>);

pub(in crate::pipeline) struct Directories {
    /// The segments of each prefix, with its directory. The longest prefix is first.
    by_prefix: Vec<(Vec<String>, Disk)>,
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
    for (prefix, directory) in entry.route.get(keys::ACCEL_REDIRECT) {
        let prefix: Vec<String> = segments(&prefix).map(str::to_owned).collect();
        by_prefix.push((prefix, Disk::for_accel_redirect(Path::new(&directory), entry)));
    }
    if by_prefix.is_empty() {
        return None;
    }

    by_prefix.sort_by_key(|(prefix, _)| Reverse(prefix.len()));
    let types = MediaTypes::new(entry.route.get(keys::FILES_TYPES));
    Some(Box::new(AccelRedirect(Arc::new(Directories { by_prefix, types, warnings: LogThrottle::default() }))))
}

impl Policy for AccelRedirect {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let directories = explainer.entry.route.get(keys::ACCEL_REDIRECT).into_iter();
        let prefixes = Vec::from_iter(directories.map(|(prefix, directory)| format!("{prefix} ({directory})")));
        let effect = format!("sends the file that X-Accel-Redirect names below {}", listed(&prefixes));
        explainer.response_effect("accel_redirect", effect);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.accel_directories = Some(self.0.clone());
        Decision::Continue
    }
}

impl Download {
    /// `None` unless the route has `accel_redirect`, and the upstream's response names a file.
    pub(in crate::pipeline) fn of(context: &RequestContext<'_>, response: &ResponseHead<'_>) -> Option<Download> {
        let directories = context.accel_directories.as_ref().filter(|_| response.status != 101)?;
        let target = response.header(&X_ACCEL_REDIRECT).next()?.to_vec();

        let mut headers = HeaderMap::new();
        for name in &KEPT_HEADERS {
            // An application sends an empty `Content-Type` to have the type chosen by the file's name.
            let values = response.header(name).filter(|value| !value.is_empty());
            for value in values.filter_map(|value| HeaderValue::from_bytes(value).ok()) {
                headers.append(name.clone(), value);
            }
        }
        Some(Download { directories: directories.clone(), target, headers })
    }

    /// The response with the file, or else a refusal. A large body goes to `context`.
    pub(in crate::pipeline) async fn serve(self, context: &mut RequestContext<'_>) -> LocalReply {
        let mut reply = match self.open(context).await {
            Ok((path, file)) => self.reply_with_file(context, &path, file),
            Err(refusal) => context.refuse(refusal),
        };
        // Also with an error, because the application may have renewed a session.
        self.copy_header(SET_COOKIE, reply.response.headers_mut());
        reply
    }

    /// The file, with its path relative to its directory.
    async fn open(&self, context: &RequestContext<'_>) -> Result<(String, Representation), &'static Refusal> {
        let path = decoded_path(&self.target).ok_or(&NOT_FOUND)?;
        let Some((disk, path)) = self.directories.find(&path) else {
            self.warn(context, "no prefix of accel_redirect matches: add the prefix, or correct the application");
            return Err(&UNKNOWN_PREFIX);
        };

        let shared = &context.client.worker.shared;
        let error = match disk.file(shared, &path).await {
            Ok(FileLookup::Found(file)) => return Ok((path, file)),
            // A missing directory is an error, and no 404.
            Ok(FileLookup::NoFile | FileLookup::NoSuchPath) => match disk.kind(shared, "").await {
                Ok(_) => return Err(&NOT_FOUND),
                Err(error) => error,
            },
            Err(DiskError::NotReadable) => return Err(&NOT_READABLE),
            Err(error) => error,
        };
        self.warn(context, &format!("its directory in accel_redirect cannot be served: {error}: {}", error.fix()));
        Err(&UNAVAILABLE)
    }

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

        // The application's headers describe the file, so they do not go with a 412 or a 416.
        if !response.status().is_client_error() {
            let headers = response.headers_mut();
            headers.remove(CACHE_CONTROL);
            for name in [CONTENT_DISPOSITION, CACHE_CONTROL, EXPIRES] {
                self.copy_header(name, headers);
            }
            if !headers.contains_key(EXPIRES) {
                headers.entry(CACHE_CONTROL).or_insert(PRIVATE);
            }
        }
        LocalReply { response: Box::new(response), reason: None }
    }

    fn copy_header(&self, name: HeaderName, to: &mut HeaderMap) {
        for value in self.headers.get_all(&name) {
            to.append(name.clone(), value.clone());
        }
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
    /// The directory of the longest prefix of a decoded path, and the rest of the path.
    fn find(&self, path: &str) -> Option<(&Disk, String)> {
        let names: Vec<&str> = segments(path.strip_prefix('/')?).collect();
        self.by_prefix.iter().find_map(|(prefix, disk)| {
            let (start, rest) = names.split_at_checked(prefix.len())?;
            (start == prefix).then(|| (disk, rest.join("/")))
        })
    }
}

/// `None` if the path cannot name a file below any directory.
fn decoded_path(target: &[u8]) -> Option<String> {
    let path = percent_decode(without_query(target)).decode_utf8().ok()?;
    let is_safe = !path.contains('\0') && segments(&path).all(|segment| segment != "..");
    is_safe.then(|| path.into_owned())
}

fn without_query(target: &[u8]) -> &[u8] {
    target.split(|byte| *byte == b'?').next().unwrap_or_default()
}
