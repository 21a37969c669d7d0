//! The route document: where requests of one origin go, and how.

mod access;
pub(crate) mod buffering;
mod ca;
pub(crate) mod destination;
mod document;
mod ejection;
mod error;
mod extension;
pub(crate) mod fastcgi;
pub mod fields;
pub mod files;
pub(crate) mod host;
mod input;
#[cfg(test)]
mod input_test;
mod json;
pub(crate) mod key;
mod networks;
pub(crate) mod origin;
pub(crate) mod origin_settings;
pub(crate) mod parsed;
mod parser;
pub mod policy;
pub(crate) mod protocol;
mod rule;
pub(crate) mod service_table;
mod standby;
pub(crate) mod stream;
mod tls;
mod to;
pub(crate) mod url;
pub(crate) mod versions;
pub(crate) mod view;

use std::str::FromStr;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::codec::proxy_protocol::ProxyProtocol;
pub(crate) use access::Protection;
pub use access::{Access, Strictness};
use destination::Destination;
pub use document::{CONTAINER_SOURCE_PREFIX, RouteDocument, SWARM_SOURCE_PREFIX, is_from_labels};
pub use ejection::Ejection;
pub use error::RouteError;
use protocol::Protocol;
pub use tls::{TlsPolicy, TlsVersion};

/// The upstream side of a route.
///
/// Stored as a bare URL or as a JSON document:
///
/// ```json
/// {"to": ["http://a:80", "http://b:80/path"], "response_timeout": "30s", "source": "docker:shop"}
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// Where requests go; up to 64 of them. An empty list answers 503.
    pub to: Vec<Weighted>,
    /// How an instance is chosen for each request.
    pub balance: Balance,
    /// When an instance that fails is passed over.
    pub ejection: Ejection,
    /// Longest wait for the response head after the request was sent; `None` takes the proxy's default.
    pub response_timeout: Option<Duration>,
    /// Longest wait for name and connection; `None` takes the proxy's default.
    pub connect_timeout: Option<Duration>,
    /// Longest wait for another task while the last one of a service is replaced; `None` takes the proxy's default.
    pub replacement_timeout: Option<Duration>,
    /// Longest time in which nothing of a body moves; `None` takes the proxy's default.
    pub body_timeout: Option<Duration>,
    /// Longest time in which nothing moves on an upgraded connection; `None` takes the proxy's default.
    pub tunnel_timeout: Option<Duration>,
    /// Longest time for which an idle upstream connection is kept for reuse; `None` takes the proxy's default.
    pub idle_timeout: Option<Duration>,
    /// Whether a client's `X-Request-Id` is passed on.
    pub request_id: RequestIdPolicy,
    /// Networks in which destinations may be although no other route's may: link-local ones, a cloud's metadata service,
    /// listeners of Roo itself.
    pub allow_addresses: Vec<IpNet>,
    /// The PROXY header by which upstreams are told of the client's connection; `None` sends none.
    pub send_proxy: Option<ProxyProtocol>,
    /// What is spoken to all destinations but those that are `h2c`.
    pub protocol: Protocol,
    /// How `https` destinations are verified.
    pub tls: UpstreamTls,
    /// What clients of an `https` origin must bring to the handshake.
    pub client_tls: TlsPolicy,
    /// Which keys the certificate of its host shall have. Opaque to the proxy.
    pub certificate_key: Option<String>,
    /// Who wrote the route. Opaque to the proxy.
    pub source: Option<String>,
    /// Its conditions and policies; `None` if it has none. See [`Route::settings`].
    pub settings: Option<Box<policy::Settings>>,
}

/// How a request's instance is chosen among those that take requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Balance {
    /// Each in turn, as often as its weight says. The shares are exact, whatever the instances do with them.
    #[default]
    RoundRobin,
    /// The one with the fewest requests under way, compared with its weight; among equals as in turn.
    LeastRequests,
    /// Of two drawn by chance, the one whose answers take less time: its recent latency, times what it has under way
    /// (peak EWMA).
    Latency,
}

/// What a route does with the `X-Request-Id` of a client that is not a trusted proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RequestIdPolicy {
    /// Replace it with a new id.
    #[default]
    Replace,
    /// Pass it on if it is well-formed.
    Keep,
}

/// A destination and its share of the requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weighted {
    /// Where to.
    pub destination: Destination,
    /// Its share, 0 to 100, beside those of the other destinations, whatever the number of its addresses; 0 gets none.
    /// Where no destination of a route has a weight, every address of all of them counts alike.
    pub weight: Option<u8>,
}

