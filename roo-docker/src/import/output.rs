//! Writes the rules of all origins as a route file, and closes those that are not valid.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use roo_proxy::{RouteDocument, RuleKey};
use serde_json::{Map, Value, json};

use super::condition::{ALWAYS, Condition};
use super::rule::{self, GUARDS, Rule, Rules};
use super::{Context, Import, members, pattern, push, remove, text};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) is_https: bool,
}

impl Origin {
    pub(super) fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }

    /// `:8080`, or nothing for the scheme's default.
    pub(super) fn port_suffix(&self) -> String {
        if self.port == if self.is_https { 443 } else { 80 } { String::new() } else { format!(":{}", self.port) }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port_suffix() {
            port if port.is_empty() && self.is_https => f.write_str(&self.host),
            port => write!(f, "{}{port}:{}", self.host, self.scheme()),
        }
    }
}

/// The canonical form, if a route can have this host.
pub(super) fn host(name: &str) -> Option<String> {
    let key: RuleKey = format!("{name}:1:http").parse().ok()?;
    Some(key.origin.host.to_string()).filter(|_| key.is_root() && name.contains(char::is_alphanumeric))
}

/// The hosts that the user gave.
pub(super) fn given_hosts(context: &Context<'_>) -> Result<Vec<String>, String> {
    let invalid = |name: &str| format!("invalid --host {}: write a name such as shop.example", super::quoted(name));
    context.options.hosts.iter().map(|name| host(name).ok_or_else(|| invalid(name))).collect()
}

pub(super) type Sites = BTreeMap<Origin, Rules>;

const ROUTES_MAX: usize = 10_000;

/// With `has_php`, any directory may hold scripts.
pub(super) fn write(context: &Context<'_>, sites: &Sites, has_php: bool) -> Result<Import, String> {
    context.spend(0)?;
    if sites.values().map(Vec::len).sum::<usize>() > ROUTES_MAX {
        return Err(format!("the configuration needs more than {ROUTES_MAX} rules; import it in parts"));
    }
    let (mut routes, mut closed) = (Map::new(), BTreeMap::<String, BTreeSet<String>>::new());
    for (origin, rules) in sites.iter().filter(|(origin, rules)| !is_redirect_to_https(origin, rules, sites)) {
        let mut rules = if has_php { without_sources(context, rules) } else { rules.clone() };
        rules.splice(..0, refuse_other_spellings(&rules));
        let is_guarded = |rule: &Rule| GUARDS.iter().any(|name| rule.document.get(name).is_some());
        let last_guarded = rules.iter().rposition(is_guarded);
        for (at, rule) in rules.iter().enumerate() {
            let mut document = valid(rule);
            if let Some(reason) = document["closed"].as_str() {
                closed.entry(reason.to_owned()).or_default().insert(origin.to_string());
            }
            // With files, it would also lift the guards of index files and scripts.
            let has_files = document.get("files").is_some() || rule::is_php(&document);
            if Some(at) < last_guarded && !is_guarded(rule) && rule::forwards(&document) && !has_files {
                document["auth"] = "none".into();
            }
            // As both originals do. A token without admin rights cannot write the field.
            let has_directory = rule::directory(&document).is_some() || document.pointer("/files/root").is_some();
            if has_directory && !context.ignores("follow_links") {
                document["files"]["follow_links"] = true.into();
            }
            if document.get("match").is_none() {
                routes.insert(origin.to_string(), document);
                break;
            }
            routes.insert(format!("{origin}/;{:01$}", at + 1, if rules.len() > 99 { 3 } else { 2 }), document);
        }
    }
    for (reason, origins) in closed {
        let more = if origins.len() > 1 { format!(" and {} more", origins.len() - 1) } else { String::new() };
        context.error(format!("{reason}. Its requests to {}{more} are closed", origins.first().map_or("", |it| it)));
    }
    node_settings(context, &routes);
    let policies = shared_fields(&mut routes);
    for document in routes.values_mut().filter(|document| members(document).all(|(name, _)| name == "to")) {
        *document = document["to"].take();
    }
    Ok(Import {
        document: json!({ "routes": routes, "policies": policies }),
        errors: context.errors.take().into_iter().collect(),
        warnings: context.warnings.take().into_iter().collect(),
    })
}

