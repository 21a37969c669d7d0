//! Which bodies outside the response cache may get a compressed copy, and which may leave one.

use super::super::request::is_personal;
use crate::codec::Fields;
use crate::message::cache_control::{is_named, split_outside_quotes};
use crate::pipeline::context::RequestContext;

/// The longest body from an upstream. Its client gets nothing until all of it has been compared.
const UPSTREAM_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::pipeline) enum Source {
    Upstream,
    /// A file that the application has chosen for this request, by `accel_redirect`.
    Download,
    /// A file that is the same for every request.
    File,
}

/// A body that may have appeared before.
pub(in crate::pipeline) struct Repeated {
    pub(super) fingerprint: u64,
    pub(super) length: usize,
    /// Even if not, it may get a copy that another response has left, because their bytes are the same.
    pub(super) may_be_kept: bool,
}

impl Repeated {
    /// `fields` are the headers before the response phase.
    pub(in crate::pipeline) fn of(
        context: &RequestContext<'_>,
        source: Source,
        status: u16,
        fields: &Fields<'_>,
        length: u64,
    ) -> Option<Repeated> {
        let cache = &context.client.worker.shared.cache;
        let is_too_long =
            length > cache.repeated_bytes_max() || source == Source::Upstream && length > UPSTREAM_BYTES_MAX;
        if context.request.method != "GET" || status != 200 || is_too_long {
            return None;
        }

        let validator = values(fields, "etag").next().or_else(|| values(fields, "last-modified").next())?;
        // Without the query, which often only keeps a browser from using its cache.
        let path = context.request.path.split('?').next();
        let fingerprint = cache.fingerprint((&context.entry.origin, path, validator, length));

        let is_public = directives(fields).any(|it| is_named(it, "public") || is_named(it, "s-maxage"));
        let is_personal = source != Source::File && !is_public && is_personal(context);
        let may_be_kept = !is_personal && !forbids_storing(fields) && !forbids_storing(&context.request.fields);
        Some(Repeated { fingerprint, length: usize::try_from(length).ok()?, may_be_kept })
    }

    /// Judges the headers that the client gets too. The route's edits can only make a body less shareable.
    pub(in crate::pipeline) fn sent_with(self, fields: &Fields<'_>) -> Repeated {
        Repeated { may_be_kept: self.may_be_kept && !forbids_storing(fields), ..self }
    }
}

fn forbids_storing(fields: &Fields<'_>) -> bool {
    values(fields, "set-cookie").next().is_some()
        || directives(fields).any(|it| is_named(it, "private") || is_named(it, "no-store"))
}

fn directives<'a>(fields: &'a Fields<'_>) -> impl Iterator<Item = &'a [u8]> {
    values(fields, "cache-control").chain(values(fields, "cdn-cache-control")).flat_map(split_outside_quotes)
}

fn values<'a>(fields: &'a Fields<'_>, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    fields.iter().filter(move |field| field.name.eq_ignore_ascii_case(name.as_bytes())).map(|field| field.value)
}