/// How the certificate of an `https` destination is judged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct UpstreamTls {
    /// Accept any certificate. Only ever set by a person's explicit choice.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insecure: bool,
    /// PEM certificates trusted besides the system's roots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The name to send as SNI and to verify; the destination's host otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// The name of the certificate to show if the destination asks for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<String>,
}

impl Route {
    /// Parses a stored value: one or more URLs, or a JSON document if it starts with `{`. A byte order mark and surrounding
    /// white space are ignored. Of `tls.ca` and `client_tls.ca` only the certificates are kept, as canonical PEM.
    ///
    /// # Errors
    ///
    /// The first fault found, with what to do about it; nothing unknown is skipped. Fields above feature level 2 need a
    /// [`RouteDocument`].
    pub fn parse(bytes: &[u8]) -> Result<Route, RouteError> {
        RouteDocument::parse(bytes)?.into_route()
    }

    /// As [`Route::parse`], for a value that is about to be stored as it is.
    ///
    /// # Errors
    ///
    /// Also if a CA bundle holds a private key or a truncated block.
    pub fn parse_new(bytes: &[u8]) -> Result<Route, RouteError> {
        RouteDocument::parse_new(bytes)?.into_route()
    }

    /// The JSON document that [`Route::parse`] turns back into this route.
    pub fn to_json(&self) -> String {
        self.write_all().to_json(crate::fields::root())
    }
}

impl From<Destination> for Route {
    fn from(destination: Destination) -> Route {
        Route { to: vec![destination.into()], ..Route::default() }
    }
}

impl From<Destination> for Weighted {
    fn from(destination: Destination) -> Weighted {
        Weighted { destination, weight: None }
    }
}

impl FromStr for Route {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Route, RouteError> {
        Route::parse(text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_url_is_a_whole_route() {
        let route = Route::parse(b" http://test_test:8080\n").unwrap();
        assert_eq!(route.to[0].destination.to_string(), "http://test_test:8080");
        assert_eq!(route.source, None);
    }

    #[test]
    fn a_document_is_read_in_full() {
        let route = Route::parse(
            br#"{"to":["http://a:80",{"url":"http://b:80/path","weight":0}],"response_timeout":"30s","connect_timeout":2,"replacement_timeout":"1m","send_proxy":"v2",
                 "allow_addresses":["169.254.0.0/16","fe80::1"],"protocol":"h2",
                 "balance":"least-requests","ejection":{"failures":3,"backoff":"1s","percent_max":100},
                 "tls":{"insecure":true,"server_name":"b.example"},"client_tls":{"min_version":"1.3"},"certificate_key":"p384","source":"docker:svc"}"#,
        )
        .unwrap();
        assert_eq!(route.to.len(), 2);
        assert_eq!(route.to[1].destination.path, "/path");
        assert_eq!(route.response_timeout, Some(Duration::from_secs(30)));
        assert_eq!(route.connect_timeout, Some(Duration::from_secs(2)));
        assert_eq!(route.replacement_timeout, Some(Duration::from_secs(60)));
        assert_eq!(route.allow_addresses, ["169.254.0.0/16", "fe80::1/128"].map(|text| text.parse().unwrap()));
        assert_eq!(route.send_proxy, Some(ProxyProtocol::V2));
        assert_eq!(route.protocol, Protocol::Http2);
        assert!(route.tls.insecure);
        assert_eq!(route.client_tls.min_version, crate::TlsVersion::Tls13);
        assert_eq!((route.to[0].weight, route.to[1].weight), (None, Some(0)));
        assert_eq!(route.balance, Balance::LeastRequests);
        let ejection =
            Ejection { failures: 3, backoff: Duration::from_secs(1), percent_max: 100, ..Ejection::default() };
        assert_eq!(route.ejection, ejection);
        assert_eq!(route.source.as_deref(), Some("docker:svc"));
        assert_eq!(Route::parse(route.to_json().as_bytes()).unwrap(), route);
    }

    #[test]
    fn a_list_of_urls_is_several_destinations() {
        for text in [
            "http://a:1/,http://b:2/\n",
            "http://a:1, http://b:2",
            "\u{feff}http://a:1\r\nhttp://b:2\r\n",
            "a:1;b:2",
            "http://a:1/ b:2",
            "\u{feff}{\"to\": \"http://a:1/,http://b:2/\"}\r\n",
        ] {
            let to: Vec<_> = text.parse::<Route>().unwrap().to.iter().map(|to| to.destination.to_string()).collect();
            assert_eq!(to, ["http://a:1", "http://b:2"], "{text}");
        }
    }

