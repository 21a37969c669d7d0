//! The order in which files are tried for a request.

use std::borrow::Cow;

use http::header::ACCEPT;

use super::response::Representation;
use super::source::Source;
use super::{Files, without_query};
use crate::message::local_reply::Form;
use crate::pipeline::context::RequestContext;
use crate::route::files::directory::DiskError;
use crate::route::files::path::{PLACEHOLDER, is_script_source, tried};

/// Why a file is tried for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Requested,
    Index,
    /// An item of `files.try` with `{path}`.
    Tried,
    /// An item of `files.try` without it.
    Fixed,
    Listing,
    Fallback,
    NotFound,
}

pub(super) struct Found<'a> {
    pub(super) role: Role,
    /// Relative to the root.
    pub(super) path: Cow<'a, str>,
    pub(super) file: Representation,
}

impl Files {
    /// `path` is `None` if the request cannot name a file.
    pub(super) async fn search<'a>(
        &'a self,
        context: &RequestContext<'_>,
        source: Source<'_>,
        path: Option<&'a str>,
    ) -> Result<Option<Found<'a>>, DiskError> {
        if let Some(path) = path {
            for (role, path) in self.candidates(path) {
                if let Some(file) = source.file(context, &path).await? {
                    return Ok(Some(Found { role, path, file }));
                }
            }
        }
        if self.has_upstream { Ok(None) } else { Box::pin(self.substitute(context, source, path)).await }
    }

    fn candidates<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (Role, Cow<'a, str>)> {
        let slash = missing_slash(path);
        let file = (!slash.is_empty()).then_some((Role::Requested, Cow::from(path)));
        let indexes = self.index.iter().map(move |name| (Role::Index, [path, slash, name].concat().into()));
        let others = self.tries.iter().filter_map(move |item| {
            Some((if item.contains(PLACEHOLDER) { Role::Tried } else { Role::Fixed }, tried(item, path)?.into()))
        });
        file.into_iter().chain(indexes).chain(others).filter(|(_, path)| !(self.has_upstream && is_script_source(path)))
    }

    /// What a request gets in place of a missing file.
    async fn substitute(
        &self,
        context: &RequestContext<'_>,
        source: Source<'_>,
        path: Option<&str>,
    ) -> Result<Option<Found<'_>>, DiskError> {
        if let Some(directory) = path.filter(|_| self.lists).map(|path| [path, missing_slash(path)].concat())
            && let Some(entries) = source.list(context, &directory).await?
        {
            let file = self.listing(context, &directory, entries).await;
            return Ok(Some(Found { role: Role::Listing, path: directory.into(), file }));
        }
        let fallback = self.fallback.iter().filter(|_| wants_page(context)).map(|path| (Role::Fallback, path));
        for (role, path) in fallback.chain([(Role::NotFound, &self.not_found)]) {
            if let Some(file) = source.file(context, path).await? {
                return Ok(Some(Found { role, path: path.into(), file }));
            }
        }
        Ok(None)
    }
}

/// What `path` lacks to be that of a directory.
fn missing_slash(path: &str) -> &'static str {
    if path.is_empty() || path.ends_with('/') { "" } else { "/" }
}

/// Link previews and crawlers send `Accept: */*`, as do requests for scripts, which must not get a page.
fn wants_page(context: &RequestContext<'_>) -> bool {
    let path = without_query(context.path_and_query());
    match Form::accepted(context.header(&ACCEPT).next()) {
        Form::Html => true,
        Form::Json => false,
        Form::Text => !path.contains("/.") && path.rsplit('/').next().is_some_and(|name| !name.contains('.')),
    }
}
