//! An exception takes nothing away, and an excepted path opens only itself.
//!
//! Three proxies serve the same generated rules: with the policies and their `except`, with the policies alone, and without
//! the policies. `ROO_SEED` replays a run, and `ROO_REQUESTS` sets how many requests it sends.

mod backends;
mod sites;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use fastrand::Rng;
use roo_proxy::Config;

use crate::bench::{Bench, SOON};
use crate::client::{field, status};
use crate::paths::lenient_upstreams::{is_in, readings};
use backends::Backends;
use sites::{Backend, HOST, LAN, OFFICE, Policies, Rewrite, Rule, STRANGERS, Site};

const REQUESTS: u64 = 6000;

/// In a short run, and in a long one. A site costs as much as 30 requests.
const TARGETS_PER_SITE: [usize; 2] = [10, 40];

/// The share of `ROO_SOAK_MINUTES` that this test takes.
const SOAK_SECONDS_PER_MINUTE: u64 = 5;

/// By kind: how often it happened, and the first example.
type Errors = BTreeMap<&'static str, (u32, String)>;

/// The client blocks this thread, and the upstreams run on another.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_exception_takes_nothing_away_and_opens_only_its_path() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let soak = Duration::from_secs(number("ROO_SOAK_MINUTES").unwrap_or(0) * SOAK_SECONDS_PER_MINUTE);
    let (mut seed, requests) = (number("ROO_SEED").unwrap_or(1), number("ROO_REQUESTS").unwrap_or(REQUESTS));
    let backends = Backends::start().await;
    let (mut run, began) = (Run::start(&backends), Instant::now());
    let targets = TARGETS_PER_SITE[usize::from(requests > REQUESTS || !soak.is_zero())];
    // Each site has a seed of its own, so a run that starts with it fails at once.
    while run.sent < requests || began.elapsed() < soak {
        run.check(&backends, seed, targets);
        seed = seed.wrapping_add(1);
    }
    println!("{} requests; checked: {:?}", run.sent, run.checked);
    let errors = run.errors.iter().map(|(kind, (count, example))| format!("{kind}, {count} times: {example}\n\n"));
    assert!(run.errors.is_empty(), "{}", String::from_iter(errors));
    for kind in ["opened", "held back", "same with credentials", "same on the LAN", "limited"] {
        assert!(run.checked.get(kind).is_some_and(|count| *count >= 10), "too few were {kind}: {:?}", run.checked);
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Response {
    status: u16,
    location: Option<String>,
    /// The place of the rule that has responded.
    rule: Option<usize>,
    /// What a file or an upstream says about itself.
    resource: Option<String>,
}

impl Response {
    /// Whether Roo refuses the path, whoever asks for it.
    fn is_ambiguous(&self) -> bool {
        matches!(self.status, 400 | 308)
    }
}

struct Run {
    /// By [`Policies`].
    proxies: Vec<(Bench, BufReader<TcpStream>)>,
    sent: u64,
    /// Numbers the clients, so that each has rate limits of its own.
    clients: u16,
    checked: BTreeMap<&'static str, u32>,
    errors: Errors,
}

impl Run {
    fn start(backends: &Backends) -> Run {
        let mut proxies = Vec::new();
        for _ in Policies::ALL {
            let trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
            let file_roots = [backends.root.path().to_owned()].into();
            let bench = Bench::with(Config { trusted_proxies, file_roots, ..Config::default() });
            let connection = connect(&bench);
            proxies.push((bench, connection));
        }
        Run { proxies, sent: 0, clients: 0, checked: BTreeMap::new(), errors: Errors::new() }
    }

    fn client(&mut self, network: &str) -> String {
        self.clients = self.clients.wrapping_add(1);
        network.replace("0.0/16", &format!("{}.{}", self.clients >> 8, self.clients & 255))
    }

    /// Clients in the office have the password.
    fn send(&mut self, policies: Policies, client: &str, target: &str) -> Response {
        let (bench, connection) = &mut self.proxies[policies as usize];
        let has_password = client.starts_with(OFFICE.trim_end_matches("0.0/16"));
        let login = if has_password { "Authorization: Basic YW5uOnBhc3N3b3Jk\r\n" } else { "" };
        let headers = format!("Host: {HOST}\r\nAccept: text/html\r\nX-Forwarded-For: {client}\r\n{login}");
        connection.get_mut().write_all(format!("GET {target} HTTP/1.1\r\n{headers}\r\n").as_bytes()).unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(connection.read_line(&mut head).unwrap(), 0, "{target} got no response");
        }
        let mut body = vec![0; field(&head, "content-length").expect(&head).parse().unwrap()];
        connection.read_exact(&mut body).unwrap();
        if field(&head, "connection").is_some() {
            *connection = connect(bench);
        }
        let resource = String::from_utf8(body).unwrap().strip_prefix(backends::MARK).map(str::to_owned);
        let (status, location, rule) =
            (status(&head), field(&head, "location").map(str::to_owned), field(&head, "x-rule"));
        self.sent += 1;
        Response { status, location, rule: rule.map(|place| place.parse().unwrap()), resource }
    }

    fn check(&mut self, backends: &Backends, seed: u64, targets: usize) {
        let mut random = Rng::with_seed(seed);
        let site = Site::random(&mut random, backends);
        for policies in Policies::ALL {
            self.proxies[policies as usize].0.control.set_routes(site.table(policies));
        }
        let (mut found, mut passing) = (Vec::new(), Vec::new());
        for _ in 0..targets {
            let target = site.random_target(&mut random);
            let office = self.client(OFFICE);
            let plain = self.send(Policies::WithoutExcept, &office, &target);
            let error = self.check_target(&site, &target, &office, &plain).err();
            found.extend(error.map(|(kind, detail)| (kind, format!("{target}: {detail}"))));
            passing.extend((!plain.is_ambiguous()).then_some(target));
        }
        found.extend(self.check_limits(&site, &passing).err());
        for (kind, detail) in found {
            self.errors.entry(kind).or_insert_with(|| (0, format!("ROO_SEED={seed} {detail}\n{site}"))).0 += 1;
        }
    }

    /// `plain` is what the client in the `office` gets without the exceptions.
    fn check_target(
        &mut self,
        site: &Site,
        target: &str,
        office: &str,
        plain: &Response,
    ) -> Result<(), (&'static str, String)> {
        let passed = self.send(Policies::WithExcept, office, target);
        if !plain.is_ambiguous() {
            self.count("same with credentials");
            if passed != *plain {
                return Err(("a client with credentials gets another response", format!("{passed:?}, not {plain:?}")));
            }
        }
        for network in [STRANGERS].into_iter().chain(site.excepts_lan().then_some(LAN)) {
            let client = self.client(network);
            let got = self.send(Policies::WithExcept, &client, target);
            if got.is_ambiguous() && !plain.is_ambiguous() {
                return Err(("a client gets 400 in place of the policy", format!("{client}: {got:?}")));
            }
            let is_all_lifted = network == LAN && site.policies.iter().all(|it| it.excepts_lan());
            if got.resource.is_some() || is_all_lifted {
                let open = self.send(Policies::None, &client, target);
                // A policy can make a rule as strict as the one whose guard refuses an ambiguous path without it.
                if got != open && !(open.is_ambiguous() && (got.resource.is_none() || got == *plain)) {
                    let detail = format!("{client}: {got:?}, not {open:?}; without exceptions {plain:?}");
                    return Err(("the response is not that without the policy", detail));
                }
                self.count(if network == LAN { "same on the LAN" } else { "served" });
            }
            let Some(rule) = got.rule.map(|place| &site.rules[place]) else { continue };
            for policy in site.policies.iter().filter(|it| it.refuses(rule, network)) {
                let items = policy.paths();
                let is_excepted = items.iter().any(|(path, _)| is_in(target, path));
                match &got.resource {
                    Some(resource)
                        if !is_within(site, rule, &items, target, resource)
                            && !self.is_only_mounted(site, rule, &items, resource) =>
                    {
                        let kind = match rule.rewrite {
                            Rewrite::None | Rewrite::Strip if resource.contains(".php ") => "a script is opened",
                            Rewrite::None | Rewrite::Strip => "a page for other paths is opened",
                            _ => "a rewrite leaves the excepted path",
                        };
                        return Err((kind, format!("{client} gets {resource}")));
                    }
                    Some(_) => self.count("opened"),
                    None if is_excepted && matches!(got.status, 401 | 403) => {
                        self.count("held back");
                        if site.is_plain(rule) && plain.resource.as_deref() == Some(target) && is_simple(target) {
                            return Err(("an excepted path is not open", format!("{client}: {got:?}")));
                        }
                    }
                    None => {}
                }
            }
        }
        Ok(())
    }

    /// Whether a rewrite has only changed the prefix of an excepted path, and no rule serves the result as it is.
    fn is_only_mounted(&mut self, site: &Site, rule: &Rule, items: &[(&str, bool)], resource: &str) -> bool {
        let path = resource.split(' ').next().unwrap();
        let public = |path: &str| match rule.rewrite {
            Rewrite::DropLanguage if !rule.prefix.is_empty() => Some(format!("{}{path}", rule.prefix)),
            Rewrite::ToScript if rule.backend == Backend::Http => path.strip_prefix("/index.php").map(str::to_owned),
            _ => None,
        };
        let is_excepted = |path: String| items.iter().any(|it| is_in(&path, it.0));
        if !readings(path).all(|(_, path)| public(&path).is_some_and(is_excepted)) {
            return false;
        }
        let office = self.client(OFFICE);
        let direct = self.send(Policies::WithoutExcept, &office, path);
        let is_http = |rule: &Rule| rule.backend == Backend::Http;
        direct.resource.as_deref() != Some(resource)
            || direct.rule.is_some_and(|it| is_http(&site.rules[it]) != is_http(rule))
    }

    /// One client uses up the rate limits of the rules, on excepted and other paths.
    fn check_limits(&mut self, site: &Site, targets: &[String]) -> Result<(), (&'static str, String)> {
        let client = self.client(OFFICE);
        for target in targets.iter().filter(|_| site.rules.iter().any(|rule| rule.has_rate_limit)) {
            let plain = self.send(Policies::WithoutExcept, &client, target);
            let got = self.send(Policies::WithExcept, &client, target);
            if (got.status == 429) != (plain.status == 429) {
                return Err(("a rate limit counts differently", format!("{target} of {targets:?}: {got:?}")));
            }
            self.count(if got.status == 429 { "limited" } else { "within the limit" });
        }
        Ok(())
    }

    fn count(&mut self, kind: &'static str) {
        *self.checked.entry(kind).or_default() += 1;
    }
}

