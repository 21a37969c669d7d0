//! The candidates of a FastCGI route that are scripts: whether one runs, its other paths, and its names for PHP.

use std::borrow::Cow;
use std::sync::Arc;

use percent_encoding::{percent_decode_str, utf8_percent_encode};
use roo_route::fastcgi::{Application, SCRIPT_SUFFIX};
use roo_route::files::path::{PLACEHOLDER, is_served, requested};
use roo_route::files::withheld::Withheld;

use super::aliases::BypassedRule;
use super::disk::Kind;
use super::excepted_files::ExceptedScript;
use super::order::{Role, Step};
use super::search::{Found, Search};
use super::{NOT_FOUND, without_query};
use crate::forward::fastcgi::Script;
use crate::message::failure::Refusal;
use crate::message::path::has_parent_segment;
use crate::router::Entry;
use crate::router::conditions::tests_path;
use crate::router::guard::AliasKind;
use crate::router::rewrite::{QUERY_DELIMITERS, rewritten};

type Result<T> = std::result::Result<T, &'static Refusal>;

pub(super) struct Scripts {
    application: Arc<Application>,
    /// Whether `fastcgi.scripts` names scripts that only the FastCGI server may have.
    lists_remote_scripts: bool,
    /// The part of its prefix that the rule removes.
    removed: String,
    /// Whether the rule takes only some paths of the application.
    is_partial: bool,
    /// Whether the rule's prefix or conditions may name a script, which it then runs on purpose.
    names_scripts: bool,
    /// The script in the rule's prefix, if the rule is for a part of its `PATH_INFO`.
    script_in_prefix: Option<String>,
}

pub(super) struct ScriptCall {
    pub(super) script: Script,
    /// The path and query, if the list gives the script a query.
    pub(super) target: Option<String>,
}

/// The result of looking up a request's path as a script.
pub(super) enum ScriptLookup {
    Script(Found<'static>),
    Missing,
    /// No script, or one that may not run.
    Nothing,
}

impl Scripts {
    pub(super) fn of(entry: &Entry) -> Option<Scripts> {
        let (route, prefix) = (&entry.route, entry.prefix());
        let application = Arc::new(route.is_fastcgi().then(|| Application::of(route))??);
        let stripped = entry.stripped_prefix().map(|stripped| stripped.without_final_slash());
        let bare = prefix.without_final_slash();
        let kept = stripped.and_then(|stripped| bare.strip_prefix(stripped)).unwrap_or(bare);
        let by_rewrite = || prefix.as_str().strip_suffix(&rewritten(entry, prefix.as_str()).ok()??);
        let in_prefix = split_script(kept).filter(|(_, rest)| !rest.is_empty());
        let matches_path = route.settings().matching.as_ref().is_some_and(tests_path);
        Some(Scripts {
            application,
            lists_remote_scripts: route.settings().fastcgi.root.is_some() && route.settings().fastcgi.scripts.is_some(),
            removed: stripped.or_else(by_rewrite).unwrap_or_default().to_owned(),
            is_partial: !kept.is_empty() || matches_path,
            names_scripts: split_script(bare).is_some() || matches_path,
            script_in_prefix: in_prefix.and_then(|(script, _)| requested(script)).map(String::from),
        })
    }

    pub(super) async fn by_name(&self, search: &Search<'_>) -> Result<ScriptLookup> {
        let Some((script, rest)) = split_script(search.path()) else { return Ok(ScriptLookup::Nothing) };
        Ok(match search.name(script) {
            Some(file) if !self.application.may_run(&file) => ScriptLookup::Nothing,
            Some(file) if self.exists(search, Role::Requested, &file).await? => {
                if !is_allowed(search, Role::Requested, &file).await? {
                    return Ok(ScriptLookup::Nothing);
                }
                ScriptLookup::Script(self.run(search, Role::Requested, &file, rest, None).await?)
            }
            _ if search.files.disk.is_some() => ScriptLookup::Missing,
            _ => ScriptLookup::Nothing,
        })
    }

