//! Traefik's labels, grouped into routers, services and middlewares. Names and options are case-insensitive.

use std::collections::{BTreeMap, BTreeSet};

use super::super::Protocol;
use super::budget::{self, Budget};
use crate::labels::description::Description;
use crate::parse_bool;

/// One label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Label<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
}

impl Label<'_> {
    /// The last part of the name as it was written, after `option`: the `X-A` of `….customrequestheaders.X-A`.
    pub(super) fn end(&self, option: &str, prefix: &str) -> &str {
        let length = option.len().saturating_sub(prefix.len());
        self.name.get(self.name.len().saturating_sub(length)..).unwrap_or_default()
    }
}

/// The labels of a router, service or middleware, by the lower-case rest of their names.
#[derive(Debug, Clone, Default)]
pub(super) struct Options<'a>(pub(super) BTreeMap<String, Label<'a>>);

impl<'a> Options<'a> {
    /// Removes an option, so that those which are left are the unknown ones. An empty one counts as not set.
    pub(super) fn take(&mut self, option: &str) -> Option<Label<'a>> {
        self.0.remove(option).filter(|label| !label.value.is_empty())
    }

    pub(super) fn text(&mut self, option: &str) -> Option<&'a str> {
        self.take(option).map(|label| label.value)
    }

    /// A value that is not a boolean stays, as an unknown option.
    pub(super) fn flag(&mut self, option: &str) -> Option<bool> {
        let flag = parse_bool(self.0.get(option)?.value)?;
        self.0.remove(option);
        Some(flag)
    }

    /// Removes the options whose names start with `prefix`.
    pub(super) fn take_all(&mut self, prefix: &str) -> Vec<(String, Label<'a>)> {
        self.0.extract_if(.., |option, _| option.starts_with(prefix)).collect()
    }

    /// Removes options that make no difference in Roo. Their unknown neighbours stay, and are reported.
    pub(super) fn discard(&mut self, options: &[&str]) {
        self.0.retain(|option, _| !options.contains(&option.as_str()));
    }

    /// A list, written with commas or as `option[0]`.
    pub(super) fn list(&mut self, option: &str) -> Vec<&'a str> {
        let mut indexed = self.take_all(&format!("{option}["));
        indexed.sort_by_key(|(option, _)| option.len());
        let values = self.text(option).into_iter().chain(indexed.into_iter().map(|(_, label)| label.value));
        values.flat_map(super::super::items).collect()
    }

    /// The cost of applying them. Lists are split, and headers are compared with each other.
    pub(super) fn cost(&self) -> usize {
        let label = |label: &Label<'_>| budget::OBJECT + label.name.len() + label.value.len() * budget::STEP;
        self.0.values().map(label).sum::<usize>() + self.0.len().pow(2) * budget::STEP
    }

    /// The name of any of its labels.
    pub(super) fn any_label(&self) -> &'a str {
        self.0.values().next().map_or("", |label| label.name)
    }

    pub(super) fn has_values_of(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys()) && self.0.values().zip(other.0.values()).all(|(a, b)| a.value == b.value)
    }
}

/// What one Docker service declares, or Traefik's dynamic files.
#[derive(Debug)]
pub(super) struct Declared<'a> {
    pub(super) description: &'a Description,
    pub(super) is_file: bool,
    /// What a missing `traefik.enable` means.
    is_on_by_default: bool,
    pub(super) budget: Budget,
    /// `traefik.enable`.
    pub(super) enable: Option<Label<'a>>,
    pub(super) network: Option<&'a str>,
    pub(super) routers: BTreeMap<String, Options<'a>>,
    pub(super) services: BTreeMap<String, Options<'a>>,
    pub(super) middlewares: BTreeMap<String, Options<'a>>,
    /// `serversTransports`, which only files have.
    pub(super) transports: BTreeMap<String, Options<'a>>,
    /// TCP and UDP routers, by protocol and name.
    pub(super) stream_routers: BTreeMap<(Protocol, String), Options<'a>>,
    pub(super) stream_services: BTreeMap<(Protocol, String), Options<'a>>,
    pub(super) tcp_middlewares: BTreeMap<String, Options<'a>>,
    /// Labels below `traefik.tcp.` and `traefik.udp.` that belong to none of these.
    pub(super) stream_unknown: Vec<&'a str>,
    /// Labels below `traefik.http.` that belong to none of these.
    pub(super) unknown: Vec<&'a str>,
    /// Other labels that Traefik reads and Roo does not. They restrict nothing.
    pub(super) unsupported: Vec<&'a str>,
}

impl<'a> Declared<'a> {
    /// A service label wins over a container label.
    pub(super) fn of(description: &'a Description, is_on_by_default: bool) -> Self {
        let mut declared = Self {
            description,
            is_file: false,
            is_on_by_default,
            transports: BTreeMap::new(),
            budget: Budget::default(),
            enable: None,
            network: None,
            routers: BTreeMap::new(),
            services: BTreeMap::new(),
            middlewares: BTreeMap::new(),
            stream_routers: BTreeMap::new(),
            stream_services: BTreeMap::new(),
            tcp_middlewares: BTreeMap::new(),
            stream_unknown: Vec::new(),
            unknown: Vec::new(),
            unsupported: Vec::new(),
        };
        for (name, value) in description.container_labels.iter().chain(&description.service_labels) {
            declared.add(Label { name: name.trim(), value: value.trim() });
        }
        declared
    }

