//! Traefik's entry points are part of its static configuration, so labels hold only their names.

use std::collections::BTreeMap;

use super::super::{Protocol, items};
use super::default_rule::DefaultRule;
use super::transports::Transports;
use crate::labels::origin::parse_port;

const HTTP_NAMES: [&str; 6] = ["web", "http", "insecure", "webinsecure", "web-insecure", "unsecure"];
const HTTPS_NAMES: [&str; 8] =
    ["websecure", "https", "secure", "web-secure", "web_secure", "websecured", "web-secured", "ssl"];

/// What the names of Traefik's entry points mean, besides the usual ones such as `web` and `websecure`, and the rest of
/// its static configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EntryPoints {
    meanings: BTreeMap<String, Mapping>,
    /// By entry point; each is `name@provider`.
    middlewares: BTreeMap<String, Vec<String>>,
    is_exposed_by_default: bool,
    pub(super) default_rule: Option<DefaultRule>,
    transports: Transports,
    pub(super) serves_unknown_hosts: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mapping {
    Listener(Listener),
    Redirect,
    /// Roo does not take its place.
    Off,
    Stream(Protocol, u16),
}

/// A scheme and port of Roo.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) struct Listener {
    pub(super) is_plain: bool,
    /// `None` for 443 or 80.
    port: Option<u16>,
}

impl Listener {
    pub(super) const HTTPS: Self = Self { is_plain: false, port: None };
    pub(super) const HTTP: Self = Self { is_plain: true, port: None };

    pub(super) fn origin(self, host: &str) -> String {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{host}{port}", if self.is_plain { "http" } else { "https" })
    }
}

impl EntryPoints {
    /// Whether a service without `traefik.enable` is served, as with Traefik's `exposedByDefault`.
    #[must_use]
    pub fn is_exposed_by_default(&self) -> bool {
        self.is_exposed_by_default
    }

    /// Sets [`Self::is_exposed_by_default`].
    #[must_use]
    pub fn exposed_by_default(self, is_exposed_by_default: bool) -> Self {
        Self { is_exposed_by_default, ..self }
    }

    /// Sets the rule of routers whose labels have none.
    #[must_use]
    pub fn with_default_rule(self, default_rule: Option<DefaultRule>) -> Self {
        Self { default_rule, ..self }
    }

    /// The transports that services may name.
    #[must_use]
    pub fn transports(&self) -> &Transports {
        &self.transports
    }

    /// Whether routers without a host also become routes of the host `*`.
    #[must_use]
    pub fn with_unknown_hosts(self, serves_unknown_hosts: bool) -> Self {
        Self { serves_unknown_hosts, ..self }
    }

    /// Sets [`Self::transports`].
    #[must_use]
    pub fn with_transports(self, transports: Transports) -> Self {
        Self { transports, ..self }
    }

    /// The middlewares of the entry point with this name, as `name@provider` in lower case.
    #[must_use]
    pub fn middlewares(&self, name: &str) -> &[String] {
        self.middlewares.get(&name.to_ascii_lowercase()).map_or(&[], Vec::as_slice)
    }

    /// The middlewares that come before those of a router with the entry points `names`. A router that names none of the
    /// listener's mapped entry points gets those of all.
    pub(super) fn middlewares_on(&self, listener: Listener, names: &[&str]) -> Vec<&str> {
        let is_named = |own: &str| names.iter().any(|name| name.eq_ignore_ascii_case(own));
        let names_any = self.mapped_to(listener).any(is_named);
        let mut found = Vec::new();
        for name in self.mapped_to(listener).filter(|own| !names_any || is_named(own)) {
            let new: Vec<&str> =
                self.middlewares(name).iter().map(String::as_str).filter(|one| !found.contains(one)).collect();
            found.extend(new);
        }
        found
    }

    /// The names that the setting maps to a listener.
    pub(super) fn mapped_to(&self, listener: Listener) -> impl Iterator<Item = &str> {
        let own = self.meanings.iter().filter(move |(_, meaning)| **meaning == Mapping::Listener(listener));
        own.map(|(name, _)| name.as_str())
    }

    pub(super) fn is_off(&self, name: &str) -> bool {
        self.meanings.get(&name.to_ascii_lowercase()) == Some(&Mapping::Off)
    }

    /// `None` for an unknown name; `Some(None)` for an entry point that is off or only redirects to HTTPS, as Roo does by itself.
    pub(super) fn listener(&self, name: &str) -> Option<Option<Listener>> {
        let name = name.to_ascii_lowercase();
        let usual = || match name.as_str() {
            name if HTTP_NAMES.contains(&name) => Some(Some(Listener::HTTP)),
            name if HTTPS_NAMES.contains(&name) => Some(Some(Listener::HTTPS)),
            _ => None,
        };
        match self.meanings.get(&name) {
            Some(Mapping::Listener(listener)) => Some(Some(*listener)),
            Some(Mapping::Redirect | Mapping::Off) => Some(None),
            Some(Mapping::Stream(..)) => None,
            None => usual(),
        }
    }

