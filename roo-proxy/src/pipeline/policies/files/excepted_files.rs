//! An exception for a file or a directory opens only what is there, and no script outside it.
//!
//! With `shop.example/uploads` excepted, `/uploads/resize.php` runs without the policy. `/uploads/missing.png` leads to
//! `/index.php`, and gets the policy. If there is no directory `uploads`, only the application knows the path, and
//! `/index.php` runs without the policy.

use percent_encoding::utf8_percent_encode;
use roo_route::fastcgi::SCRIPT_SUFFIX;
use roo_route::files::SPECIAL;
use roo_route::files::path::requested;
use roo_route::policy::Exceptions;
use roo_route::{HostPattern, PathPrefix};

use super::search::Search;
use super::without_query;
use crate::router::client_lists::excepts_client;
use crate::router::rewrite::rewritten;
use crate::router::spelling::{any_reading, below};

/// A script that a request is about to run on a rule that lacks some of its policies.
pub(super) struct ExceptedScript<'a> {
    pub(super) search: &'a Search<'a>,
    /// Decoded, and relative to the root.
    pub(super) file: &'a str,
    /// The part of its prefix that the rule removes.
    pub(super) removed_prefix: &'a str,
}

/// Where the script is, relative to an excepted path.
enum Position {
    Inside,
    Outside,
    /// The excepted path is no file or directory.
    NotOnDisk,
}

impl ExceptedScript<'_> {
    /// Whether the request lacks a policy only because of a file or a directory that does not have the script.
    pub(super) async fn needs_policy(&self) -> bool {
        let mut readings = Vec::new();
        let has_more_readings = any_reading(without_query(&self.search.request.path), |path| {
            readings.push(path.to_owned());
            false
        });

        for exceptions in &self.search.entry.lifted {
            if !exceptions.is_guard || self.is_excepted_itself(exceptions) {
                continue;
            }
            for path in &readings {
                if has_more_readings || self.is_outside_items(exceptions, path).await {
                    return true;
                }
            }
        }

        false
    }

    fn is_excepted_itself(&self, exceptions: &Exceptions) -> bool {
        let public_path = format!("{}/{}", self.removed_prefix, utf8_percent_encode(self.file, SPECIAL));
        excepts_client(exceptions, &|| self.search.client) || exceptions.has_path(&public_path)
    }

    async fn is_outside_items(&self, exceptions: &Exceptions, path: &str) -> bool {
        let mut is_outside = false;

        for (host, item) in Vec::from_iter(exceptions.matching(path)) {
            let names_host = matches!(host, HostPattern::Exact(_)) && !host.is_any();
            match self.position(item).await {
                Position::Inside => return false,
                Position::NotOnDisk if names_host => return false,
                Position::NotOnDisk => {}
                Position::Outside => is_outside = true,
            }
        }

        is_outside
    }

    async fn position(&self, item: &PathPrefix) -> Position {
        let mut position = Position::NotOnDisk;

        for location in self.locations(item) {
            if below(self.file, &location).is_some() {
                return Position::Inside;
            }
            if let Some(disk) = &self.search.files.disk
                && disk.may_exist(self.search.shared, &location).await
            {
                position = Position::Outside;
            }
        }

        position
    }

    /// What an excepted path may name below the root: itself, and the result of the rule's rewrites unless that is a script.
    fn locations(&self, item: &PathPrefix) -> Vec<String> {
        let path = item.without_final_slash();
        let direct = below(path, self.removed_prefix);

        let target = rewritten(self.search.entry, path).ok().flatten();
        let moved = target.as_deref().map(without_query).filter(|moved| !moved.contains(SCRIPT_SUFFIX));

        let names = direct.into_iter().chain(moved).filter_map(requested).filter(|name| !name.is_empty());
        names.map(|name| name.trim_end_matches('/').to_owned()).collect()
    }
}
