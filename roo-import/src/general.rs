//! The general differences: those that follow from what a site uses, and not from one line of its configuration.
//!
//! Details for nginx: `/index.php/a` gives an index or fallback script `/a` as `PATH_INFO`, even if the location ends
//! in `\.php$`. For a directory without an index file, nginx answers 403, or first redirects to add the trailing slash.
//! `Location` is also rewritten in a nested location whose parent has another `proxy_pass`.
//!
//! Details for Caddy: with `{path}/` in `try_files`, a directory without an index file leads to the next entry, where
//! Caddy answers 404. With a separate `try_files` before `php_fastcgi`, `/admin` is redirected to `/admin/` before its
//! index script runs, and `/tool.php/x` runs `tool.php`, where Caddy uses the fallback. A `POST` without an upstream or
//! an index script gets 405, even if the file does not exist.
//!
//! Caddy's `path` matcher treats `İ` (U+0130) as `i`, and the Kelvin sign (U+212A) as `k`. Roo does not, so it applies
//! no redirect to a path with these letters. If the path with plain letters is protected, Roo answers 400.

use std::collections::BTreeMap;

use serde_json::Value;

use super::rule::{self, GUARDS};
use super::{items, members, quoted, texts};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Proxy {
    Nginx,
    Caddy,
    Traefik,
}

const LIMITS: [&str; 3] = ["rate_limit", "max_in_flight", "max_in_flight_per_client"];

// These cannot be read from the rules of one site.
pub(super) const NO_RESPONSE: &str = "Roo answers 403 where the original closes the connection";
pub(super) const HTTPS_REDIRECT: &str = "the redirect to HTTPS has status 308 instead of 301";
pub(super) const LOCATION: &str = "the upstream's own address in `Location` is also replaced where nginx leaves it, as outside the path of `proxy_pass`";
pub(super) const WEBROOT: &str =
    "Roo answers ACME challenges itself, so their web root is left out; stop Certbot's renewal for this site";
pub(super) const OTHER_PORT: &str = "a request whose `Host` names another port of this host gets 421";
pub(super) const EXPIRES: &str = "`expires` sends only `Cache-Control`, and leaves the header `Expires` as it is";
pub(super) const NOT_CLEANED: &str =
    "a path with `//`, `..`, `;` or needless escapes may get an error, or reach the upstream as it was sent";
pub(super) const NO_LOGIN: &str = "a request that is refused after a login gets the refusal at once, instead of 401";

/// Continues a sentence about an expression for which `file` is the result of
/// [`file_taken_as_directory`](crate::condition::Condition::file_taken_as_directory).
#[must_use]
pub fn guarded_directories(file: &str) -> String {
    let [file, directory] = [file, &format!("{file}/")].map(quoted);
    format!(
        "guards {directory}, so Roo does not serve paths such as {file}, but redirects them there; guard these paths too, \
         or name the directories"
    )
}

/// The general differences from Traefik of each site, such as `https://shop.example`, in a converted route file.
#[must_use]
pub fn traefik_differences(file: &Value) -> BTreeMap<&str, Vec<&'static str>> {
    let mut sites = BTreeMap::<&str, (Vec<&Value>, bool)>::new();
    for (key, route) in members(&file["routes"]) {
        let (site, path) = key.split_at(key.match_indices('/').nth(2).map_or(key.len(), |(at, _)| at));
        let (documents, has_prefix) = sites.entry(site).or_default();
        documents.extend(texts(&route["policies"]).map(|name| &file["policies"][name]).chain([route]));
        *has_prefix |= path.len() > 1 && !path.starts_with("/;");
    }
    let mut origins = BTreeMap::<&str, Vec<&str>>::new();
    for site in sites.keys().copied() {
        let Some(authority) = site.strip_prefix("http://").or(site.strip_prefix("https://")) else { continue };
        let host = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(authority, |it| it.0);
        origins.entry(host).or_default().push(site);
    }
    let mut all = BTreeMap::new();
    for (site, (documents, has_prefix)) in sites {
        all.insert(site, of(Proxy::Traefik, &documents, has_prefix));
    }
    for (host, sites) in origins {
        if sites.len() > 1 && sites.iter().any(|site| !site.ends_with(host)) {
            sites.into_iter().for_each(|site| all.entry(site).or_default().push(OTHER_PORT));
        }
    }
    all
}

