//! The stored form of a route.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::duration::{DurationText, duration_text, parse_duration};
use super::error::RouteError;
use super::networks::parse_networks;
use super::policy::{POLICY_FIELDS, RULE_FIELDS, Settings};
use super::stream::StreamSettings;
use super::{Ejection, Route, UpstreamTls, Weighted, diagnosis};
use crate::codec::proxy_protocol::ProxyProtocol;
use crate::parse::shortened;
use crate::route::destination::split_list;
use crate::route::protocol::Protocol;
use crate::route::{Balance, RequestIdPolicy, TlsPolicy};

/// The route that a JSON object describes.
pub(super) fn read(mut value: Value) -> Result<Route, RouteError> {
    let stream = StreamSettings::take(&mut value)?;
    let mut settings = Settings { stream, ..Settings::read(&value)? };
    if let Value::Object(object) = &mut value {
        // Hashing is a policy on top of a balancing algorithm, which serves the requests that lack the key.
        if object.get("balance").is_some_and(|balance| balance == "hash") {
            object.remove("balance");
            settings.hash_by.get_or_insert_default();
        }
        object.retain(|name, _| !RULE_FIELDS.contains(&name.as_str()) && !POLICY_FIELDS.contains(&name.as_str()));
    }
    let document = Document::deserialize(&value)
        .map_err(|error| RouteError::Document { fault: diagnosis::explain(&value, &error) })?;
    if document.to.is_none() && !settings.may_answer_alone() {
        return Err(RouteError::Document { fault: r#""to" is missing: add "to": "http://service:80""#.to_owned() });
    }
    let settings = (settings != *Settings::none()).then(|| Box::new(settings));
    Ok(Route { settings, ..Route::try_from(document)? })
}

pub(super) fn write(route: &Route) -> String {
    #[derive(Serialize)]
    struct Whole {
        #[serde(flatten)]
        document: Document,
        #[serde(flatten)]
        settings: Option<Value>,
    }
    let mut settings = route.settings.as_ref().map(|settings| settings.write());
    if let (Some(stream), Some(object)) = (route.settings().stream, &mut settings) {
        stream.write(object);
    }
    let whole = Whole { document: route.into(), settings };
    serde_json::to_string(&whole).expect("strings and numbers always serialize")
}

/// The stored form, without the fields of [`Settings`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Document {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    to: Option<OneOrMany>,
    #[serde(default, skip_serializing_if = "is_default")]
    balance: Balance,
    #[serde(default, skip_serializing_if = "is_default")]
    ejection: EjectionDocument,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    response_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connect_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replacement_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tunnel_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    idle_timeout: Option<DurationText>,
    #[serde(default, skip_serializing_if = "is_default")]
    request_id: RequestIdPolicy,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    allow_addresses: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    send_proxy: Option<ProxyProtocol>,
    #[serde(default, skip_serializing_if = "Protocol::is_default")]
    protocol: Protocol,
    #[serde(default, skip_serializing_if = "is_default")]
    tls: UpstreamTls,
    #[serde(default, skip_serializing_if = "is_default")]
    client_tls: TlsPolicy,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "\"to\" must be a URL or a list of URLs, each alone or as {\"url\": …, \"weight\": …}")]
