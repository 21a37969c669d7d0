//! Lists one request for each class of requests that some rules treat alike.
//!
//! A rule for `/admin` and a rule for `POST` from `10.0.0.0/8` tell apart two kinds of paths, two of methods and two of
//! clients. Every request is routed as one of those eight is.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::rc::Rc;

use ipnet::IpNet;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use roo_route::PathPrefix;
use roo_route::policy::{Exception, Match, ValueMatch};

use super::samples::{self, Text};
use crate::codec::{Fields, Request};
use crate::router::Entry;
use crate::router::probe;

/// The most combinations of methods, headers and queries for one path.
const VARIANTS_MAX: usize = 4096;

/// Clients that a list is unlikely to name (RFC 5737, RFC 3849).
const STRANGERS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(203, 0, 113, 254)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1))];

/// A request without its path and its client.
#[derive(Clone, Default)]
pub(super) struct Variant {
    method: String,
    headers: Vec<(String, Vec<u8>)>,
    /// Each `name=value`, encoded.
    query: Vec<String>,
}

impl Variant {
    pub(super) fn request<'a>(&'a self, path: &'a str) -> Request<'a> {
        let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_slice()));
        let mut request = Request { method: &self.method, fields: Fields::of(headers), ..probe::get(path) };
        if !self.query.is_empty() {
            request.path = format!("{path}?{}", self.query.join("&")).into();
        }
        request
    }
}

/// What some rules test. Each test of a text is a regular expression.
#[derive(Default)]
pub(super) struct Tests<'a> {
    paths: BTreeSet<String>,
    methods: BTreeSet<&'a str>,
    headers: BTreeMap<&'a str, BTreeSet<String>>,
    query: BTreeMap<&'a str, BTreeSet<String>>,
    client_lists: BTreeSet<&'a [IpNet]>,
}

impl<'a> Tests<'a> {
    pub(super) fn of(entries: impl IntoIterator<Item = &'a Entry>) -> Tests<'a> {
        let mut tests = Tests::default();
        for entry in entries {
            tests.add_prefix(entry.prefix());
            entry.route.settings().matching.iter().for_each(|conditions| tests.add_conditions(conditions));

            for item in entry.exceptions().flat_map(|exceptions| &exceptions.items) {
                match item {
                    Exception::Requests(_, path) => tests.add_prefix(path),
                    Exception::Clients(network) => tests.add_clients(std::slice::from_ref(network)),
                }
            }
            for settings in entry.versions().map(|version| version.route.settings()) {
                tests.add_clients(settings.allow_clients.as_deref().unwrap_or_default());
                tests.add_clients(&settings.deny_clients);
            }
        }
        tests
    }

    fn add_prefix(&mut self, prefix: &PathPrefix) {
        if !prefix.is_root() {
            self.paths.insert(format!("^{}(?:/|$)", regex::escape(prefix.without_final_slash())));
        }
    }

    fn add_clients(&mut self, list: &'a [IpNet]) {
        if !list.is_empty() {
            self.client_lists.insert(list);
        }
    }

    fn add_conditions(&mut self, conditions: &'a Match) {
        let Match { exact, prefix, regex, methods, headers, query, clients, not, any, all } = conditions;
        self.paths.extend(exact.as_deref().map(exact_pattern));
        self.paths.extend(regex.as_ref().map(|pattern| pattern.as_str().to_owned()));
        prefix.iter().for_each(|prefix| self.add_prefix(prefix));
        self.methods.extend(methods.iter().map(http::Method::as_str));
        self.add_clients(clients);

        for (name, wanted) in headers {
            self.headers.entry(name.as_str()).or_default().extend(value_pattern(wanted));
        }
        for (name, wanted) in query {
            self.query.entry(name.as_str()).or_default().extend(value_pattern(wanted));
        }
        not.iter().chain(any).chain(all).for_each(|inner| self.add_conditions(inner));
    }
}

fn exact_pattern(text: &str) -> String {
    format!("^{}$", regex::escape(text))
}

fn value_pattern(wanted: &ValueMatch) -> Option<String> {
    match wanted {
        ValueMatch::Exact(text) => Some(exact_pattern(text)),
        ValueMatch::Regex(pattern) => Some(pattern.as_str().to_owned()),
        ValueMatch::Present | ValueMatch::Absent => None,
    }
}

type Samples = Option<Rc<[Vec<u8>]>>;

/// Remembers its results, since thousands of hosts may have the same rules.
#[derive(Default)]
pub(super) struct Sampler<'a> {
    texts: HashMap<(BTreeSet<String>, Text), Samples>,
    clients: HashMap<BTreeSet<&'a [IpNet]>, Rc<[IpAddr]>>,
}

