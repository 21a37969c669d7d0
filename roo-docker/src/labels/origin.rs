//! The origin side of a route: what clients ask for.

use roo_route::{HostPattern, Scheme};
use url::Host;

use super::{Fault, key_form};
use crate::snapshot::{LabelRoute, Setting, Target};

pub(super) fn parse_scheme(value: &str) -> Result<Scheme, Fault> {
    value.parse().map_err(|_| Fault::Scheme { value: value.to_owned() })
}

/// A host as clients ask for it, with a port if it was given one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostPort {
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
    /// Set if the host was written as a whole origin.
    pub(super) scheme: Option<Scheme>,
}

impl HostPort {
    /// Reads a host, or an origin in any of its forms: `https://host[:port]`, `host[:port]:https`, or the route's key.
    pub(super) fn parse_origin(value: &str) -> Result<Self, Fault> {
        if value.contains(char::is_whitespace) {
            return Err(Fault::HostHasSpace { value: value.to_owned() });
        }
        let text = value.strip_prefix(key_form::PREFIX).unwrap_or(value);
        let (host, scheme) = match (text.split_once("://"), text.rsplit_once(':')) {
            (Some((scheme, rest)), _) => (rest.strip_suffix('/').unwrap_or(rest), Some(parse_scheme(scheme)?)),
            (None, Some((rest, scheme))) if parse_scheme(scheme).is_ok() => (rest, parse_scheme(scheme).ok()),
            _ => (text, None),
        };
        if host.contains('/') {
            return Err(Fault::HostIsUrl { value: value.to_owned() });
        }
        Ok(Self { scheme, ..Self::parse_or_any(host)? })
    }

    /// As [`HostPort::parse`], and also `*` for all unknown hosts.
    pub(super) fn parse_or_any(value: &str) -> Result<Self, Fault> {
        let port = match value.split_once(':') {
            None if value == "*" => None,
            Some(("*", port)) => Some(parse_host_port(value, port)?),
            _ => return Self::parse(value),
        };
        Ok(Self { host: "*".to_owned(), port, scheme: None })
    }

    /// Reads `host` or `host:port`, and brings the host into its normal form.
    pub(crate) fn parse(value: &str) -> Result<Self, Fault> {
        if value.contains('/') {
            return Err(Fault::HostIsUrl { value: value.to_owned() });
        }
        let (host, port) = match value.rsplit_once(':') {
            Some((host, port)) if !value.starts_with('[') => (host, Some(parse_host_port(value, port)?)),
            _ => (value, None),
        };
        let fault = |reason| Fault::Host { value: value.to_owned(), reason };
        if host.contains(':') {
            return Err(fault("an IPv6 address cannot be used as a host".to_owned()));
        }
        let host = percent_decoded(host).unwrap_or_else(|| host.to_owned());
        let host = HostPattern::parse(&host).map_err(|error| fault(error.to_string()))?.to_string();
        Ok(Self { host, port, scheme: None })
    }

    /// The origin under `scheme`. The host's own port and scheme take precedence; the scheme's default port is dropped.
    pub(super) fn origin(self, port: Option<u16>, scheme: Scheme) -> Origin {
        let scheme = self.scheme.unwrap_or(scheme);
        let port = self.port.or(port).filter(|port| *port != scheme.default_port());
        Origin { host: self.host, port, scheme }
    }
}

/// The ASCII form of an international host with percent escapes. Labels accept them there, and the proxy's parser does not.
fn percent_decoded(host: &str) -> Option<String> {
    let (star, name) = host.strip_prefix("*.").map_or(("", host), |name| ("*.", name));
    if name.is_ascii() || !name.contains('%') {
        return None;
    }
    match Host::parse(name) {
        Ok(Host::Domain(name)) if !name.contains('*') => Some(format!("{star}{name}")),
        _ => None,
    }
}

/// What clients ask for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Origin {
    host: String,
    port: Option<u16>,
    scheme: Scheme,
}

impl Origin {
    /// The route from here to one destination, which `to_label` names. Without one labels are wrong.
    pub(super) fn route(self, label: &str, url: Option<String>, to_label: &str) -> LabelRoute {
        let to = url.into_iter().map(|url| Target { url, weight: None }).collect();
        self.route_to(label, to, to_label, Vec::new())
    }

    /// The route from here to several, with settings.
    pub(super) fn route_to(self, label: &str, to: Vec<Target>, to_label: &str, settings: Vec<Setting>) -> LabelRoute {
        LabelRoute {
            host: self.host,
            port: self.port,
            scheme: self.scheme.as_str().to_owned(),
            to,
            settings,
            label: label.to_owned(),
            to_label: to_label.to_owned(),
            ..LabelRoute::default()
        }
    }
}

impl LabelRoute {
    /// The origin as a URL without path.
    #[must_use]
    pub fn origin(&self) -> String {
        let port = self.port.map_or(String::new(), |port| format!(":{port}"));
        format!("{}://{}{port}", self.scheme, self.host)
    }

    /// The origin, path prefix and name, which identify the rule: `https://shop.example/api/;beta`.
    #[must_use]
    pub fn rule(&self) -> String {
        format!("{}{}", self.origin(), self.below_origin())
    }

    /// The rule as its key in the store spells it: `shop.example:https/api/;beta`.
    #[must_use]
    pub fn key(&self) -> String {
        let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}{port}:{}{}", self.host, self.scheme, self.below_origin())
    }

    /// The part of the rule's key that follows the origin: empty, `/api/` or `/api/;beta`.
    #[must_use]
    pub(crate) fn below_origin(&self) -> String {
        match (&self.path, &self.name) {
            (path, Some(name)) => format!("{};{name}", path.as_deref().unwrap_or("/")),
            (path, None) => path.clone().unwrap_or_default(),
        }
    }

    /// The URLs of the destinations, a comma between.
    pub(crate) fn urls(&self) -> String {
        let urls: Vec<&str> = self.to.iter().map(|target| target.url.as_str()).collect();
        urls.join(", ")
    }
}

/// The port of `host`. The error quotes the whole host.
fn parse_host_port(host: &str, port: &str) -> Result<u16, Fault> {
    roo_route::Origin::parse_port(port)
        .map_err(|error| Fault::Host { value: host.to_owned(), reason: error.to_string() })
}

/// A port number, never 0.
pub(crate) fn parse_port(value: &str) -> Result<u16, Fault> {
    roo_route::Origin::parse_port(value).map_err(|_| Fault::Port { value: value.to_owned() })
}
