//! Decides whether a difference between Roo and the original proxy is of a kind that the import announced in a general warning.

use super::{CLIENTS, Case};
use crate::apply::AS_ANN;
use crate::proxy_files::generate::DIRECTORIES;
use crate::proxy_files::pair::{Outcome, Pair, Request, cleaned};
use crate::support::Result;

impl Case {
    /// Whether the import printed a general warning for the site, and this difference is of the kind that it names.
    pub(super) async fn is_warned(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> Result<bool> {
        let Request { method, path, query, host, .. } = &self.request;
        let warns = |words| pair.warns(&self.request, words);
        let adds_slash = |outcome: &Outcome, query| outcome.location == Some(cleaned(&format!("{path}/{query}")));
        let is_for_file = expected.handler() == "served from disk"
            || adds_slash(expected, query.as_str())
            || adds_slash(expected, "");
        let is_for_script = expected.handler().ends_with(".php") || expected.status == 404 && path.contains(".php");
        let is_refused = expected.served.is_none() && expected.location.is_none();
        let is_error = got.status >= 400 && got.served.is_none();
        if host.starts_with("x.") || !pair.has_site(&self.request) {
            // The request is for no site, to which Caddy answers 200 without a body.
            return Ok(matches!(got.status, 404 | 421)
                && is_error
                && (is_refused || pair.loses_deeper_names(&self.request)));
        }
        if warns("a directory without an index file") && self.has_no_index(pair, expected, got).await? {
            return Ok(true);
        }
        if warns("or needless escapes") && self.is_like_clean_path(pair, expected, got).await? {
            return Ok(true);
        }
        if matches!(expected.status, 0 | 401 | 403) && got.served.is_some() {
            return Ok(false);
        }
        let is_odd = !self.is_ordinary;
        let kinds = [
            ("closes the connection", (expected.status, got.status) == (0, 403)),
            ("names another port", got.status == 421 && !host.ends_with(&format!("@{}", self.request.port))),
            ("refused after a login", (expected.status, got.status) == (401, 403)),
            // No generated guard answers 405.
            (
                "only GET and HEAD",
                *method == "POST"
                    && (is_for_file || expected.status == 405 || is_refused && got.status == 405)
                    && got.handler() != "served from disk",
            ),
            ("starts with a dot", cleaned(path).contains("/.") && (is_for_file || is_refused && is_error)),
            (
                "names no file or script",
                is_odd && (is_error || is_for_file || is_for_script && got.handler().ends_with("/index.php")),
            ),
            // Caddy 2.6 refuses some escapes itself, and matches a path without its final spaces.
            (
                "or needless escapes",
                is_odd
                    && (got.served.is_none()
                        || expected.handler() == got.handler()
                        || pair.proxy == "caddy"
                            && (expected.status == 400 || expected.status < 400 && path.contains("%20"))),
            ),
            (
                "own address in `Location`",
                expected.location.as_ref().is_some_and(|it| it.starts_with("127."))
                    && (expected.status, &expected.served, &expected.headers)
                        == (got.status, &got.served, &got.headers),
            ),
            (
                "`.php` in its name",
                got.status == 404
                    && (path.contains(".php") && (is_for_file || is_refused) || expected.handler() == "source"),
            ),
            // Caddy 2.6 also drops the query.
            (
                "301 instead of 308",
                (expected.status, got.status) == (308, 301) && is_for_file && adds_slash(got, query),
            ),
            ("a router is chosen", self.is_for_other_router(pair, expected, got)),
        ];
        Ok(kinds.into_iter().any(|(words, is_of_kind)| is_of_kind && warns(words))
            || (got.status == 400 || got.status == 308 && adds_slash(got, query))
                && warns("may lead to a protected one")
                && (is_refused || is_odd || self.is_protected_elsewhere(pair, expected, got).await?))
    }

    /// Whether the original misreads this spelling, and Roo does exactly what the original does when the same client sends
    /// the clean path. Roo then loses no guard, because the client can get the same response from the original.
    async fn is_like_clean_path(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> Result<bool> {
        let path = &self.request.path;
        // Caddy enters `handle_path /pub/*` for `/a%2F../pub/x`, but leaves the prefix in the path. The rules inside the
        // block then see `/pub/x` instead of `/x`.
        let keeps_prefix = pair.proxy == "caddy" && (path.contains("%2F..") || path.contains("/%2e%2E"));
        // Caddy and Traefik read `/api/.` as `/api`, where RFC 3986 has `/api/`.
        let loses_slash = pair.proxy != "nginx" && (path.ends_with("/.") || path.ends_with("/.."));
        if !keeps_prefix && !loses_slash {
            return Ok(false);
        }

        // An outcome has only the cleaned target. But an upstream might read `/admin%2F../x` as a path below `/admin`, and
        // `/api/.` as `/api`. The latter is harmless if the original only redirects `/api`.
        let target = pair.target_behind_roo(&self.request).await?.unwrap_or_default();
        let forwarded = target.split('?').next().unwrap_or_default();
        let has_parent = forwarded.contains("..") || forwarded.contains("%2e%2E");
        let has_final_dot =
            forwarded.ends_with("/.") && cleaned(forwarded) != "/" && !(300..400).contains(&expected.status);
        if has_parent || has_final_dot {
            return Ok(false);
        }

        let (expected_for_clean_path, _) = pair.both(&self.with_path(cleaned(path))).await?;
        Ok(expected_for_clean_path == *got)
    }

    /// Among Traefik's routers, Roo chooses by whole segments of the path as it came. It may not lose a guard by that.
    fn is_for_other_router(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> bool {
        pair.proxy == "traefik" && !self.has_clear_segments && (expected.served.is_some() || got.served.is_none())
    }

    /// Whether nginx finds no index file that it may serve, and Roo goes on with the next one or as for a missing file.
    async fn has_no_index(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> Result<bool> {
        if pair.proxy != "nginx" {
            return Ok(false);
        }

        let path = cleaned(&self.request.path);
        let directory = path.trim_end_matches('/');
        // Roo never sends a script's source. nginx does for `deny all` if `satisfy any` lets a password override that.
        let index_is_source = self.get_with_password(pair, format!("{directory}/")).await?.handler() == "source"
            && pair.warns(&self.request, "`.php` in its name");
        let ask = async |end| pair.original(&self.with_path(format!("{directory}{end}"))).await;
        let (lacks_index, missing) = match (expected.status, path.ends_with('/')) {
            (301, false) => {
                let with_slash = ask("/").await?;
                let is_proxied =
                    with_slash.handler().contains("host=") && ask("/a.txt").await?.handler() == "served from disk";
                let is_unused = with_slash.status == 403 || is_proxied || index_is_source;
                (is_unused || !self.serves_index_file(pair, directory).await?, "-none")
            }
            (status, true) => (status == 403 || index_is_source, "/none/"),
            _ => return Ok(false),
        };

        let missing = ask(missing).await?;
        // Where nginx answers 405 for a POST to a fallback page, Roo may answer 404.
        let is_wrong_method = got.status == 405 || (missing.status, got.status) == (405, 404);
        let is_like_missing = is_wrong_method || missing.status == got.status && missing.handler() == got.handler();
        Ok(lacks_index && (is_like_missing || ask("/index.html").await? == *got))
    }

    /// Whether the original serves an index file of `directory` under that file's own path, and not just a fallback.
    async fn serves_index_file(&self, pair: &Pair, directory: &str) -> Result<bool> {
        let page = self.get_with_password(pair, format!("{directory}/index.html")).await?;
        let fallback = self.get_with_password(pair, format!("{directory}/none.html")).await?;
        let script = self.get_with_password(pair, format!("{directory}/index.php")).await?;
        Ok(page.handler() == "served from disk" && page.served != fallback.served
            || script.handler() == format!("served by {directory}/index.php"))
    }

    async fn get_with_password(&self, pair: &Pair, path: String) -> Result<Outcome> {
        let password = format!("Authorization: {AS_ANN}\r\n");
        let headers = self.request.headers.replace(&password, "") + &password;
        pair.original(&Request { method: "GET", headers, ..self.with_path(path) }).await
    }

    fn with_path(&self, path: String) -> Request {
        Request { path, ..self.request.clone() }
    }

    /// The other paths of the content that the original has served or redirected to.
    async fn other_paths(&self, pair: &Pair, expected: &Outcome) -> Result<Vec<String>> {
        let path = &self.request.path;
        let target_of = |outcome: &Outcome| outcome.served.as_ref().map(|(_, target)| target.clone());
        let shorter = ["/", "index.html", "/index.html"].iter().filter_map(|end| path.strip_suffix(end));
        let script = expected.handler().strip_prefix("served by ");
        let mut others: Vec<_> = shorter.chain(script).map(str::to_owned).collect();
        others.extend(target_of(expected));
        others.extend(expected.location.clone());
        others.extend(self.paths_through_aliases(pair).await?);

        // A path that only lacks the final slash of a refused path must be redirected, and may not get 400. So the
        // directory counts only if the original serves it to this client.
        let directory = format!("{}/", path.trim_end_matches('/'));
        let as_directory = pair.original(&Request { method: "GET", ..self.with_path(directory.clone()) }).await?;
        if let Some(target) = target_of(&as_directory) {
            others.extend([target, format!("{directory}index.html"), directory]);
        }

        Ok(others.iter().filter_map(|other| other.split('?').next()).map(str::to_owned).collect())
    }

    /// The paths at which the original serves the requested directory's files from another location, by nginx's `alias`.
    async fn paths_through_aliases(&self, pair: &Pair) -> Result<Vec<String>> {
        let mut paths = Vec::new();
        for location in DIRECTORIES.into_iter().chain([""]) {
            let outcome = self.get_with_password(pair, format!("{location}/a.txt")).await?;
            let file = outcome.served.as_ref().filter(|_| outcome.handler() == "served from disk");
            let directory = file.and_then(|(_, file)| file.strip_suffix("a.txt"));
            let rest = directory.and_then(|directory| self.request.path.strip_prefix(directory));
            paths.extend(rest.map(|rest| format!("{location}/{rest}")));
        }
        Ok(paths)
    }

    /// Whether the original refuses some client at another path of the content for which Roo answers 400 or 308.
    async fn is_protected_elsewhere(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> Result<bool> {
        let Request { path, headers, .. } = &self.request;
        let others = match got.status {
            308 => vec![format!("{path}/")],
            _ => self.other_paths(pair, expected).await?,
        };
        let headers = headers.replace(&format!("Authorization: {AS_ANN}\r\n"), "");
        for other in others.iter().filter(|other| other.starts_with('/') && *other != path) {
            for (client, method) in CLIENTS.into_iter().flat_map(|client| [(client, "GET"), (client, "POST")]) {
                for headers in [headers.clone(), String::new()] {
                    let anonymous = Request { client, method, headers, ..self.with_path(other.to_owned()) };
                    if matches!(pair.original(&anonymous).await?.status, 0 | 401 | 403 | 404) {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }
}