fn connect(bench: &Bench) -> BufReader<TcpStream> {
    let socket = TcpStream::connect(bench.http).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    BufReader::new(socket)
}

fn is_simple(target: &str) -> bool {
    target.split('/').skip(1).all(|name| name.trim_end_matches(".html").bytes().all(|it| it.is_ascii_lowercase()))
        && !target.contains("//")
}

/// Whether the `items` of a policy, each a path and whether it names the host, allow that `rule` serves `resource`.
fn is_within(site: &Site, rule: &Rule, items: &[(&str, bool)], target: &str, resource: &str) -> bool {
    let (path, path_info) = resource.split_once(' ').map_or((resource, None), |(file, rest)| (file, Some(rest)));
    let public = |path: &str| match rule.rewrite {
        Rewrite::Strip => format!("{}{path}", rule.prefix),
        Rewrite::AddPrefix => path.strip_prefix("/v1").unwrap_or(path).to_owned(),
        _ => path.to_owned(),
    };
    let is_excepted = |path: &str| items.iter().any(|(item, _)| is_in(&public(path), item));
    // A rule within an excepted path has paths of its own, unless the root rule serves the same ones.
    if items.iter().any(|(item, _)| is_in(rule.prefix, item)) && !site.shares_paths_with_root(rule) {
        return true;
    }
    if rule.backend == Backend::Http {
        return readings(path).all(|(_, path)| is_excepted(&path));
    }
    let sent = readings(target).next().unwrap().1;
    let mut exact = items.iter().filter(|(item, is_exact)| *is_exact && is_in(&sent, item));
    is_excepted(path)
        || exact.any(|(item, _)| match path_info {
            Some(page) => path == "/index.php" && (page.is_empty() || is_excepted(page)) || is_in(item, &public(path)),
            None => path.strip_suffix(".html").is_some_and(is_excepted),
        })
}
