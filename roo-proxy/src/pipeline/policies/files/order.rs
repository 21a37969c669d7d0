//! The one list by which a route finds a file or a script: `files.lookup`, or what the other fields make of it.
//!
//! - `files.lookup` replaces steps 1 to 3 of the default order in `docs/reference/file-lookup.md`, and for FastCGI also
//!   steps 4 and 6.
//! - The path is simplified first, so that `/a//./b` becomes `/a/b`, unless the simplified path belongs to another
//!   route.
//! - If `PATH_INFO` contains `..` or a control character, the client gets 404.

use std::borrow::Cow;

use roo_route::Route;
use roo_route::fastcgi::SCRIPT_SUFFIX;
use roo_route::files::path::{DIRECTORY, END, PLACEHOLDER, tried};

/// `files.try` of a site, unless it is set.
const CLEAN_URLS: &str = "{path}.html";

/// Why a file is tried for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Requested,
    Index,
    /// Any other item with `{path}`.
    Tried,
    /// An item without it.
    Fixed,
    Listing,
    Fallback,
    /// Ends the list.
    NotFound,
}

pub(super) struct Step {
    pub(super) role: Role,
    /// The item for [`Role::Tried`], a name for [`Role::Index`], and otherwise relative to the root.
    pub(super) path: String,
    /// What follows the name of a script: `{path}` for its `PATH_INFO`, or a query.
    pub(super) rest: String,
    /// Whether Roo adds the step to a FastCGI route. A request for a missing script does not reach it.
    pub(super) is_added: bool,
}

impl Step {
    fn new(role: Role, path: &str) -> Step {
        let path = if role == Role::Tried { path } else { path.trim_start_matches('/') };
        Step { role, path: path.to_owned(), rest: String::new(), is_added: false }
    }

    fn of_item(item: &str) -> Step {
        let before = item.split_once('?').map(|(path, _)| path).or(item.strip_suffix(PLACEHOLDER));
        let path = before.filter(|path| path.ends_with(SCRIPT_SUFFIX)).unwrap_or(item);
        let role = if path.contains(PLACEHOLDER) { Role::Tried } else { Role::Fixed };
        Step { rest: item[path.len()..].to_owned(), ..Step::new(role, path) }
    }

    pub(super) fn is_script(&self) -> bool {
        self.path.ends_with(SCRIPT_SUFFIX)
    }

    /// The file to look for. `path` is `None` if the request cannot name a file.
    pub(super) fn candidate<'a>(&'a self, path: Option<&'a str>) -> Option<Cow<'a, str>> {
        let slash = if path.is_some_and(|path| path.is_empty() || path.ends_with('/')) { "" } else { "/" };
        match self.role {
            Role::Requested => path.filter(|_| !slash.is_empty()).map(Cow::from),
            Role::Index | Role::Listing => Some([path?, slash, &self.path].concat().into()),
            Role::Tried => tried(&self.path, path?).map(Cow::from),
            Role::Fixed if path.is_none() && !self.is_script() => None,
            Role::Fixed | Role::Fallback | Role::NotFound => Some(Cow::from(&self.path)),
        }
    }
}

pub(super) fn steps(route: &Route) -> Vec<Step> {
    let written = route.settings().files.lookup.clone();
    let has_upstream = route.files().is_none();
    let script = route.is_fastcgi().then(|| route.settings().fastcgi.index.to_string());
    let is_default = written.is_none();
    let mut indexes = route.settings().files.index.to_vec();
    let mut last_indexes = Vec::new();
    if has_upstream && !route.settings().files.index.is_set() {
        if is_default {
            // An `index.html` must not take a page from the application.
            last_indexes = std::mem::take(&mut indexes);
        } else {
            indexes.splice(..0, script.clone());
        }
    }

    let items = written.unwrap_or_else(|| {
        let tries =
            route.settings().files.tries.clone().or_else(|| route.files()?.site().map(|_| vec![CLEAN_URLS.to_owned()]));
        [PLACEHOLDER.to_owned(), DIRECTORY.to_owned()].into_iter().chain(tries.unwrap_or_default()).collect()
    });

    let mut steps = Vec::new();
    let not_found = Step::new(Role::NotFound, &route.settings().files.not_found);
    let index = |name: &String| Step::new(Role::Index, name);
    for item in &items {
        match item.as_str() {
            PLACEHOLDER => steps.push(Step::new(Role::Requested, "")),
            DIRECTORY => steps.extend(indexes.iter().map(index)),
            END => {}
            item => steps.push(Step::of_item(item)),
        }
    }

    let ends = items.last().is_some_and(|last| last == END);
    if !has_upstream {
        steps.extend(route.settings().files.list.then(|| Step::new(Role::Listing, "")));
        steps.extend(
            route.settings().files.fallback.as_ref().filter(|_| !ends).map(|page| Step::new(Role::Fallback, page)),
        );
    }
    if ends || !has_upstream {
        steps.push(not_found);
    } else if let Some(script) = script {
        let scripts = is_default.then(|| index(&script)).into_iter().chain([Step::new(Role::Fixed, &script)]);
        steps.extend(scripts.chain(last_indexes.iter().map(index)).map(|step| Step { is_added: true, ..step }));
    }
    steps
}
