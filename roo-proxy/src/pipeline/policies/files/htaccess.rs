//! Asks the `.htaccess` files of a route's directory about a request.

use std::path::Path;
use std::sync::atomic::Ordering;

use http::HeaderName;
use percent_encoding::percent_decode_str;
use roo_route::files::htaccess::{
    Denial, FileAbove, FoundBy, Headers, Located, RequestedPath, Unevaluated, Visit, judge, url_path,
};
use roo_route::{Restrictions, Scheme};

use super::disk::{Disk, directory_lengths};
use super::order::{Role, Step};
use super::search::Search;
use super::without_query;
use crate::codec::{Field, Kind};
use crate::files::directory::DiskError;
use crate::files::htaccess::{known_problem_below, read};
use crate::router::Entry;
use crate::router::identity::KNOWN_HEADERS;

/// Kept for a request whose response depends on a header that an `.htaccess` file tests. No cache may share that response.
pub(in crate::pipeline::policies) struct DependsOnHeader;

/// The paths that a rule's login and its allow list protect, relative to its directory. See [`Visit::login_prefix`].
pub(super) struct ProtectedPrefixes {
    login: Option<String>,
    allow_list: Option<String>,
}

/// What the `.htaccess` files of a rule have that Roo cannot evaluate.
pub struct HtaccessProblem {
    /// The file and its line.
    pub cause: Unevaluated,
    /// Whether the rule's first page, such as `/`, gets 404 because of it.
    pub closes_root: bool,
}

impl ProtectedPrefixes {
    pub(super) fn of(entry: &Entry) -> ProtectedPrefixes {
        ProtectedPrefixes {
            login: protected_prefix(entry, Restrictions::AUTH),
            allow_list: protected_prefix(entry, Restrictions::LISTED_ADDRESS),
        }
    }

    fn ordinary_visit<'a>(&'a self, root: &'a str) -> Visit<'a> {
        Visit {
            login_prefix: self.login.as_deref(),
            allow_list_prefix: self.allow_list.as_deref(),
            ..Visit::ordinary(root)
        }
    }
}

/// An inherited restriction counts with the path of the rule that it comes from. If `/admin/` only inherits the password
/// of `/`, nobody has said that this password is the one which `admin/.htaccess` asks for.
fn protected_prefix(entry: &Entry, wanted: Restrictions) -> Option<String> {
    let mut own = entry.route.restrictions() & wanted;
    let mut source = None;
    for inherited in
        entry.inherited().iter().filter(|it| it.restrictions.intersects(entry.route.restrictions() & wanted))
    {
        own -= inherited.restrictions;
        source.get_or_insert(&inherited.source.key.path);
    }

    let prefix = if own.is_empty() { source? } else { entry.prefix() };
    in_directory(entry, prefix.as_str())
}

/// A public path that ends with a slash, relative to the rule's directory.
fn in_directory(entry: &Entry, prefix: &str) -> Option<String> {
    let stripped = entry.stripped_prefix().map_or("/", |stripped| stripped.as_str());
    Some(percent_decode_str(prefix.strip_prefix(stripped)?).decode_utf8_lossy().into_owned())
}