    #[test]
    fn durations_and_versions_are_read_as_people_write_them() {
        let route = Route::parse(
            br#"{"to":"localhost:3000","response_timeout":"1m30s","connect_timeout":1.5,"idle_timeout":"1.5s",
                 "tunnel_timeout":"2d","request_id":"keep","client_tls":{"min_version":1.3}}"#,
        )
        .unwrap();
        let timeouts = [route.response_timeout, route.connect_timeout, route.idle_timeout, route.tunnel_timeout];
        assert_eq!(timeouts.map(|timeout| timeout.unwrap().as_millis()), [90_000, 1_500, 1_500, 172_800_000]);
        assert_eq!((route.request_id, route.client_tls.min_version), (RequestIdPolicy::Keep, crate::TlsVersion::Tls13));
        assert_eq!(Route::parse(route.to_json().as_bytes()).unwrap(), route);
    }

    #[test]
    fn a_bad_route_names_its_fault() {
        for (text, fault) in [
            ("", "empty"),
            ("service", "no scheme"),
            ("9001", "only a port: write localhost:9001"),
            (r#"{"to":["9001"]}"#, "only a port: write localhost:9001"),
            ("ftp://a", "ftp"),
            ("http://u@a", "user or password"),
            ("http://a:0", "1 to 65535"),
            (r#"{"to":[]}"#, "at least one"),
            (r#"{"to":5}"#, "list of URLs"),
            (r#"{"to":"http://a","tow":1}"#, "tow"),
            (r#"{"source":"x"}"#, "to"),
            (r#"{"to":"http://a","response_timeout":"0s"}"#, "response_timeout"),
            (r#"{"to":"http://a","response_timeout":"soon"}"#, "500ms"),
            (r#"{"to":"http://a","allow_addresses":["link-local"]}"#, "169.254.0.0/16"),
            (r#"{"to":"http://a","send_proxy":"v3"}"#, "v3"),
            (r#"{"to":"http://a","tls":{"ca":"x"}}"#, "tls.ca"),
            (r#"{"to":"http://a","tls":{"server_name":"a b"}}"#, "server_name"),
            (r#"{"to":"http://a","tls":{"secure":false}}"#, "secure"),
            (r#"{"to":"http://a?b"}"#, "query"),
            (r#"{"to":[{"url":"http://a","weight":101}]}"#, "weight is 101: write a number from 0 to 100"),
            (r#"{"to":{"url":"http://a","weight":0}}"#, "every weight"),
            (r#"{"to":[{"url":"http://a","wait":1}]}"#, "weight"),
            (r#"{"to":"http://a","balance":"random"}"#, "least-requests"),
            (r#"{"to":"http://a","ejection":{"percent_max":101}}"#, "ejection.percent_max is 101"),
            (r#"{"to":"http://a","ejection":{"backoff":"0s"}}"#, "ejection.backoff"),
            (r#"{"to":"http://a","ejection":{"ever":1}}"#, "ever"),
            (r#"{"to":"http://a","protocol":"h3"}"#, "h3"),
            (r#"{"to":"http://a","client_tls":{"min_version":"1.1"}}"#, "1.2"),
            (r#"{"to":"http://a","client_tls":{"optional":true}}"#, "client_tls.ca"),
            (r#"{"to":"http://a","client_tls":{"ca":"x"}}"#, "client_tls.ca contains no"),
            ("{", "not valid"),
        ] {
            let message = Route::parse(text.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(fault), "{text}: {message}");
        }
        assert_eq!(Route::parse(b"\xff"), Err(RouteError::NotText));
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Route::parse(&bytes);
        }

        #[test]
        fn any_document_survives_the_round_trip(
            to in proptest::collection::vec("https?://[a-z_]{1,9}(:[1-9][0-9]{0,3})?(/[a-z]{1,5})?", 1..5),
            response in proptest::option::of(1u64..100_000),
            weight in proptest::option::of(1u8..=100),
            balance in prop_oneof![Just(Balance::RoundRobin), Just(Balance::LeastRequests), Just(Balance::Latency)],
            (failures, percent_max, backoff) in (0u32..9, 0u8..=100, 1u64..100_000),
            insecure in any::<bool>(),
            source in proptest::option::of("\\PC{0,20}"),
        ) {
            let route = Route {
                to: to.iter().map(|url| Weighted { destination: url.parse().unwrap(), weight }).collect(),
                balance,
                ejection: Ejection {
                    failures,
                    percent_max,
                    backoff: Duration::from_millis(backoff),
                    ..Ejection::default()
                },
                response_timeout: response.map(Duration::from_millis),
                tls: UpstreamTls { insecure, ..UpstreamTls::default() },
                source,
                ..Route::default()
            };
            prop_assert_eq!(Route::parse(route.to_json().as_bytes()).unwrap(), route);
        }
    }
}