    /// The port of an entry point for a TCP or UDP router. One that selects `by_name` can share a port with HTTPS.
    pub(super) fn stream_port(&self, name: &str, protocol: Protocol, by_name: bool) -> Option<u16> {
        if let Some(Mapping::Stream(own, port)) = self.meanings.get(&name.to_ascii_lowercase()) {
            return (*own == protocol).then_some(*port);
        }
        let listener = self.listener(name)??;
        (by_name && !listener.is_plain).then(|| listener.port.unwrap_or(443))
    }

    /// The ports of a TCP or UDP router that names no entry point.
    pub(super) fn stream_ports(&self, protocol: Protocol, by_name: bool) -> Vec<u16> {
        let mapped = self.meanings.keys().filter_map(|name| self.stream_port(name, protocol, by_name));
        mapped.chain(by_name.then_some(443)).collect()
    }

    /// What the entry point of this name is taken for, as `--traefik-entrypoints` spells it: `https`, `tcp:5432`, `redirect`.
    #[must_use]
    pub fn meaning(&self, name: &str) -> Option<String> {
        Some(match self.meanings.get(&name.to_ascii_lowercase()) {
            Some(Mapping::Stream(protocol, port)) => format!("{}:{port}", protocol.as_str()),
            Some(Mapping::Redirect) => "redirect".to_owned(),
            Some(Mapping::Off) => "off".to_owned(),
            _ => self.listener(name)??.origin("").replace("://", ""),
        })
    }

    /// The listeners of a router that names no entry point.
    pub(in super::super) fn defaults(&self) -> Vec<Listener> {
        let redirects = self.meanings.values().any(|meaning| *meaning == Mapping::Redirect);
        // Traefik leaves out the entry point of its own API.
        let mapped = self.meanings.keys().filter(|name| *name != "traefik").filter_map(|name| self.listener(name)?);
        let additional = mapped.filter(|listener| listener.port.is_some());
        [Listener::HTTPS].into_iter().chain((!redirects).then_some(Listener::HTTP)).chain(additional).collect()
    }
}

/// One item of the list, such as `public=https+sso@file`.
struct ListItem {
    name: String,
    meaning: Mapping,
    middlewares: Vec<String>,
}

impl ListItem {
    fn parse(item: &str) -> Option<Self> {
        let lower = item.to_ascii_lowercase();
        let (name, meaning) = lower.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
        let mut parts = meaning.split('+');
        let meaning = parts.next()?;
        let middlewares: Vec<String> = parts.map(|part| part.trim().to_owned()).collect();

        let (scheme, port) = match meaning.trim().split_once(':') {
            Some((scheme, port)) => (scheme, Some(parse_port(port).ok()?)),
            None => (meaning.trim(), None),
        };
        let meaning = match (scheme, port) {
            ("https", port) => Mapping::Listener(Listener { is_plain: false, port: port.filter(|port| *port != 443) }),
            ("http", port) => Mapping::Listener(Listener { is_plain: true, port: port.filter(|port| *port != 80) }),
            ("redirect", None) => Mapping::Redirect,
            ("off", None) => Mapping::Off,
            ("tcp" | "udp", Some(port)) => Mapping::Stream(Protocol::of(scheme), port),
            _ => return None,
        };

        let is_qualified =
            |one: &String| one.split_once('@').is_some_and(|(name, provider)| !name.is_empty() && !provider.is_empty());
        let is_valid = middlewares.iter().all(|one| matches!(meaning, Mapping::Listener(_)) && is_qualified(one));
        is_valid.then(|| Self { name: name.trim().to_owned(), meaning, middlewares })
    }
}

impl std::str::FromStr for EntryPoints {
    type Err = String;

    /// Reads a list such as `public=https+sso@file, admin=https:8443, web=redirect, db=tcp:5432`, or `none`.
    fn from_str(list: &str) -> Result<Self, String> {
        let invalid = |item| {
            format!(
                "invalid entry point {item:?}: expected NAME=https, NAME=http:8080, NAME=https+MIDDLEWARE@file, NAME=tcp:5432, \
                 NAME=udp:53, NAME=redirect, NAME=off or none"
            )
        };

        let mut entry_points = Self::default();
        for item in items(list).filter(|item| !item.eq_ignore_ascii_case("none")) {
            let ListItem { name, meaning, middlewares } = ListItem::parse(item).ok_or_else(|| invalid(item))?;
            entry_points.middlewares.entry(name.clone()).or_default().extend(middlewares);
            entry_points.meanings.insert(name, meaning);
        }
        Ok(entry_points)
    }
}
