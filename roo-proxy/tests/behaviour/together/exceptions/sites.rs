//! Generates the rules of one host, policies with exceptions, and request targets.

use std::fmt;

use fastrand::Rng;
use roo_proxy::RouteTable;
use serde_json::{Value, json};

use super::backends::Backends;
use crate::host_policies::{ANN, table};
use crate::paths::lenient_upstreams::spelling;

pub(super) const HOST: &str = "a.test";

/// Its clients pass every guard.
pub(super) const OFFICE: &str = "10.1.0.0/16";
pub(super) const LAN: &str = "10.2.0.0/16";
pub(super) const STRANGERS: &str = "10.3.0.0/16";

const PREFIXES: &[&str] = &["/admin", "/app", "/app", "/pub", "/healthz"];
const EXCEPTED: &[&str] =
    &["/healthz", "/healthz", "/pub", "/pub", "/about", "/app/pub", "/remote.php/dav", "/index.php/share"];
const TAILS: &[&str] =
    &["", "", "", "/", "/x", "/secret.html", "/secret.html", "/admin/", "/pub/x", "/index.php", "/index.php/admin"];
const WORDS: &[&str] = &["admin", "pub", "healthz", "secret.html", "index.php", "remote.php", "..", "..", ".", ""];

#[derive(Clone, Copy)]
pub(super) enum Policies {
    WithExcept,
    WithoutExcept,
    None,
}