/// Roo does that by itself, unless a wildcard takes the request.
fn is_redirect_to_https(origin: &Origin, rules: &Rules, sites: &Sites) -> bool {
    let [Rule { document, .. }] = &rules[..] else { return false };
    let wildcard = format!("*.{}", origin.host.split_once('.').unwrap_or_default().1);
    (origin.port, origin.is_https) == (80, false)
        && text(&document["redirect"]["to"]).replace(&origin.host, "{host}") == "https://{host}{path}"
        && GUARDS.iter().all(|name| document.get(name).is_none())
        && sites.contains_key(&Origin { port: 443, is_https: true, ..origin.clone() })
        && !sites.contains_key(&Origin { host: wildcard, ..origin.clone() })
}

/// Puts a refusal of PHP's files before each rule that serves a directory.
fn without_sources(context: &Context<'_>, rules: &Rules) -> Rules {
    let source = context.patterns.get(r"(?i)\.(php|phtml|phar)");
    let guarded = |rule: &Rule| {
        let fields = [&rule.document["rewrite"], &rule.document["files"]];
        let is_source = match &source {
            _ if rule::directory(&rule.document).is_none() => false.into(),
            Some(source) if !fields.iter().any(|field| source.matches(&field.to_string())) => {
                Condition::Regex(source.clone())
            }
            _ => ALWAYS,
        };
        let [refused, served] = [rule::status(404), rule.document.clone()].map(|it| Ok(rule::always(it, &rule.place)));
        (rule.when.clone(), Ok(rule::choose(vec![(is_source, refused)], served)))
    };
    rule::choose(rules.iter().map(guarded).collect(), Ok(Vec::new()))
}

/// The originals clean a path before they match it. Roo follows that only to protect a guard or a fixed response, so
/// `/api/../metrics` would reach the upstream of `/api/`. This rule refuses dot segments, and `//` and `%2F` in the
/// segments that choose a destination, and the escapes of other characters that a rule tests.
fn refuse_other_spellings(rules: &Rules) -> Option<Rule> {
    let segments = |leaf: &Condition| match leaf {
        Condition::Path(path) if path.is_whole => Some(path.text.matches('/').count()),
        Condition::Path(path) => Some(path.text.trim_end_matches('/').matches('/').count()),
        Condition::Regex(pattern) => Some(pattern.as_str().matches('/').count()),
        _ => None,
    };
    let serving = rules.iter().filter(|rule| rule.document.get("to").is_some());
    let has_upstream = rules.iter().any(|rule| rule::forwards(&rule.document));
    let count = serving.clone().flat_map(|rule| rule.when.leaves()).filter_map(segments).max();
    let mut refused = Vec::new();
    if let Some(count) = count.filter(|_| has_upstream) {
        refused.push(r"(/|%2F)\.\.?(/|%2F|$)".to_owned());
        refused.extend((count == 1).then(|| "^/(/|[^/]*%2F)".to_owned()));
        refused.extend((count > 1).then(|| format!("^(/[^/]+){{0,{}}}/(/|[^/]*%2F)", count - 1)));
    }
    refused.extend(deciding_escapes(rules));
    let place = serving.map(|rule| rule.place.clone()).next().filter(|_| !refused.is_empty())?;
    Some(Rule { when: Condition::Field("regex", refused.join("|").into()), document: rule::status(400), place })
}

