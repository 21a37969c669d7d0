//! The limits of a policy's `except`. In the examples the policy has a login, and the request is for `a.test`. The
//! [parent module](super) explains their terms.

use roo_route::fastcgi::SCRIPT_SUFFIX;
use roo_route::policy::Exceptions;

use super::{AliasKind, GuardCheck};
use crate::router::client_lists::excepts_client;
use crate::router::rewrite::rewritten;
use crate::router::spelling::{TargetScan, any_reading, below};
use crate::router::upstream_guard::rewritten_prefix;

impl GuardCheck<'_> {
    /// Whether a policy's `except` allows the request to reach `path`. An excepted client may reach every path.
    ///
    /// `*/healthz` and `192.168.1.0/24` are excepted:
    /// - Refused: `/healthz/../admin` from 198.51.100.7.
    /// - Admitted: `/healthz/../admin` from 192.168.1.7.
    pub(super) fn is_excepted(&self, exceptions: &Exceptions, via: AliasKind, path: Option<&str>) -> bool {
        excepts_client(exceptions, self.facts.client)
            || path.is_some_and(|path| exceptions.has_path(path))
            || self.is_page_of_named_host(exceptions, via)
    }

    /// An item that names its host also allows the file or the script that is the requested page.
    ///
    /// The rule tries `{path}.html`:
    /// - Refused: `/about`, if `*/about` is excepted.
    /// - Admitted: `/about`, if `a.test/about` is excepted.
    fn is_page_of_named_host(&self, exceptions: &Exceptions, via: AliasKind) -> bool {
        use AliasKind::{FrontScript, IndexFile, OwnPath, Page};
        matches!(via, OwnPath | Page | FrontScript | IndexFile)
            && !any_reading(self.facts.target.path, |sent| !exceptions.names(sent, via == Page))
    }

    /// Every reading of the requested path must be excepted.
    ///
    /// `*/healthz` is excepted:
    /// - Refused: `/healthz/..;/admin`.
    /// - Admitted: `/healthz/Live`.
    pub(super) fn leaves_exception_by_spelling(&self) -> Option<usize> {
        let leaves = self.lacks_guard_of(AliasKind::Spelling, self.facts.target.path) && self.is_partly_excepted();
        leaves.then(|| self.own_place())
    }

    /// The result of a rewrite must be excepted too.
    ///
    /// `*/pub` is excepted:
    /// - Refused: `/pub/a`, rewritten to `/a`.
    /// - Admitted: `/pub/a`, rewritten to `/pub/b`.
    pub(super) fn leaves_exception_by_rewrite(&self) -> Option<usize> {
        if self.entry.lifted.is_empty() {
            return None;
        }

        let path = TargetScan::new(self.changed?).path;
        let via = if self.is_rewritten_to_front_script(path) { AliasKind::FrontScript } else { AliasKind::Rewrite };
        self.leaves_exception(via, path)
    }

    /// After a rewrite to the index script, that script is the requested page, unless the request names a script itself.
    ///
    /// `/healthz` is rewritten to `/index.php`:
    /// - Refused: `/healthz`, if `*/healthz` is excepted.
    /// - Admitted: `/healthz`, if `a.test/healthz` is excepted.
    fn is_rewritten_to_front_script(&self, changed: &str) -> bool {
        let route = &self.entry.route;
        route.is_fastcgi()
            && changed[1..] == **route.settings().fastcgi.index
            && !self.facts.target.canonical().contains(SCRIPT_SUFFIX)
    }

    /// The place of a choice, if only an excepted path frees the request from a guard, and `path` is not excepted. `path` is
    /// one of the upstream or of the rule's files.
    ///
    /// The requested path is excepted for `a.test`:
    /// - Refused: `/healthz`, if it gets the fallback page `/index.html`.
    /// - Admitted: `/about`, if it gets the tried file `/about.html`.
    pub(crate) fn leaves_exception(&self, via: AliasKind, path: &str) -> Option<usize> {
        if self.entry.lifted.is_empty() || via == AliasKind::ShortUrl {
            return None;
        }

        let mount = self.entry.stripped_prefix().map_or("", |prefix| prefix.without_final_slash());
        let direct = [mount, path].concat();
        if let Some(place) = self.choice_serving(&direct, path) {
            return self.lacks_guard_of(via, &direct).then_some(place);
        }

        let public = self.path_before_move(path).unwrap_or(direct);
        let is_shared = via == AliasKind::FrontScript || self.is_partly_excepted();
        (is_shared && self.lacks_guard_of(via, &public)).then(|| self.own_place())
    }

    /// The choice that serves the same `path` of the same content for a request of `direct`. Then `direct` must be excepted.
    ///
    /// `*/pub` is excepted, and the rule `/pub` rewrites `/pub/a` to `/a`:
    /// - Refused: `/pub/a`, if the root rule has the same destination.
    /// - Admitted: `/pub/a`, if the root rule has another destination.
    fn choice_serving(&self, direct: &str, path: &str) -> Option<usize> {
        let place = self.index.find(&self.facts.with_path(direct))?;
        let serves_path = self.index.choices[place].members.iter().any(|member| {
            let changed = rewritten(&member.entry, direct).ok().flatten();
            self.is_same_content(&member.entry) && TargetScan::new(changed.as_deref().unwrap_or(direct)).path == path
        });
        serves_path.then_some(place)
    }

    /// A rewrite may move all paths of the rule to another prefix. Then the path before the move must be excepted.
    ///
    /// `*/pub` is excepted on the root rule:
    /// - Refused: `/pub/a`, if only `/pub/` is rewritten, to `/admin/pub/`.
    /// - Admitted: `/pub/a`, if the rewrite adds `/v1` to all paths.
    fn path_before_move(&self, path: &str) -> Option<String> {
        let new_prefix = rewritten_prefix(self.entry);
        let rest = below(path, TargetScan::new(&new_prefix).path.trim_end_matches('/'))?;
        Some([self.entry.prefix().without_final_slash(), rest].concat())
    }

    /// Whether the rule also has paths that are not excepted. Otherwise it has no path of its own to protect.
    ///
    /// `*/pub` is excepted, and the host's only rule rewrites `/pub/a` to `/a`:
    /// - Refused: `/pub/a`, if that is the root rule.
    /// - Admitted: `/pub/a`, if that is the rule `/pub`.
    fn is_partly_excepted(&self) -> bool {
        self.entry.lifted.iter().any(|own| !own.has_path(self.entry.prefix().as_str()))
    }

    /// Whether the request's rule lacks a guard that has no exception for some reading of `path`.
    fn lacks_guard_of(&self, via: AliasKind, path: &str) -> bool {
        let mut lifted = self.entry.lifted.iter().filter(|own| own.is_guard && !self.is_excepted(own, via, None));
        lifted.any(|own| any_reading(path, |path| !own.has_path(path)))
    }

    /// The place of the request's own choice.
    fn own_place(&self) -> usize {
        self.index.find(&self.facts).unwrap_or_default()
    }
}