    pub(super) async fn by_step(&self, search: &Search<'_>, step: &Step, file: &str) -> Result<Option<Found<'static>>> {
        let is_runnable = self.application.may_run(file) && self.exists(search, step.role, file).await?;
        if !is_runnable || !is_allowed(search, step.role, file).await? {
            return Ok(None);
        }
        if let Some(redirect) = search.redirect(step.role) {
            return Ok(Some(redirect));
        }
        let path = search.path();
        let target = step.rest.starts_with('?').then(|| {
            let query = step.rest.replace(PLACEHOLDER, &utf8_percent_encode(path, QUERY_DELIMITERS).to_string());
            [path, &query, &search.target()[path.len()..].replacen('?', "&", 1)].concat()
        });
        self.run(search, step.role, file, if step.rest == PLACEHOLDER { path } else { "" }, target).await.map(Some)
    }

    /// If Roo does not even have the index script, it takes the route's word for a script that is named in full.
    async fn exists(&self, search: &Search<'_>, role: Role, file: &str) -> Result<bool> {
        let index = &self.application.index;
        if search.kind(file).await? == Kind::File || search.files.disk.is_none() && file == index {
            return Ok(true);
        }

        // For a missing `/x.jpg/y.php`, PHP would run `/x.jpg`.
        let may_be_in_file = file.rsplit_once('/').is_some_and(|(directory, _)| directory.contains('.'));
        let is_listed = self.lists_remote_scripts && matches!(role, Role::Requested | Role::Fixed) && !may_be_in_file;
        if !is_listed || search.kind(index).await? != Kind::Missing {
            return Ok(false);
        }
        // A missing directory stays an error.
        search.kind("").await.map(|_| true)
    }

    async fn run(
        &self,
        search: &Search<'_>,
        role: Role,
        file: &str,
        path_info: &str,
        target: Option<String>,
    ) -> Result<Found<'static>> {
        let path_info: Vec<u8> = percent_decode_str(path_info).collect();
        if path_info.iter().any(u8::is_ascii_control) || path_info.split(|byte| *byte == b'/').any(|it| it == b"..") {
            return Err(&NOT_FOUND);
        }
        let named = (role == Role::Requested).then(|| String::from_utf8_lossy(&path_info));
        if search.has_guards()
            && let Some(rule) = self.bypassed_rule(search, file, named.as_deref()).await
        {
            return Ok(Found::Guarded(rule));
        }

        let link = search.link_target(file).await.map_err(|error| search.files.refusal(search.entry, &error))?;
        if let Some(rule) = link.and_then(|link| search.check_link(role, file, &link)) {
            return Ok(Found::Guarded(rule));
        }

        let excepted = ExceptedScript { search, file, removed_prefix: &self.removed };
        if !search.entry.lifted.is_empty() && Box::pin(excepted.needs_policy()).await {
            return Ok(Found::Guarded(search.entry.origin.clone()));
        }

        let root = match &search.files.disk {
            Some(disk) if self.application.resolves_root() => disk.real_path(search.shared).await,
            _ => None,
        };
        let application = self.application.clone();
        let root = root.and_then(|real| self.application.root_for(&real));
        let name = [&self.mount(search), "/", file].concat();
        let script = Script { application, root, file: file.to_owned(), name, path_info, user: None };
        Ok(Found::Script(Box::new(ScriptCall { script, target })))
    }

