//! Chooses the script of a FastCGI request for which no static file was found.

use std::borrow::Cow;
use std::sync::Arc;

use http::StatusCode;
use percent_encoding::percent_decode_str;

use super::{Files, Guard, Kind, NOT_FOUND, UNAVAILABLE, add_final_slash, decide, without_query};
use crate::forward::fastcgi::Script;
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::{Decision, Policy};
use crate::route::fastcgi::{Application, SCRIPT_SUFFIX};
use crate::route::files::path::requested;
use crate::router::Entry;
use crate::router::conditions::tests_path;
use crate::router::index::AMBIGUOUS_PATH;

const NO_ROOT: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: UNAVAILABLE.reason,
    message: "the FastCGI route has neither files.root nor fastcgi.root",
};

struct Scripts {
    application: Arc<Application>,
    /// `None` if only the FastCGI server has the files.
    files: Option<Files>,
    guard: Guard,
    /// The stripped prefix, decoded.
    mount: String,
    /// Whether the rule takes only some paths of the application.
    is_partial: bool,
    /// Whether the rule's prefix or conditions may name a script, which it then runs on purpose.
    names_scripts: bool,
    /// The script in the rule's prefix, if the rule is for a part of its `PATH_INFO`.
    script_in_prefix: Option<String>,
}

/// For a route whose named policies were expected to name the directory.
struct NoRoot;

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    if !entry.route.is_fastcgi() {
        return None;
    }
    let Some(application) = Application::of(&entry.route) else { return Some(Box::new(NoRoot)) };
    let (settings, prefix) = (entry.route.settings(), entry.prefix().without_final_slash());
    let (mount, kept) = if settings.strip_prefix.is_some() { (prefix, "") } else { ("", prefix) };
    let in_prefix = split_script(kept).filter(|(_, rest)| !rest.is_empty());
    let matches_path = settings.matching.as_ref().is_some_and(tests_path);
    Some(Box::new(Scripts {
        application: Arc::new(application),
        files: Files::of(entry),
        guard: Guard::of(entry),
        mount: percent_decode_str(mount).decode_utf8_lossy().into_owned(),
        is_partial: !kept.is_empty() || matches_path,
        names_scripts: split_script(prefix).is_some() || matches_path,
        script_in_prefix: in_prefix.and_then(|(script, _)| requested(script)).map(String::from),
    }))
}

impl Policy for NoRoot {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        explainer.effect("fastcgi", format!("answers 503: {}", NO_ROOT.message));
        explainer.refuse(&NO_ROOT);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        Decision::Reply(context.refuse(&NO_ROOT))
    }
}

impl Policy for Scripts {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let Application { root, index, .. } = &*self.application;
        let target = explainer.forwarded.clone().ok().flatten().unwrap_or_default();
        let effect = match self.named(without_query(&target)) {
            Ok(Some((file, _))) => format!("runs {root}/{file} if it exists"),
            Ok(None) if self.files.is_some() => format!("runs the {index} of a directory, or else {root}/{index}"),
            Ok(None) => format!("runs {root}/{index}"),
            Err(refusal) => {
                explainer.effect("fastcgi", "answers 404: the path names no script that may run".to_owned());
                return explainer.refuse(refusal);
            }
        };
        explainer.effect("fastcgi", effect);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        decide(self.choose(context))
    }
}

impl Scripts {
    async fn choose(&self, context: &mut RequestContext<'_>) -> Result<(), LocalReply> {
        let (path, refuse) = (without_query(context.path_and_query()), |refusal| context.refuse(refusal));
        let named = self.named(path).map_err(refuse)?;
        // Routing has already applied the rules of the script's own path.
        let is_own_path = named.as_ref().is_some_and(|(_, path_info)| path_info.is_empty());
        let (file, path_info) = match named {
            Some(named) if self.exists(context, &named.0).await? => named,
            Some(_) => return Err(self.not_found(context).await),
            None => (self.find_index(context, path).await?, Vec::new()),
        };
        let is_bypass = if is_own_path {
            self.bypasses_directory(context, &file)
        } else {
            self.bypasses_rule(context, path, &file)
        };
        if is_bypass {
            return Err(refuse(&AMBIGUOUS_PATH));
        }
        let (application, name) = (self.application.clone(), [&self.mount, "/", &file].concat());
        context.edits.script =
            Some(Box::new(Script { application, file, name, path_info, user: context.user.clone() }));
        Ok(())
    }

