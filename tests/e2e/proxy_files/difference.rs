//! Compares Roo with nginx, Caddy and Traefik on random sites and requests. `ROO_SEED` chooses both, and `ROO_SOAK_MINUTES`
//! adds further seeds.
//!
//! The test compares the status, the upstream or script that was reached, the path and query, the file, `Location` and
//! the configured headers. It does not compare error pages or their `no-store` header, and treats different spellings
//! of one path or URL as equal. If a request matches no site, neither proxy may serve it. A warning for a site excuses
//! that site's differences, and a warning about all sites only the kind of difference that it describes.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};

use super::generate::{DIRECTORIES, Generator, SITES};
use super::pair::{Backends, Outcome, Pair, Request, cleaned};
use crate::apply::AS_ANN;
use crate::support::{Result, ensure};

const REQUESTS: usize = 1500;
const CONCURRENCY: usize = 8;
const CLIENTS: [u8; 4] = [2, 3, 4, 9];
/// The share of `ROO_SOAK_MINUTES` that each proxy takes.
const SOAK_SECONDS_PER_MINUTE: u64 = 3;

#[tokio::test]
async fn nginx_and_roo_agree() -> Result<()> {
    compare_seeds("nginx", Generator::nginx).await
}

#[tokio::test]
async fn caddy_and_roo_agree() -> Result<()> {
    compare_seeds("caddy", Generator::caddy).await
}

#[tokio::test]
async fn traefik_and_roo_agree() -> Result<()> {
    compare_seeds("traefik", Generator::traefik).await
}

async fn compare_seeds(proxy: &'static str, generate: fn(&mut Generator) -> String) -> Result<()> {
    let number = |name, default| std::env::var(name).map_or(Ok(default), |text| text.parse::<u64>());
    let end = Instant::now() + Duration::from_secs(number("ROO_SOAK_MINUTES", 0)? * SOAK_SECONDS_PER_MINUTE);
    for seed in number("ROO_SEED", 1)?.. {
        compare(proxy, generate, seed).await?;
        if Instant::now() > end {
            break;
        }
    }
    Ok(())
}

async fn compare(proxy: &'static str, generate: fn(&mut Generator) -> String, seed: u64) -> Result<()> {
    let (backends, mut generator) = (Backends::start(proxy).await?, Generator { rng: fastrand::Rng::with_seed(seed) });
    let config = generate(&mut generator);
    let pair = &Pair::start(&backends, proxy, &config).await?;
    let mut cases: Vec<_> = (0..REQUESTS).map(|_| Case::random(&mut generator)).collect();
    // Random requests seldom meet the guards that these are close to.
    for (number, path) in (1..SITES).flat_map(|number| ["/.well-known/a", "/admin", "/app"].map(|path| (number, path)))
    {
        let request = Request::get(&format!("s{number}.test"), path);
        cases.push(Case { request, is_ordinary: true, has_clear_segments: false });
    }
    let outcomes = stream::iter(&cases).map(|case| async move { (case, pair.both(&case.request).await) });
    let (mut faults, mut served, mut refused, mut general, mut reported) = (Vec::new(), 0, 0, 0, 0);
    for (case, outcomes) in outcomes.buffered(CONCURRENCY).collect::<Vec<_>>().await {
        let (expected, got) = outcomes?;
        if expected == got {
            served += usize::from(got.served.is_some());
            refused += usize::from(got.status >= 400);
        } else if case.is_warned(pair, &expected, &got).await? {
            general += 1;
        } else if pair.is_reported(&case.request) && (got.served.is_none() || !matches!(expected.status, 0 | 401 | 403))
        {
            // No warning excuses a lost guard.
            reported += 1;
        } else {
            faults.push(format!("{:?}\n  {proxy}: {expected:?}\n  Roo: {got:?}", case.request));
        }
    }
    let first = faults[..faults.len().min(20)].join("\n");
    ensure!(
        faults.is_empty(),
        "{} differences with ROO_SEED={seed}:\n{first}\n{config}\n{}",
        faults.len(),
        pair.report
    );
    let checked = cases.iter().filter(|case| !pair.is_reported(&case.request)).count();
    ensure!(checked > REQUESTS / 2, "the import reports most sites as different: {}", pair.report);
    ensure!(served > REQUESTS / 10 && refused > REQUESTS / 20, "only {served} are served and {refused} refused");
    ensure!(general + reported < REQUESTS / 2, "{general} and {reported} requests differ with a warning");
    println!(
        "{proxy}, seed {seed}: {served} served alike, {refused} refused alike, {general} + {reported} differ as reported"
    );
    Ok(())
}

