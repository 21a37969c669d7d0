//! TCP and UDP routes: their keys, their destinations, and the fields that they may have.

use std::fmt;

use serde_json::Value;

use crate::destination::{Destination, DestinationHost};
use crate::fields::{self, Field};
use crate::host::HostPattern;
use crate::key::{RuleKey, RuleKeyError};
use crate::origin::{Origin, OriginError, Scheme, parse_port};
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::view::View;
use crate::{Route, RouteError, TlsPolicy};

/// The protocol of a route that forwards bytes or datagrams instead of HTTP requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Transport {
    /// Connections.
    Tcp,
    /// Datagrams, grouped into sessions by the client's address and port.
    Udp,
}

impl Transport {
    /// `tcp` or `udp`.
    pub fn as_str(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        }
    }

    /// The URL of a destination, with this scheme.
    pub(crate) fn url_of(self, destination: &Destination) -> String {
        match &destination.host {
            DestinationHost::Service(_) => format!("{self}://{}", destination.authority()),
            host => format!("{self}://{host}:{}", destination.port_or_default()),
        }
    }

    fn named(name: &str) -> Option<Transport> {
        [Transport::Tcp, Transport::Udp].into_iter().find(|own| name.eq_ignore_ascii_case(own.as_str()))
    }

    /// The transport of a `tcp://` or `udp://` URL, and what follows the scheme.
    pub(crate) fn of_url(url: &str) -> Option<(Transport, &str)> {
        let (scheme, rest) = url.trim().split_once("://")?;
        Some((Transport::named(scheme)?, rest))
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The settings that only a TCP or UDP route has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamSettings {
    /// The scheme of all its destinations.
    pub transport: Transport,
    /// Whether Roo ends the client's TLS. Otherwise a route with a host name passes it through.
    pub terminate_tls: bool,
    /// The most connections or UDP sessions on one node.
    pub max_connections: Option<u32>,
}

const TERMINATE_TLS: &str = "terminate_tls";
const MAX_CONNECTIONS: &str = "max_connections";

impl StreamSettings {
    pub(crate) fn read(transport: Transport, document: &Parsed) -> Option<StreamSettings> {
        let (terminate_tls, max_connections) = (document.get(TERMINATE_TLS)?, document.get(MAX_CONNECTIONS)?);
        Some(StreamSettings { transport, terminate_tls, max_connections })
    }

    pub(crate) fn write(&self, document: &mut Parsed) {
        document.set(TERMINATE_TLS, self.terminate_tls.member());
        document.set(MAX_CONNECTIONS, self.max_connections.member());
    }
}

/// Checks that the top-level fields of a document apply to its transport, which is HTTP if there is none.
pub(crate) fn check_document(transport: Option<Transport>, document: &Value) -> Result<(), RouteError> {
    document.as_object().into_iter().flatten().try_for_each(|(name, _)| check_field(transport, name))?;
    match document["balance"].as_str().filter(|_| transport.is_some()) {
        Some(balance @ ("hash" | "latency")) => {
            Err(error("balance", format!("is \"{balance}\", which is for HTTP: use round-robin or least-requests")))
        }
        _ => Ok(()),
    }
}

fn check_field(transport: Option<Transport>, path: &str) -> Result<(), RouteError> {
    let applies = |field: &&Field| field.applies_to(transport.map_or("http", Transport::as_str));
    match (fields::get(path), transport) {
        (Some(field), _) if applies(&field) => Ok(()),
        // The parser names an unknown field.
        (None, None) => Ok(()),
        (Some(_), None) => Err(error(path, "is for tcp:// and udp:// destinations: remove it")),
        (_, Some(transport)) => {
            let known = fields::root().children().filter(applies).map(Field::name).collect::<Vec<_>>().join(", ");
            let name = shortened(path).escape_debug().to_string();
            Err(error(&name, format!("does not apply to a {transport} route: remove it. The fields are {known}")))
        }
    }
}

fn error(field: &str, fault: impl Into<String>) -> RouteError {
    RouteError::Setting { field: field.to_owned(), fault: fault.into() }
}

impl RuleKey {
    /// Reads `<host>:<port>:tcp` or `tcp://<host>:<port>`, and the same for UDP. `None` if `text` has neither scheme.
    pub(crate) fn parse_stream(text: &str) -> Option<Result<RuleKey, RuleKeyError>> {
        let (transport, rest) = Transport::of_url(text).or_else(|| {
            let origin = text.split(['/', ';']).next()?;
            let (authority, scheme) = origin.rsplit_once(':')?;
            Some((Transport::named(scheme)?, if origin == text.trim_end_matches('/') { authority } else { text }))
        })?;
        Some(RuleKey::of_stream(transport, rest.strip_suffix('/').unwrap_or(rest)))
    }

    /// Reads `5432/tcp`, also after `:` or `*:`. After a host name, `/tcp` is a path.
    pub(crate) fn parse_docker_port(text: &str) -> Option<Result<RuleKey, RuleKeyError>> {
        let (port, name) = text.split_once('/')?;
        let port = port.strip_prefix("*:").or(port.strip_prefix(':')).unwrap_or(port);
        let transport = Transport::named(name).filter(|_| port.starts_with(|c: char| c.is_ascii_digit()))?;
        if port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Some(RuleKey::of_stream(transport, &format!(":{port}")));
        }
        let is_range_or_mapping = port.bytes().all(|byte| byte.is_ascii_digit() || b":-".contains(&byte));
        is_range_or_mapping.then_some(Err(RuleKeyError::Stream { transport, why: "has one port" }))
    }

    fn of_stream(transport: Transport, authority: &str) -> Result<RuleKey, RuleKeyError> {
        let invalid = |why| RuleKeyError::Stream { transport, why };
        if authority.contains(['/', ';', '?', '#']) {
            return Err(invalid("has no path and no name"));
        }
        let (host, port) = match authority.rsplit_once(':') {
            Some(parts) => parts,
            None if parse_port(authority).is_ok() => ("", authority),
            None => return Err(invalid("needs a port")),
        };
        let (host, scheme) = match host {
            "" | "*" => (HostPattern::any(), Scheme::Http),
            _ if transport == Transport::Udp => return Err(invalid("cannot be selected by a host name")),
            _ if host.starts_with('[') => return Err(OriginError::Ipv6Address.into()),
            _ => (HostPattern::parse(host).map_err(|source| OriginError::Host { source })?, Scheme::Https),
        };
        let origin = Origin { host, port: Some(parse_port(port)?), scheme };
        Ok(RuleKey { transport: Some(transport), ..origin.into() })
    }

    /// The transport and the port of a TCP or UDP rule.
    pub fn stream_port(&self) -> Option<(Transport, u16)> {
        self.transport.zip(self.origin.port)
    }

    /// The key without its path and name.
    pub fn origin_text(&self) -> String {
        if self.transport.is_some() { self.to_string() } else { self.origin.to_string() }
    }
}