impl Policies {
    pub(super) const ALL: [Policies; 3] = [Policies::WithExcept, Policies::WithoutExcept, Policies::None];
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Backend {
    Http,
    Files,
    Php,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Rewrite {
    None,
    Strip,
    AddPrefix,
    DropLanguage,
    ToSecret,
    ToScript,
}

pub(super) struct Rule {
    key: String,
    /// Without a final slash.
    pub(super) prefix: &'static str,
    pub(super) backend: Backend,
    pub(super) rewrite: Rewrite,
    pub(super) has_rate_limit: bool,
    has_restriction: bool,
    document: Value,
}

pub(super) struct Policy {
    name: String,
    settings: Value,
    /// Otherwise only the rules that name it have it.
    covers_host: bool,
    except: Vec<String>,
}

pub(super) struct Site {
    pub(super) rules: Vec<Rule>,
    pub(super) policies: Vec<Policy>,
}

fn pick<T: Clone>(random: &mut Rng, items: &[T]) -> T {
    random.choice(items).unwrap().clone()
}

impl Policy {
    fn random(random: &mut Rng, number: usize) -> Policy {
        let login = json!({"auth": {"basic": ANN}});
        let others = [
            json!({"allow_clients": OFFICE}),
            json!({"deny_clients": STRANGERS}),
            json!({"deny_clients": "192.0.2.0/24"}),
            json!({"rate_limit": "1000/s"}),
            json!({"max_body_bytes": 1000}),
            json!({"headers": {"request": {"set": {"x-policy": "1"}}}}),
        ];
        let settings = if random.u8(..5) < 3 { login } else { pick(random, &others) };
        let item = |_| match random.u8(..7) {
            0 => LAN.to_owned(),
            _ => format!("{}{}", pick(random, &["*", HOST]), pick(random, EXCEPTED)),
        };
        let mut except: Vec<_> = (0..3).map(item).collect();
        except.truncate(random.usize(1..4));
        Policy { name: format!("p{number}"), settings, covers_host: random.u8(..8) > 0, except }
    }

    pub(super) fn excepts_lan(&self) -> bool {
        self.except.iter().any(|item| item == LAN)
    }

    /// The excepted paths, each with whether its item names the host.
    pub(super) fn paths(&self) -> Vec<(&str, bool)> {
        let items = self.except.iter().filter(|item| *item != LAN);
        items.map(|item| (&item[item.find('/').unwrap()..], item.starts_with(HOST))).collect()
    }

    fn applies_to(&self, rule: &Rule) -> bool {
        self.covers_host || rule.document["policies"].as_array().is_some_and(|all| all.contains(&json!(self.name)))
    }

    /// Whether only an excepted path lets the clients of `network`, who have no password, pass it on this rule.
    pub(super) fn refuses(&self, rule: &Rule, network: &str) -> bool {
        let has = |field: &str| !self.settings[field].is_null();
        self.applies_to(rule)
            && !(network == LAN && self.excepts_lan())
            && (has("auth") || has("allow_clients") || self.settings["deny_clients"] == network)
    }
}

impl Rule {
    fn random(random: &mut Rng, backends: &Backends, (prefix, name): (&'static str, &str), backend: Backend) -> Rule {
        let root = backends.root.path().to_str().unwrap();
        let mut document = match backend {
            Backend::Http => json!({"to": backends.http.url()}),
            Backend::Files => {
                let files = [
                    json!({"list": true}),
                    json!({"fallback": "/index.html"}),
                    json!({"fallback": "/index.html", "try": ["{path}.html"]}),
                    json!({"try": ["{path}.html"]}),
                    json!({"not_found": "/missing.html"}),
                    json!({"lookup": ["{path}", "/secret.html"]}),
                ];
                json!({"to": format!("file:{root}"), "files": pick(random, &files)})
            }
            Backend::Php => json!({"to": format!("fastcgi://{}", backends.fastcgi.address), "files": {"root": root}}),
        };
        let rewrites =
            [Rewrite::Strip, Rewrite::AddPrefix, Rewrite::DropLanguage, Rewrite::ToSecret, Rewrite::ToScript];
        let rewrite = if random.bool() { Rewrite::None } else { pick(random, &rewrites) };
        let mut set = |from: &str, to: &str| document["rewrite"] = json!({"from": from, "to": to});
        match rewrite {
            Rewrite::None => {}
            Rewrite::Strip => document["strip_prefix"] = true.into(),
            Rewrite::AddPrefix => set("^/(.*)", "/v1/$1"),
            Rewrite::DropLanguage => set("^/[a-z]+/(.*)", "/$1"),
            Rewrite::ToSecret => set("/(healthz|x)$", pick(random, &["/secret.html", "/admin/secret.html"])),
            Rewrite::ToScript => set("^/([a-z/]*)$", pick(random, &["/index.php", "/index.php/$1"])),
        }
        let guards = [
            ("auth", json!({"basic": ANN})),
            ("allow_clients", json!([OFFICE, LAN])),
            ("deny_clients", json!(STRANGERS)),
            ("max_in_flight", json!(100)),
        ];
        let has_restriction = random.u8(..if prefix == "/admin" { 2 } else { 8 }) == 0;
        if has_restriction {
            let (field, value) = pick(random, &guards);
            document[field] = value;
        }
        let has_rate_limit = random.u8(..4) == 0;
        if has_rate_limit {
            document["rate_limit"] = "3/h".into();
        }
        let key = format!("{HOST}:http{prefix}/{name}");
        Rule { key, prefix, backend, rewrite, has_rate_limit, has_restriction, document }
    }
}

impl Site {
    pub(super) fn random(random: &mut Rng, backends: &Backends) -> Site {
        let count = pick(random, &[1, 1, 2, 3]);
        let policies: Vec<_> = (0..count).map(|number| Policy::random(random, number)).collect();
        let kinds = [Backend::Http, Backend::Files, Backend::Php];
        let main = pick(random, &kinds);
        let mut rules = vec![Rule::random(random, backends, ("", ""), main)];
        for _ in 0..pick(random, &[0, 0, 1, 1, 2, 3]) {
            let place = if random.u8(..6) == 0 { ("", ";scripts") } else { (pick(random, PREFIXES), "") };
            let backend = if random.u8(..4) > 0 { main } else { pick(random, &kinds) };
            let mut rule = Rule::random(random, backends, place, backend);
            if !place.1.is_empty() {
                rule.document["match"] = json!({"regex": r"\.php"});
            }
            if rules.iter().all(|other| other.key != rule.key) {
                rules.push(rule);
            }
        }
        for (place, rule) in rules.iter_mut().enumerate() {
            rule.document["headers"] = json!({"response": {"set": {"x-rule": place.to_string()}}});
            let named = policies.iter().filter(|policy| random.u8(..5) < if policy.covers_host { 1 } else { 4 });
            let named: Vec<_> = named.map(|policy| &policy.name).collect();
            if !named.is_empty() {
                rule.document["policies"] = json!(named);
            }
        }
        Site { rules, policies }
    }

    pub(super) fn table(&self, kind: Policies) -> RouteTable {
        let policy = |policy: &Policy| {
            let mut document = if matches!(kind, Policies::None) { json!({}) } else { policy.settings.clone() };
            document["hosts"] = if policy.covers_host { "*" } else { "other.test" }.into();
            if matches!(kind, Policies::WithExcept) {
                document["except"] = json!(policy.except);
            }
            document
        };
        let policies: Vec<_> = self.policies.iter().map(|own| (own.name.as_str(), policy(own))).collect();
        table(&policies, &Vec::from_iter(self.rules.iter().map(|rule| (rule.key.as_str(), rule.document.clone()))))
    }

    /// Most start at an excepted path.
    pub(super) fn random_target(&self, random: &mut Rng) -> String {
        let mut starts: Vec<&str> = self.policies.iter().flat_map(Policy::paths).map(|(path, _)| path).collect();
        if starts.is_empty() || random.u8(..4) == 0 {
            starts = self.rules.iter().map(|rule| rule.prefix).collect();
        }
        match random.u8(..4) {
            0 => spelling(random, &starts, WORDS),
            _ => Some([pick(random, &starts), pick(random, TAILS)].concat())
                .filter(|path| !path.is_empty())
                .unwrap_or("/".to_owned()),
        }
    }

    pub(super) fn excepts_lan(&self) -> bool {
        self.policies.iter().any(Policy::excepts_lan)
    }

    /// Whether nothing but one policy can keep a request of the rule from its own path.
    pub(super) fn is_plain(&self, rule: &Rule) -> bool {
        self.policies.len() == 1
            && !rule.has_restriction
            && self.rules.iter().all(|rule| rule.rewrite == Rewrite::None)
            && (self.rules.len() == 1 || rule.backend == Backend::Http)
    }

    /// Whether the root rule, with all policies, is the only other rule and serves the files or pages of `rule` as they are.
    pub(super) fn shares_paths_with_root(&self, rule: &Rule) -> bool {
        let [root, _] = &self.rules[..] else { return false };
        self.policies.iter().all(|policy| policy.applies_to(root))
            && (root.backend, root.rewrite) == (rule.backend, Rewrite::None)
            && !matches!(rule.rewrite, Rewrite::Strip | Rewrite::AddPrefix)
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Policy { name, settings, covers_host, except } in &self.policies {
            writeln!(f, "{name} {settings}, covers the host: {covers_host}, except {except:?}")?;
        }
        self.rules.iter().try_for_each(|rule| writeln!(f, "{} {}", rule.key, rule.document))
    }
}