enum OneOrMany {
    One(DestinationText),
    Many(Vec<DestinationText>),
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "\"to\" must be a URL or a list of URLs, each alone or as {\"url\": …, \"weight\": …}")]
enum DestinationText {
    Url(String),
    Weighted(WeightedUrl),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct WeightedUrl {
    url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    weight: Option<u64>,
}

/// [`Ejection`], what is left out taken from its defaults.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct EjectionDocument {
    #[serde(skip_serializing_if = "Option::is_none")]
    failures: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff: Option<DurationText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backoff_max: Option<DurationText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    percent_max: Option<u64>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl TryFrom<Document> for Route {
    type Error = RouteError;

    fn try_from(document: Document) -> Result<Route, RouteError> {
        let to = match document.to {
            None => Vec::new(),
            Some(OneOrMany::One(one)) => weighted(vec![one])?,
            Some(OneOrMany::Many(many)) => weighted(many)?,
        };
        check_server_name(&document.tls)?;
        if document.client_tls.optional && document.client_tls.ca.is_none() {
            let fault =
                "client_tls.optional is set without client_tls.ca: set it to the CA that signs the client certificates"
                    .to_owned();
            return Err(RouteError::ClientTls { fault });
        }
        Ok(Route {
            to,
            balance: document.balance,
            ejection: document.ejection.try_into()?,
            response_timeout: parse_duration("response_timeout", document.response_timeout)?,
            connect_timeout: parse_duration("connect_timeout", document.connect_timeout)?,
            replacement_timeout: parse_duration("replacement_timeout", document.replacement_timeout)?,
            body_timeout: parse_duration("body_timeout", document.body_timeout)?,
            tunnel_timeout: parse_duration("tunnel_timeout", document.tunnel_timeout)?,
            idle_timeout: parse_duration("idle_timeout", document.idle_timeout)?,
            request_id: document.request_id,
            send_proxy: document.send_proxy,
            allow_addresses: parse_networks(&document.allow_addresses)?,
            protocol: document.protocol,
            tls: document.tls,
            client_tls: document.client_tls,
            certificate_key: document.certificate_key,
            source: document.source,
            settings: None,
        })
    }
}

impl From<&Route> for Document {
    fn from(route: &Route) -> Document {
        Document {
            to: (!route.to.is_empty())
                .then(|| OneOrMany::Many(route.to.iter().map(|to| DestinationText::of(route, to)).collect())),
            balance: route.balance,
            ejection: (&route.ejection).into(),
            response_timeout: route.response_timeout.map(duration_text),
            connect_timeout: route.connect_timeout.map(duration_text),
            replacement_timeout: route.replacement_timeout.map(duration_text),
            body_timeout: route.body_timeout.map(duration_text),
            tunnel_timeout: route.tunnel_timeout.map(duration_text),
            idle_timeout: route.idle_timeout.map(duration_text),
            request_id: route.request_id,
            send_proxy: route.send_proxy,
            allow_addresses: route.allow_addresses.iter().map(ToString::to_string).collect(),
            protocol: route.protocol,
            tls: route.tls.clone(),
            client_tls: route.client_tls.clone(),
            certificate_key: route.certificate_key.clone(),
            source: route.source.clone(),
        }
    }
}

impl DestinationText {
    fn of(route: &Route, to: &Weighted) -> DestinationText {
        let url = route.url_of(&to.destination);
        match to.weight {
            None => DestinationText::Url(url),
            weight => DestinationText::Weighted(WeightedUrl { url, weight: weight.map(u64::from) }),
        }
    }
}

impl TryFrom<EjectionDocument> for Ejection {
    type Error = RouteError;

    fn try_from(document: EjectionDocument) -> Result<Ejection, RouteError> {
        let default = Ejection::default();
        let backoff = parse_duration("ejection.backoff", document.backoff)?.unwrap_or(default.backoff);
        let backoff_max = parse_duration("ejection.backoff_max", document.backoff_max)?;
        let percent_max = match document.percent_max {
            None => default.percent_max,
            Some(percent) => percentage("ejection.percent_max", percent)?,
        };
        Ok(Ejection {
            failures: document.failures.unwrap_or(default.failures),
            backoff,
            backoff_max: backoff_max.unwrap_or(default.backoff_max.max(backoff)),
            percent_max,
        })
    }
}

impl From<&Ejection> for EjectionDocument {
    fn from(ejection: &Ejection) -> EjectionDocument {
        if *ejection == Ejection::default() {
            return EjectionDocument::default();
        }
        EjectionDocument {
            failures: Some(ejection.failures),
            backoff: Some(duration_text(ejection.backoff)),
            backoff_max: Some(duration_text(ejection.backoff_max)),
            percent_max: Some(ejection.percent_max.into()),
        }
    }
}

/// The destinations of a route that is only a URL, or a list of URLs.
pub(super) fn parse_urls(urls: &str) -> Result<Vec<Weighted>, RouteError> {
    weighted(vec![DestinationText::Url(urls.to_owned())])
}

fn weighted(entries: Vec<DestinationText>) -> Result<Vec<Weighted>, RouteError> {
    let mut to = Vec::new();
    for entry in entries {
        let (urls, weight) = match entry {
            DestinationText::Url(url) => (url, None),
            DestinationText::Weighted(WeightedUrl { url, weight }) => (url, weight),
        };
        let weight = weight.map(|weight| percentage("weight", weight)).transpose()?;
        for url in split_list(&urls) {
            let destination = url.parse().map_err(|source| RouteError::Destination { url: shortened(url), source })?;
            to.push(Weighted { destination, weight });
        }
    }
    if to.is_empty() {
        return Err(RouteError::NoDestination);
    }
    if to.len() > DESTINATIONS_MAX {
        return Err(RouteError::TooManyDestinations { count: to.len() });
    }
    if to.iter().all(|to| to.weight == Some(0)) {
        return Err(RouteError::NoWeight);
    }
    to.shrink_to_fit();
    Ok(to)
}

fn percentage(field: &'static str, number: u64) -> Result<u8, RouteError> {
    match u8::try_from(number) {
        Ok(percent @ 0..=100) => Ok(percent),
        _ => Err(RouteError::Percentage { field, number }),
    }
}

fn check_server_name(settings: &UpstreamTls) -> Result<(), RouteError> {
    match &settings.server_name {
        Some(name) if rustls_pki_types::ServerName::try_from(name.as_str()).is_err() => {
            Err(RouteError::ServerName { name: shortened(name) })
        }
        _ => Ok(()),
    }
}

const DESTINATIONS_MAX: usize = 64;