/// Checks that `route` has the transport of `key`, and only fields that apply to it.
pub(crate) fn check_route(key: &RuleKey, route: &Route) -> Result<(), RouteError> {
    let settings = route.settings();
    let (transport, stream) = match (key.transport, settings.stream) {
        (None, None) => return Ok(()),
        _ if settings.closed.is_some() => return Ok(()),
        (Some(transport), Some(stream)) if transport == stream.transport => (transport, stream),
        (Some(transport), _) => {
            return Err(error("to", format!("must be {transport}:// for {key}, as in {transport}://db:5432")));
        }
        (None, Some(StreamSettings { transport, .. })) => {
            let fault = format!("is {transport}://, but {key} is for HTTP: use a key such as *:5432:{transport}");
            return Err(error("to", fault));
        }
    };

    // Named policies and pauses add fields after the document was read.
    let written = settings.write();
    for (name, value) in written.members() {
        if name != "maintenance" && *value != Parsed::Off {
            check_field(Some(transport), name)?;
        }
    }

    let tls = [
        ("client_tls", route.client_tls != TlsPolicy::default()),
        ("certificate_key", route.certificate_key.is_some()),
    ];
    match tls.into_iter().find(|(_, is_set)| *is_set && !stream.terminate_tls) {
        Some((name, _)) => Err(error(name, "has no effect unless Roo ends TLS: set \"terminate_tls\": true")),
        None => Ok(()),
    }
}

impl Route {
    /// Whether it is a TCP route that ends TLS with Roo's certificates.
    pub fn terminates_tls(&self) -> bool {
        self.settings().stream.is_some_and(|stream| stream.terminate_tls)
    }
}