impl Search<'_> {
    /// Why the request does not get `path`, which the search has found in this `role`.
    pub(super) async fn htaccess_denial(&self, role: Role, path: &str) -> Result<Option<Denial>, DiskError> {
        let Some(disk) = self.htaccess_disk() else { return Ok(None) };
        let above = disk.htaccess_files(path).await?;
        let file = Located { path, above: &above };

        let url = url_path(self.requested_path(path));
        let requested = url.strip_prefix('/').unwrap_or(&url);
        let path_info = requested.strip_prefix(path).filter(|rest| rest.is_empty() || rest.starts_with('/'));
        // The page for 404 says nothing about the requested path.
        if let Some(path_info) = path_info.or((role == Role::NotFound).then_some("")) {
            return Ok(self.judge(disk, file, FoundBy::Name(path_info)));
        }

        let (above_url, existing) = disk.htaccess_files_of_url(requested, &above).await?;
        if above.is_empty() && above_url.is_empty() {
            return Ok(None);
        }

        let requested = RequestedPath { url: &url, located: Located { path: existing, above: &above_url } };
        let found_by = match role {
            Role::Index | Role::Listing => FoundBy::Index(requested),
            Role::Fixed if self.is_front_script(path) => FoundBy::FrontScript(requested),
            Role::Requested => FoundBy::FrontScript(requested),
            _ => FoundBy::Substitute(requested),
        };
        Ok(self.judge(disk, file, found_by))
    }

    /// The files that concern the entries of a directory.
    pub(super) async fn htaccess_files(&self, directory: &str) -> Result<Vec<FileAbove>, DiskError> {
        match self.htaccess_disk() {
            Some(disk) => disk.htaccess_files(directory).await,
            None => Ok(Vec::new()),
        }
    }

    /// Why the client would not get an entry of a listing, if it followed the link.
    pub(super) fn denial_of_entry(&self, entry: Located<'_>) -> Option<Denial> {
        let visit = Visit { target: None, query: "", ..self.visit(self.htaccess_disk()?) };
        self.judge_visit(&visit, entry, FoundBy::Name(""))
    }

    /// A published site has none, since `roo site publish` leaves out what its `.htaccess` files deny.
    fn htaccess_disk(&self) -> Option<&Disk> {
        self.files.disk.as_ref().filter(|_| *self.entry.route.settings().files.htaccess)
    }

    /// The path after the rule's rewrites. But a rewrite of `/admin` to `/index.php` must not hide that `/admin` was requested.
    fn requested_path(&self, file: &str) -> &str {
        let is_rewritten_to_file = !self.entry.route.settings().rewrites.is_empty()
            && self.is_front_script(file)
            && self.path().strip_prefix('/').is_some_and(|path| path.starts_with(file));
        if !is_rewritten_to_file {
            return self.path();
        }

        let sent = without_query(&self.request.path);
        let stripped = self.entry.stripped_prefix().map_or("", |prefix| prefix.without_final_slash());
        sent.strip_prefix(stripped).filter(|rest| rest.starts_with('/')).unwrap_or(sent)
    }

    fn is_front_script(&self, path: &str) -> bool {
        self.front_scripts().any(|script| script == path)
    }

    /// The scripts that the route runs for any path that names no file.
    pub(super) fn front_scripts(&self) -> impl Iterator<Item = &str> {
        let is_front = |step: &&Step| step.role == Role::Fixed && step.is_script() && self.files.scripts.is_some();
        self.files.steps.iter().filter(is_front).map(|step| step.path.as_str())
    }

    fn judge(&self, disk: &Disk, file: Located<'_>, found_by: FoundBy<'_>) -> Option<Denial> {
        self.judge_visit(&self.visit(disk), file, found_by)
    }

    fn judge_visit(&self, visit: &Visit<'_>, file: Located<'_>, found_by: FoundBy<'_>) -> Option<Denial> {
        let judgement = judge(visit, file, found_by);
        if judgement.depends_on_header {
            self.depends_on_header.store(true, Ordering::Relaxed);
        }
        judgement.denial
    }

    fn visit<'v>(&'v self, disk: &'v Disk) -> Visit<'v> {
        let request = self.request;
        Visit {
            method: request.method,
            host: request.authority.map(str::as_bytes).or_else(|| request.fields.host().ok().flatten()),
            is_https: Some(self.is_https),
            target: Some(&*request.path),
            query: self.target().split_once('?').map_or("", |(_, query)| query),
            headers: self,
            ..self.files.protected_prefixes.ordinary_visit(disk.path())
        }
    }
}

impl Headers for Search<'_> {
    /// The client is a stranger, so headers that name a user or a certificate count as missing.
    fn value(&self, name: &str) -> Vec<u8> {
        let is_claim = matches!(Field::new(name.as_bytes(), b"").kind, Kind::Claim(_)) || KNOWN_HEADERS.contains(&name);
        match HeaderName::from_bytes(name.as_bytes()) {
            Ok(name) if !is_claim => Vec::from_iter(self.header(&name)).join(&b", "[..]),
            _ => Vec::new(),
        }
    }
}

impl HtaccessProblem {
    /// Checks the files down to the rule's own path, and those in which a request has met a problem. It blocks.
    pub(crate) fn of(entry: &Entry) -> Option<HtaccessProblem> {
        let route = &entry.route;
        let root = route.directory().filter(|_| *route.settings().files.htaccess).map(with_final_slash)?;
        let path = in_directory(entry, entry.prefix().as_str())?;

        let above = Vec::from_iter(directory_lengths(&path).filter_map(|directory_bytes| {
            let rules = read(&[&root, &path[..directory_bytes]].concat())?;
            Some(FileAbove { directory_bytes, rules: rules.into() })
        }));

        let prefixes = ProtectedPrefixes::of(entry);
        let host = entry.key.as_ref().map(|key| key.origin.host.to_string()).unwrap_or_default();
        let visit = Visit {
            host: Some(host.as_bytes()),
            is_https: Some(is_for_https(entry)),
            ..prefixes.ordinary_visit(&root)
        };
        let url = ["/", &path].concat();
        let directory = RequestedPath { url: &url, located: Located { path: &path, above: &above } };

        let settings = route.settings();
        let index = if route.is_fastcgi() { Some(&*settings.fastcgi.index) } else { settings.files.index.first() };
        let index = [path.as_str(), index.map_or("", String::as_str)].concat();
        let denial = |found_by| judge(&visit, Located { path: &index, above: &above }, found_by).denial;
        let runs_front_script = route.is_fastcgi() && denial(FoundBy::FrontScript(directory)).is_none();

        match denial(FoundBy::Index(directory)).filter(|_| !runs_front_script) {
            // An HTTP upstream answers for `/` itself.
            Some(Denial::NotUnderstood(cause)) => {
                Some(HtaccessProblem { cause, closes_root: route.files().is_some() || route.is_fastcgi() })
            }
            _ => {
                let of_file =
                    |file: &FileAbove| file.rules.unevaluated(&[&root, &path[..file.directory_bytes]].concat());
                let cause =
                    above.iter().find_map(of_file).or_else(|| known_problem_below(&[&*root, &path].concat()))?;
                Some(HtaccessProblem { cause, closes_root: false })
            }
        }
    }
}

/// For callers that have no connection to ask.
pub(super) fn is_for_https(entry: &Entry) -> bool {
    entry.key.as_ref().is_some_and(|key| key.origin.scheme == Scheme::Https)
}

fn with_final_slash(directory: &Path) -> String {
    directory.join("").display().to_string()
}