struct Case {
    request: Request,
    /// Whether the path is spelled as a browser would.
    is_ordinary: bool,
    /// Whether the path needs no cleaning, and has a slash after its directory.
    has_clear_segments: bool,
}

impl Case {
    fn random(generator: &mut Generator) -> Self {
        let number = generator.rng.usize(..SITES);
        let port = usize::from(generator.rng.u8(..100) < if number % 4 == 3 { 60 } else { 3 });
        let site = if number == 0 { "a.w.test".to_owned() } else { format!("s{number}.test") };
        let directory = if generator.rng.u8(..4) == 0 { "" } else { generator.one(&DIRECTORIES) };
        let ends = "  / / /x /y /a.txt /a.css /page /index.html /index.php /b.php /b.php/p /away /.env .php x /admin/x";
        let end = generator.one(&Vec::from_iter(ends.split(' ')));
        let mut path = format!("/{}", format!("{directory}{end}").trim_start_matches('/'));
        let (mut host, spelling) = (format!("{site}:@{port}"), generator.rng.u8(..40));
        let other = generator.one(&DIRECTORIES);
        match spelling {
            0 => host = site.to_uppercase(),
            1 => host = format!("{site}:@{}", 1 - port),
            2 => host = format!("{site}:1"),
            3 => host = format!("x.{site}"),
            4 => path = path.to_uppercase(),
            5 => path = path.replace('a', "%61").replace('.', "%2e"),
            6 => path = format!("/{path}"),
            7 => path = format!("/{}", path[1..].replace('/', "//")),
            8 => path = format!("/{}", path[1..].replace('/', "%2f")),
            9 => path = format!("/.{path}"),
            10 | 11 => {
                let up = generator.one(&["/..", "/%2e%2E", "%2F.."]).repeat(other.matches('/').count());
                path = format!("{other}{up}{path}");
            }
            12 => path += generator.one(&[";a", "/.", "%20", "/x/.."]),
            _ => {}
        }
        let password = if generator.rng.u8(..3) == 0 { format!("Authorization: {AS_ANN}\r\n") } else { String::new() };
        let request = Request {
            site,
            host,
            port,
            method: generator.one(&["GET", "GET", "GET", "GET", "POST"]),
            query: generator.one(&["", "", "?a=1"]).to_owned(),
            headers: password + generator.one(&["", "", "X-Team: blue\r\n"]),
            client: generator.one(&CLIENTS),
            path,
        };
        let is_ordinary = !(4..=12).contains(&spelling);
        Self { request, is_ordinary, has_clear_segments: end.starts_with('/') && !(6..=12).contains(&spelling) }
    }

    /// Whether the import printed a general warning for the site, and this difference is of the kind that it names.
    async fn is_warned(&self, pair: &Pair, expected: &Outcome, got: &Outcome) -> Result<bool> {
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
        if warns("or needless escapes") && self.is_like_clean_path(pair, got).await? {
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
    async fn is_like_clean_path(&self, pair: &Pair, got: &Outcome) -> Result<bool> {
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
        // `/api/.` as `/api`.
        let target = pair.target_behind_roo(&self.request).await?.unwrap_or_default();
        let forwarded = target.split('?').next().unwrap_or_default();
        let has_parent = forwarded.contains("..") || forwarded.contains("%2e%2E");
        let has_final_dot = forwarded.ends_with("/.") && cleaned(forwarded) != "/";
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

        // A path that only lacks the final slash of a refused path must be redirected, and may not get 400. So the
        // directory counts only if the original serves it to this client.
        let directory = format!("{}/", path.trim_end_matches('/'));
        let as_directory = pair.original(&Request { method: "GET", ..self.with_path(directory.clone()) }).await?;
        if let Some(target) = target_of(&as_directory) {
            others.extend([target, format!("{directory}index.html"), directory]);
        }

        Ok(others.iter().filter_map(|other| other.split('?').next()).map(str::to_owned).collect())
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
