//! `files.headers`: edits of the response with a requested file, or with a download of `accel_redirect`.

use http::HeaderName;
use http::header::EXPIRES;
use roo_route::policy::HeaderRules;

use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::Policy;
use crate::pipeline::policies::header_values::Templates;
use crate::pipeline::response::ResponseHead;
use crate::router::Entry;

/// Marks a request whose response gets `files.headers`.
pub(super) enum SentFile {
    Requested,
    Download,
}

struct FileHeaders {
    requested: Edits,
    downloads: Edits,
}

struct Edits {
    rules: HeaderRules,
    templates: Option<Templates>,
}

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let route = &entry.route;
    if !route.settings().files.headers.is_set() {
        return None;
    }

    // A lifetime for the public files of `files.root` must not let caches keep the downloads.
    let has_public_files = route.file_source().is_some();
    let downloads = Edits::of(entry, |name| !has_public_files || !is_for_caches(name));
    Some(Box::new(FileHeaders { requested: Edits::of(entry, |_| true), downloads }))
}

fn is_for_caches(name: &HeaderName) -> bool {
    name == EXPIRES
        || ["cache-control", "surrogate-control", "x-accel-expires"].iter().any(|end| name.as_str().ends_with(end))
}

impl Edits {
    fn of(entry: &Entry, includes: impl Fn(&HeaderName) -> bool) -> Edits {
        let headers = entry.route.settings().files.headers.iter().filter(|(name, _)| includes(name)).cloned();
        let (removed, set): (Vec<_>, _) = headers.partition(|(_, value)| value.is_empty());
        let remove = removed.into_iter().map(|(name, _)| name).collect();

        let mut rules = HeaderRules { set, remove, ..HeaderRules::default() };
        let templates = Templates::take(&mut rules);
        Edits { rules, templates }
    }
}

impl Policy for FileHeaders {
    /// Whether the edits apply depends on the file.
    fn explain(&self, _explainer: &mut Explainer<'_>) {}

    fn on_response(&self, context: &RequestContext<'_>, response: &mut ResponseHead<'_>) {
        let Edits { rules, templates } = match context.kept::<SentFile>() {
            Some(SentFile::Requested) => &self.requested,
            Some(SentFile::Download) => &self.downloads,
            None => return,
        };

        rules.remove.iter().for_each(|name| response.headers.remove(name.clone()));
        rules.set.iter().for_each(|(name, value)| response.headers.set(name.clone(), value.clone()));
        if let Some(templates) = templates {
            let values = templates.values(context).unwrap_or_else(|| templates.fixed_values());
            templates.apply(values, &mut response.headers);
        }
    }
}