/// Those of a site with these documents.
pub(super) fn of(proxy: Proxy, documents: &[&Value], has_prefix: bool) -> Vec<&'static str> {
    let any = |holds: &dyn Fn(&Value) -> bool| documents.iter().any(|document| holds(document));
    let has = |pointer: &str| any(&|document| document.pointer(pointer).is_some());
    let [nginx, caddy, traefik] = [Proxy::Nginx, Proxy::Caddy, Proxy::Traefik].map(|one| one == proxy);

    let serves_files = |it: &Value| rule::directory(it).is_some() || it.pointer("/files/root").is_some();
    let files = any(&serves_files);
    let php = any(&rule::is_php);
    let paths = has_prefix || any(&|it| tests_path(&it["match"]));
    let guards = any(&|it| rule::refuses(it) || GUARDS.iter().any(|name| it.get(name).is_some()));
    let lacks_lifetime = |it: &Value| {
        let edits = members(&it["headers"]["response"]).flat_map(|(_, edits)| members(edits));
        serves_files(it) && !edits.chain(members(&it["files"]["headers"])).any(|(name, _)| name == "Cache-Control")
    };
    let keeps_host = |it: &Value| {
        rule::destinations(it).any(|to| to.starts_with("https:")) && it.pointer("/headers/request/set/Host").is_none()
    };

    let is_limited = |it: &&&Value| LIMITS.iter().any(|name| it.get(name).is_some());
    let limited_rules = documents.iter().filter(is_limited).count();

    let table = [
        (files, "a file or directory whose name starts with a dot is not served, except `.well-known`"),
        (
            files,
            "only GET and HEAD get a file or a directory's redirect; other methods go to the application, or get 404 or 405",
        ),
        (
            files && (nginx || has("/files/lookup") || has("/files/fallback")),
            "a directory without an index file counts as missing, and gets the fallback or 404; add an index file",
        ),
        (
            files && caddy,
            "the final slash of a directory is added with status 301 instead of 308, and that of a file is not removed",
        ),
        (
            any(&lacks_lifetime) || has("/files/headers"),
            "a file or a directory's redirect gets `Cache-Control: no-cache`, unless the site sets that header",
        ),
        (
            any(&|it| it["auth"].is_object()),
            "a response behind a login gets `Cache-Control: private`; set `cdn_cache` if a cache in front may keep it",
        ),
        (files || php, "a path with `..`, `\\` or `%2F` names no file or script, and gets the fallback or an error"),
        (files, "text files get `Vary: Accept-Encoding`, and `charset=utf-8` unless `files.types` has another"),
        (files, "a file with `.php` in its name, or that starts with `<?php`, gets 404 if it may be source code"),
        (files, "a file gets 404 if an `.htaccess` file denies it to strangers, or if it is a link to a dot file"),
        (
            php && files,
            "Roo chooses between files and scripts in its own order, so `/a.php/b` may run `a.php`; `files.lookup` changes it",
        ),
        (caddy && php && !files, "without `file_server`, only the index script runs; set `files.root`"),
        (
            paths && guards,
            "a path that may lead to a protected one gets 400, such as `/ADMIN` or `/admin/` for `/admin`; a missing final slash is added by a redirect",
        ),
        (paths || php || has("/rewrite") || has("/redirect/from"), NOT_CLEANED),
        (
            traefik && paths,
            "a router is chosen by whole segments of the path as it was sent, so `/apix` and `//api` are not in `/api`",
        ),
        (traefik && has("/redirect"), "redirects have status 307 or 308, also for GET"),
        (
            has("/headers/response") || has("/files/headers"),
            "an error may have other response headers: Roo adds those of the rule that answers, whatever the status",
        ),
        (
            nginx && has("/rate_limit"),
            "each rule counts its rate limit by itself and answers 429, and a burst is not delayed",
        ),
        (
            nginx && has("/max_in_flight_per_client"),
            "each rule counts a client's requests in flight by itself and answers 429, and an IPv6 /64 is one client",
        ),
        (
            traefik && limited_rules > 1,
            "each rule counts a limit by itself, so a router with alternatives, such as several paths, has one counter for each",
        ),
        (
            nginx && has("/standby"),
            "a backup gets no requests while another server is only frozen or busy; add a health check",
        ),
        (
            has("/accel_redirect"),
            "`X-Accel-Redirect` reaches only the directories of `internal` locations, and follows no link out of them",
        ),
        (caddy && any(&keeps_host), "an HTTPS upstream gets the client's `Host`; set another with `header_up`"),
    ];

    table.into_iter().filter_map(|(applies, warning)| applies.then_some(warning)).collect()
}

/// Whether a `match`, or a list of them, depends on the path.
fn tests_path(matching: &Value) -> bool {
    let field = |(name, value): (&str, &Value)| match name {
        "not" | "any" | "all" => tests_path(value),
        _ => matches!(name, "exact" | "prefix" | "regex"),
    };
    items(matching).iter().any(tests_path) || members(matching).any(field)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_limit_of_traefik_on_several_rules_is_announced() {
        let limited = json!({ "to": "http://app", "rate_limit": { "rate": "1/h" } });
        let routes = json!({ "http://a.test/x": limited, "http://a.test/y": limited, "http://b.test": limited });
        let file = json!({ "routes": routes });

        let differences = traefik_differences(&file);
        let is_announced = |site: &str| differences[site].iter().any(|it| it.contains("one counter for each"));
        assert_eq!(["http://a.test", "http://b.test"].map(is_announced), [true, false]);
    }
}