    /// The script that `path` names, and its `PATH_INFO`. Without files, only the index script is known to exist.
    fn named(&self, path: &str) -> Result<Option<(String, Vec<u8>)>, &'static Refusal> {
        let Some((script, rest)) = split_script(path) else { return Ok(None) };
        let file = requested(script);
        if self.files.is_none() && file.as_deref() != Some(&self.application.index) {
            return Ok(None);
        }
        let path_info: Vec<u8> = percent_decode_str(rest).collect();
        let is_valid = !path_info.iter().any(u8::is_ascii_control)
            && path_info.split(|byte| *byte == b'/').all(|segment| segment != b"..");
        let file = file.filter(|file| is_valid && self.application.may_run(file)).ok_or(&NOT_FOUND)?;
        Ok(Some((file.into_owned(), path_info)))
    }

    /// The index script of the directory at `path`, or else that of the root.
    async fn find_index(&self, context: &RequestContext<'_>, path: &str) -> Result<String, LocalReply> {
        let index = &self.application.index;
        if let Some(directory) = requested(path).filter(|directory| !directory.is_empty() && self.files.is_some()) {
            let file = [directory.trim_end_matches('/'), "/", index].concat();
            if self.application.may_run(&file) && self.exists(context, &file).await? {
                // After a redirect, clients would drop the body.
                let is_read = matches!(context.request.method, "GET" | "HEAD");
                return add_final_slash(context).filter(|_| is_read).map_or(Ok(file), Err);
            }
        }
        let is_found = self.application.may_run(index) && self.exists(context, index).await?;
        if is_found { Ok(index.clone()) } else { Err(self.not_found(context).await) }
    }

    /// A missing directory is an error, and no 404.
    async fn not_found(&self, context: &RequestContext<'_>) -> LocalReply {
        self.exists(context, "").await.err().unwrap_or_else(|| context.refuse(&NOT_FOUND))
    }

    /// For a missing `/x.jpg/y.php`, PHP would run `/x.jpg`.
    async fn exists(&self, context: &RequestContext<'_>, file: &str) -> Result<bool, LocalReply> {
        let Some(files) = &self.files else { return Ok(true) };
        Ok(files.kind(context, file).await.map_err(|refusal| context.refuse(refusal))? == Kind::File)
    }

    /// The directory of which `file` is the index script. It is empty or ends with a slash.
    fn directory_of<'a>(&self, file: &'a str) -> Option<&'a str> {
        file.strip_suffix(&*self.application.index).filter(|directory| directory.is_empty() || directory.ends_with('/'))
    }

    /// Whether the client names an index script, and another rule guards the path of its directory.
    fn bypasses_directory(&self, context: &RequestContext<'_>, file: &str) -> bool {
        let directory = self.directory_of(file).filter(|_| !self.names_scripts && is_named_by_client(context, file));
        directory.is_some_and(|directory| self.guard.is_guarded(context, directory))
    }

    /// Whether another rule guards the script, or the page that an index script shows for `path`.
    fn bypasses_rule(&self, context: &RequestContext<'_>, path: &str, file: &str) -> bool {
        let (index, is_guarded) = (&*self.application.index, |path: &str| self.guard.is_guarded(context, path));
        if self.script_in_prefix.as_deref() == Some(file) {
            return false;
        }
        let path = percent_decode_str(path.trim_start_matches('/')).decode_utf8_lossy();
        let rest = path.strip_prefix(file);
        // A rule for some paths of an application runs its index script on purpose.
        if self.is_partial && file == index && !(rest.is_some() && is_named_by_client(context, file)) {
            return false;
        }
        // Frameworks take `/index.php/admin` for `/admin`, and some also `/index.phpadmin`.
        let alias = self.directory_of(file).map(|directory| match rest {
            Some(rest) => [directory, rest.trim_start_matches('/')].concat(),
            None => [file, "/", path.strip_prefix(directory).unwrap_or_default()].concat(),
        });
        is_guarded(file) || alias.is_some_and(|alias| is_guarded(&alias))
    }
}

fn is_named_by_client(context: &RequestContext<'_>, file: &str) -> bool {
    percent_decode_str(without_query(&context.request.path)).decode_utf8_lossy().contains(file)
}

/// Splits a path after its first segment that ends in `.php`. Both parts are still encoded.
fn split_script(path: &str) -> Option<(&str, &str)> {
    let mut start = 0;
    for segment in path.split('/') {
        if Cow::from(percent_decode_str(segment)).ends_with(SCRIPT_SUFFIX.as_bytes()) {
            return Some(path.split_at(start + segment.len()));
        }
        start += segment.len() + 1;
    }
    None
}