    /// The decoded prefix that this rule removes, if it or another rule does so by `strip_prefix`.
    fn mount(&self, search: &Search<'_>) -> Cow<'_, str> {
        let strips =
            |entry: &Entry| entry.stripped_prefix().is_some_and(|prefix| prefix.without_final_slash() == self.removed);
        let is_mount = self.removed.is_empty()
            || strips(search.entry)
            || search.with_rules(|rules, _| Some(rules.iter().any(|rule| strips(&rule.entry)))) == Some(true);
        percent_decode_str(if is_mount { &self.removed } else { "" }).decode_utf8_lossy()
    }

    /// Checks the other paths of a script. `path_info` is set if the path names the script.
    async fn bypassed_rule(&self, search: &Search<'_>, file: &str, path_info: Option<&str>) -> BypassedRule {
        let index = &*self.application.index;
        let is_front = search.files.steps.iter().any(|step| step.role == Role::Fixed && step.path == file);
        let path = percent_decode_str(search.path().trim_start_matches('/')).decode_utf8_lossy();
        // Frameworks take `/index.php/admin` for `/admin`, and some also `/index.phpadmin`.
        let page = path_info.or(path.strip_prefix(file));
        let sent = percent_decode_str(without_query(&search.request.path)).decode_utf8_lossy();
        let is_named = page.is_some() && sent.contains(file.rsplit('/').next().unwrap_or(file));

        if is_front && let Some(rule) = search.check(|aliases| aliases.page_with_slash()) {
            return Some(rule);
        }

        // The rule, and not the client, has chosen the script.
        let is_chosen = is_front && !is_named && (self.is_partial || path_info == Some(""));
        if is_chosen || self.script_in_prefix.as_deref() == Some(file) {
            let is_lifted = is_front && !search.entry.lifted.is_empty();
            return is_lifted.then(|| search.check(|aliases| aliases.excepted(AliasKind::FrontScript, file)))?;
        }

        let parent = &file[..file.rfind('/').map_or(0, |slash| slash + 1)];
        let directory = (is_front || &file[parent.len()..] == index).then_some(parent);
        let bypassed_rule = search.check(|aliases| {
            // Routing has checked a path that is the script's own.
            let own =
                (path_info != Some("")).then_some(if is_front { AliasKind::FrontScript } else { AliasKind::OwnPath });
            own.and_then(|via| aliases.path(via, file)).or_else(|| match directory {
                _ if is_front && path_info != Some("") => None,
                Some(_) if self.names_scripts => None,
                Some(directory) if is_named => {
                    aliases.path(AliasKind::OwnPath, directory).or_else(|| aliases.short_urls(Role::Index, file))
                }
                _ => aliases.short_urls(Role::Requested, file),
            })
        });

        let alias = match (&bypassed_rule, directory, page) {
            (None, Some(directory), Some(page)) if !page.is_empty() => {
                [directory, page.trim_start_matches('/')].concat()
            }
            (None, Some(_), None) if is_front && !path.is_empty() => {
                [file, "/", path.strip_prefix(parent).unwrap_or(&path)].concat()
            }
            _ => return bypassed_rule,
        };
        let via = if page.is_some() { AliasKind::Page } else { AliasKind::OwnPath };
        let bypassed_rule = search.check(|aliases| aliases.path(via, &alias))?;

        // A fixed error is not meant for a page of the application if it is for files on disk, for all paths below the
        // script, or for this page below any name, as one for dot files is.
        let is_for_files = match page.and_then(|page| page.split('/').find(|name| !name.is_empty())) {
            Some(name) => {
                is_on_disk(search, parent, name).await || is_on_disk(search, parent, &name.to_lowercase()).await
            }
            None if page.is_some() => false,
            None => covers_other_pages(search, &bypassed_rule, parent, file, &alias[file.len()..]),
        };
        if is_for_files {
            search
                .check(|aliases| aliases.excepted(via, &alias).or_else(|| aliases.path(AliasKind::FrontScript, &alias)))
        } else {
            Some(bypassed_rule)
        }
    }
}

/// Whether the `.htaccess` files let the request run the script `file`.
async fn is_allowed(search: &Search<'_>, role: Role, file: &str) -> Result<bool> {
    let denial = search.htaccess_denial(role, file).await;
    match denial.map_err(|error| search.files.refusal(search.entry, &error))? {
        Some(denial) => search.withhold(role, file, Withheld::Htaccess(denial)).map(|()| false),
        None => Ok(true),
    }
}

/// Whether `rule` also covers all paths below the script `file`, or `page` below any other name in `parent`.
fn covers_other_pages(search: &Search<'_>, rule: &str, parent: &str, file: &str, page: &str) -> bool {
    let others = [[file, "/"].concat(), [parent, "-", page].concat()];
    others.iter().any(|path| search.check(|aliases| aliases.path(AliasKind::OwnPath, path)).as_deref() == Some(rule))
}

async fn is_on_disk(search: &Search<'_>, directory: &str, name: &str) -> bool {
    // With dot segments, the application may read the page as another one.
    !has_parent_segment(search.path())
        && is_served(name)
        && search.kind(&[directory, name].concat()).await.is_ok_and(|kind| kind != Kind::Missing)
}

/// Splits a path after its first segment that ends in `.php`. Both parts are still encoded.
fn split_script(path: &str) -> Option<(&str, &str)> {
    // Most permalinks have no dot, neither plain nor encoded.
    memchr::memchr2(b'.', b'%', path.as_bytes())?;

    let mut start = 0;
    for segment in path.split('/') {
        if Cow::from(percent_decode_str(segment)).ends_with(SCRIPT_SUFFIX.as_bytes()) {
            return Some(path.split_at(start + segment.len()));
        }
        start += segment.len() + 1;
    }
    None
}