    fn add(&mut self, label: Label<'a>) {
        let lower = label.name.to_ascii_lowercase();
        let Some(rest) = lower.strip_prefix("traefik.") else { return };
        self.insert(&rest.splitn(4, '.').collect::<Vec<_>>(), label);
    }

    /// `parts` are in lower case: the protocol, the section, the name and the option.
    pub(super) fn insert(&mut self, parts: &[&str], label: Label<'a>) {
        let (options, option) = match *parts {
            ["enable"] => return self.enable = Some(label),
            ["docker" | "swarm", "network"] => return self.network = Some(label.value).filter(|name| !name.is_empty()),
            ["http", "routers", name, option] => (self.routers.entry(name.to_owned()).or_default(), option),
            ["http", "services", name, option] => (self.services.entry(name.to_owned()).or_default(), option),
            ["http", "middlewares", name, option] => (self.middlewares.entry(name.to_owned()).or_default(), option),
            ["http", "serverstransports", name, option] if self.is_file => {
                (self.transports.entry(name.to_owned()).or_default(), option)
            }
            [protocol @ ("tcp" | "udp"), "routers", name, option] => {
                (self.stream_routers.entry((Protocol::of(protocol), name.to_owned())).or_default(), option)
            }
            [protocol @ ("tcp" | "udp"), "services", name, option] => {
                (self.stream_services.entry((Protocol::of(protocol), name.to_owned())).or_default(), option)
            }
            ["tcp", "middlewares", name, option] => (self.tcp_middlewares.entry(name.to_owned()).or_default(), option),
            ["tcp" | "udp", ..] => return self.stream_unknown.push(label.name),
            ["http", ..] => return self.unknown.push(label.name),
            // Roo sends each request to a task itself.
            ["docker" | "swarm", "lbswarm"] => return,
            ["docker" | "swarm" | "tls", ..] => return self.unsupported.push(label.name),
            // Traefik ignores the others too, such as `traefik.constraint-label`.
            _ => return,
        };
        options.0.insert(option.to_owned(), label);
    }

    pub(super) fn name(&self) -> &'a str {
        &self.description.name
    }

    pub(super) fn has_routers(&self) -> bool {
        !self.routers.is_empty() || !self.stream_routers.is_empty()
    }

    /// `None` if `traefik.enable` is not a boolean, or is needed and not set.
    pub(super) fn is_enabled(&self) -> Option<bool> {
        self.enable.map_or(self.is_on_by_default.then_some(true), |label| parse_bool(label.value))
    }
}

/// The declarations of all Docker services.
pub(super) struct All<'a> {
    pub(super) declared: Vec<Declared<'a>>,
    /// The places of those that define a middleware or an HTTP service, by its name.
    by_name: BTreeMap<String, BTreeSet<usize>>,
}

impl<'a> All<'a> {
    pub(super) fn new(declared: Vec<Declared<'a>>) -> Self {
        let mut by_name = BTreeMap::<String, BTreeSet<usize>>::new();
        for (place, one) in declared.iter().enumerate() {
            for name in one.middlewares.keys().chain(one.tcp_middlewares.keys()).chain(one.services.keys()) {
                by_name.entry(name.clone()).or_default().insert(place);
            }
        }
        Self { declared, by_name }
    }

    pub(super) fn is_file(&self) -> bool {
        self.declared.first().is_some_and(|declared| declared.is_file)
    }

    /// Splits `name@provider`. The provider is `None` for the one that these declarations are of.
    pub(super) fn reference(&self, text: &str) -> (String, Option<String>) {
        let own: &[&str] = if self.is_file() { &["file"] } else { &["docker", "swarm"] };
        let lower = text.to_ascii_lowercase();
        match lower.split_once('@') {
            Some((name, provider)) => (name.to_owned(), (!own.contains(&provider)).then(|| provider.to_owned())),
            None => (lower, None),
        }
    }

    /// The definitions of a middleware or an HTTP service. Services without `traefik.enable` count only if no enabled one has it.
    pub(super) fn find<'s>(
        &'s self,
        name: &str,
        section: impl Fn(&'s Declared<'a>) -> &'s BTreeMap<String, Options<'a>>,
    ) -> Vec<(&'s Declared<'a>, &'s Options<'a>)> {
        let among = |enable: Option<bool>| -> Vec<_> {
            let defining = self.by_name.get(name).into_iter().flatten().map(|place| &self.declared[*place]);
            let found = defining.filter_map(|one| Some((one, section(one).get(name)?)));
            found.filter(|(one, _)| one.is_enabled() == enable).collect()
        };
        Some(among(Some(true))).filter(|found| !found.is_empty()).unwrap_or_else(|| among(None))
    }
}

/// The name in `name@provider`, in lower case.
pub(super) fn bare_name(text: &str) -> String {
    text.split('@').next().unwrap_or_default().to_ascii_lowercase()
}

/// Traefik takes a duration without a unit as seconds.
pub(super) fn duration(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { format!("{text}s") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::translate::tests::service;

    #[test]
    fn a_search_visits_only_the_services_that_define_the_name() {
        let mut services = Vec::from_iter((0..50).map(|number| service(&format!("web{number}"), &[])));
        services.push(service("shared", &["m.gzip.compress=true"]));
        let all = All::new(services.iter().map(|service| Declared::of(service, false)).collect());

        let visits = Cell::new(0);
        let found = all.find("gzip", |declared| {
            visits.set(visits.get() + 1);
            &declared.middlewares
        });
        assert_eq!(Vec::from_iter(found.iter().map(|(declared, _)| declared.name())), ["shared"]);
        assert_eq!(visits.get(), 1);
    }
}