impl<'a> Sampler<'a> {
    /// `None` if there are too many.
    pub(super) fn paths(&mut self, tests: &Tests<'_>) -> Option<Vec<String>> {
        let samples = self.texts(&tests.paths, Text::Path)?;
        let shortest: Vec<String> = samples.iter().map(|path| String::from_utf8_lossy(path).into_owned()).collect();

        // Routing may refuse the shortest path of a class as another spelling of a guarded one, as `/admin` of `/admin/`.
        let longer: Vec<String> = shortest.iter().map(|path| format!("{}/a", path.trim_end_matches('/'))).collect();
        Some([shortest, longer].concat())
    }

    /// `None` if there are too many.
    pub(super) fn variants(&mut self, tests: &Tests<'_>) -> Option<Vec<Variant>> {
        let other = ["GET", "POST", "PUT", "DELETE", "OTHER"].into_iter().find(|name| !tests.methods.contains(name));
        let methods = other.into_iter().chain(tests.methods.iter().copied());
        let mut variants: Vec<Variant> =
            methods.map(|method| Variant { method: method.to_owned(), ..Variant::default() }).collect();

        for (name, patterns) in &tests.headers {
            variants = self.with_values(&variants, patterns, |variant, value| {
                variant.headers.push(((*name).to_owned(), value.to_vec()));
            })?;
        }
        for (name, patterns) in &tests.query {
            variants = self.with_values(&variants, patterns, |variant, value| {
                let [name, value] = [name.as_bytes(), value].map(|text| percent_encode(text, NON_ALPHANUMERIC));
                variant.query.push(format!("{name}={value}"));
            })?;
        }
        Some(variants)
    }

    /// Each variant without the header or parameter, with each kind of value, and with all those values at once.
    fn with_values(
        &mut self,
        variants: &[Variant],
        patterns: &BTreeSet<String>,
        add: impl Fn(&mut Variant, &[u8]),
    ) -> Option<Vec<Variant>> {
        let values = self.texts(patterns, Text::Value)?;
        let repeated = (patterns.len() > 1).then_some(&values[..]);
        let choices: Vec<&[Vec<u8>]> = values.chunks(1).chain(repeated).collect();
        if variants.len() * (choices.len() + 1) > VARIANTS_MAX {
            return None;
        }

        let mut all = variants.to_vec();
        for choice in choices {
            for mut variant in variants.iter().cloned() {
                choice.iter().for_each(|value| add(&mut variant, value));
                all.push(variant);
            }
        }
        Some(all)
    }

    /// One address for each combination of lists that an address can be in.
    pub(super) fn clients(&mut self, tests: &Tests<'a>) -> Rc<[IpAddr]> {
        let lists = &tests.client_lists;
        let sample = || {
            let edges = lists.iter().copied().flatten().flat_map(|network| [network.network(), address_after(network)]);
            let mut combinations = HashSet::new();
            let is_new = |address: &IpAddr| {
                combinations.insert(Vec::from_iter(lists.iter().map(|list| is_listed(list, *address))))
            };
            let lowest = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
            STRANGERS.into_iter().chain(edges).chain(lowest).filter(is_new).collect()
        };
        self.clients.entry(lists.clone()).or_insert_with(sample).clone()
    }

    fn texts(&mut self, patterns: &BTreeSet<String>, text: Text) -> Samples {
        let sample = || samples::of_combinations(patterns, text).map(Rc::from);
        self.texts.entry((patterns.clone(), text)).or_insert_with(sample).clone()
    }
}

pub(super) fn is_listed(list: &[IpNet], address: IpAddr) -> bool {
    list.iter().any(|network| network.contains(&address))
}

fn address_after(network: &IpNet) -> IpAddr {
    match network.broadcast() {
        IpAddr::V4(last) => Ipv4Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
        IpAddr::V6(last) => Ipv6Addr::from_bits(last.to_bits().wrapping_add(1)).into(),
    }
}