/// Expressions for the escapes that would avoid a rule, such as `/%40staff` for a redirect of `/@staff`. Roo decodes no
/// reserved character but the slash.
fn deciding_escapes(rules: &Rules) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for rule in rules.iter().filter(|rule| !rule::refuses(&rule.document)) {
        for leaf in rule.when.leaves() {
            let (literal, flag, rest) = match leaf {
                Condition::Path(path) => (path.text.clone(), path.ignores_case, ""),
                Condition::Regex(own) => {
                    let (flag, text) = pattern::split_flag(own.as_str());
                    let (literal, rest) = pattern::literal_start(text).unwrap_or((String::new(), text));
                    (literal, !flag.is_empty(), rest)
                }
                _ => continue,
            };
            let start = |text: &str| match flag {
                true => format!("^(?i:{})", pattern::escape(text)),
                false => format!("^{}", pattern::escape(text)),
            };
            let reserved = literal.match_indices(|c: char| c.is_ascii_punctuation() && !"/%-._~".contains(c));
            found.extend(reserved.map(|(at, own)| (start(&literal[..at]), own.as_bytes()[0])));
            found.extend(rest.contains('@').then(|| (start(&literal) + ".*", b'@')));
        }
    }
    let is_long = found.iter().map(|(start, _)| start.len() + 4).sum::<usize>() > pattern::BYTES_MAX / 2;
    found.into_iter().map(|(start, own)| format!("{}%{own:02X}", if is_long { "" } else { &start })).collect()
}

/// The rule's document, or a closed one. That has no `match` if the condition is at fault.
fn valid(rule: &Rule) -> Value {
    let checked = |mut document: Value| {
        if rule.when != ALWAYS {
            document["match"] = rule.when.to_match();
        }
        let fault = |error| format!("{}: the converted rule is not valid: {error}", rule.place);
        RouteDocument::parse_new(document.to_string().as_bytes()).map(|_| document).map_err(fault)
    };
    let mut document = rule.document.clone();
    if let Some(bytes) = remove(&mut document, "max_body_bytes").and_then(|bytes| bytes.as_u64()) {
        let mut units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1_000_000, "MB"), (1 << 10, "KiB")].into_iter();
        let unit = units.find(|(size, _)| bytes.is_multiple_of(*size));
        if rule::forwards(&document) {
            document["max_body_bytes"] =
                unit.map_or(bytes.into(), |(size, unit)| format!("{}{unit}", bytes / size).into());
        }
    }
    if document.get("to").is_none() {
        remove(&mut document, "compress");
    }
    checked(document).or_else(|fault| checked(rule::closed(&fault))).unwrap_or_else(|fault| rule::closed(&fault))
}

fn node_settings(context: &Context<'_>, routes: &Map<String, Value>) {
    let roots = routes.values().filter_map(|route| rule::directory(route).or(route["files"]["root"].as_str()));
    let urls = routes.values().flat_map(rule::destinations);
    let sockets =
        urls.filter_map(|url| Path::new(url.trim_start_matches("fastcgi+").strip_prefix("unix:")?).parent()?.to_str());
    for (flag, paths) in [("file-roots", roots.collect::<BTreeSet<_>>()), ("unix-upstreams", sockets.collect())] {
        if !paths.is_empty() {
            context.warn(format!("each node needs --{flag} {}", Vec::from_iter(paths).join(",")));
        }
    }
    if routes.values().any(|route| route.to_string().contains("clients\":")) {
        context.warn(
            "some rules test the client's address; behind a load balancer or a CDN, set --trusted-proxies first".into(),
        );
    }
}

/// Moves each long value that several rules have into a named policy.
fn shared_fields(routes: &mut Map<String, Value>) -> Map<String, Value> {
    let mut policies = Map::new();
    for field in GUARDS.into_iter().chain(["headers"]) {
        let mut users = BTreeMap::<String, Vec<(&String, &mut Value)>>::new();
        for (key, document) in routes.iter_mut() {
            users
                .entry(document.get(field).map(Value::to_string).unwrap_or_default())
                .or_default()
                .push((key, document));
        }
        for (_, users) in users.into_iter().filter(|(value, users)| value.len() > 50 && users.len() > 1) {
            let words = users[0].0.split(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != '-');
            let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
            let name = format!("{field}-{}", words.join("-"));
            if name.len() > 128 || policies.contains_key(&name) {
                continue;
            }
            for (_, document) in users {
                policies.insert(name.clone(), json!({ field: remove(document, field) }));
                push(&mut document["policies"], name.as_str());
            }
        }
    }
    policies
}
