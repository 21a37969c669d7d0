//! The destination side of a route: where requests go.
//!
//! While no task of a destination's service is known, Roo looks up `tasks.stack_service` in DNS. If the label says
//! `stack_service`, Roo finally falls back to the service's virtual IP.

use std::collections::BTreeSet;

use roo_route::{Destination, DestinationError};
use serde_json::{Value, json};
use url::Url;

use super::Fault;
use super::reader::parse_target;
use crate::snapshot::{LabelRoute, Service, SettingValue, Target};

/// The field of a route's standby.
const STANDBY: &str = "standby";

impl Target {
    /// The name of the service that its host may stand for, in lower case.
    #[must_use]
    pub fn service(&self) -> Option<String> {
        Some(service_of(Url::parse(&self.url).ok()?.host_str()?).to_ascii_lowercase())
    }

    /// On which port it leads to the tasks of this very service; `None` if it leads elsewhere.
    pub(crate) fn port_of(&self, service: &str) -> Option<u16> {
        let url = Url::parse(&self.url).ok()?;
        let is_own = service_of(url.host_str()?).eq_ignore_ascii_case(service);
        if is_own { url.port_or_known_default() } else { None }
    }

    /// Has it lead to the service that its host is short for within `stack`, if that is one of the `services`: names in lower
    /// case.
    pub(crate) fn expand(&mut self, stack: &str, services: &BTreeSet<String>) {
        let Some((start, end)) = self.host() else { return };
        let name = service_of(&self.url[start..end]);
        let begin = format!("{stack}_");
        let is_one = |name: &str| services.contains(&name.to_ascii_lowercase());
        if is_one(name) && name.starts_with(&begin) || !is_one(&format!("{begin}{name}")) {
            return;
        }
        let dots = self.url[start..end].len() - self.url[start..end].trim_end_matches('.').len();
        self.url.insert_str(end - dots - name.len(), &begin);
    }

    /// Replaces the host with the tasks of `service`. A target without a host, such as a site, stays.
    pub(crate) fn point_at_tasks(&mut self, service: &str) {
        let Ok(url) = Url::parse(&self.url) else { return };
        if url.has_host() && self.port_of(service).is_none() {
            let port = url.port_or_known_default().unwrap_or(80);
            self.url = from_parts(url.scheme(), &format!("tasks.{service}"), port);
        }
    }

    /// Leads to the same host at another port.
    pub(crate) fn set_port(&mut self, port: u16) {
        let Some((_, end)) = self.host() else { return };
        let rest = &self.url[end..];
        let path = rest.find('/').map_or("", |start| &rest[start..]);
        self.url = format!("{}:{port}{path}", &self.url[..end]);
    }

    /// Where in the URL the name of its host is.
    fn host(&self) -> Option<(usize, usize)> {
        let start = self.url.find("://")? + 3;
        let length = self.url[start..].find([':', '/']).unwrap_or(self.url.len() - start);
        Some((start, start + length))
    }
}

impl LabelRoute {
    /// The destinations of its standby.
    fn standby(&self) -> Vec<Target> {
        let settings = self.settings.iter().filter(|setting| setting.field == STANDBY);
        settings.flat_map(|setting| targets_in(&setting.value)).collect()
    }

    /// Applies [`Target::expand`] to all its destinations.
    pub(crate) fn expand(&mut self, stack: &str, services: &BTreeSet<String>) {
        let mut standby = self.standby();
        self.to.iter_mut().chain(&mut standby).for_each(|target| target.expand(stack, services));
        if let Some(setting) = self.settings.iter_mut().find(|setting| setting.field == STANDBY) {
            setting.value = list_setting(&standby);
        }
    }
}

/// Reads a list such as `app:8080, http://other 10` for a route of this transport.
pub(super) fn parse_list(text: &str, transport: &str) -> Result<Vec<Target>, Fault> {
    let parse = |item: &str| match transport {
        "http" => parse_target(item),
        _ if item.contains("://") => parse_target(item),
        _ => parse_target(&format!("{transport}://{item}")),
    };
    text.split(',').map(str::trim).map(parse).collect()
}

/// The value of a field that lists these destinations.
pub(super) fn list_setting(targets: &[Target]) -> SettingValue {
    let item = |target: &Target| match target.weight {
        None => json!(target.url),
        Some(weight) => json!({ "url": target.url, "weight": weight }),
    };
    SettingValue::Json(targets.iter().map(item).collect::<Value>().to_string())
}

/// The reverse of [`list_setting`].
fn targets_in(value: &SettingValue) -> Vec<Target> {
    let target = |item: &Value| {
        let url = item.get("url").unwrap_or(item).as_str()?;
        Some(Target { url: url.to_owned(), weight: item["weight"].as_u64() })
    };
    value.reveal().as_array().into_iter().flatten().filter_map(target).collect()
}

/// The services that routes lead to or that ask to be registered, in lower case; names among them that are none.
#[must_use]
pub fn led_to(services: &[Service]) -> BTreeSet<String> {
    let routes = services.iter().flat_map(|service| &service.routes);
    let targets = routes.flat_map(|route| route.to.iter().cloned().chain(route.standby()));
    let registered = services.iter().filter(|service| !service.metadata.is_empty() || service.scale.is_some());
    targets
        .filter_map(|target| target.service())
        .chain(registered.map(|service| service.name.to_ascii_lowercase()))
        .collect()
}

fn service_of(host: &str) -> &str {
    let host = host.trim_end_matches('.');
    host.strip_prefix("tasks.").unwrap_or(host)
}

/// A destination from its parts. The parts are checked already.
pub(super) fn from_parts(scheme: &str, host: &str, port: u16) -> String {
    format!("{scheme}://{host}:{port}")
}

/// Checks a host given by itself: a service's name, `tasks.<service>`, any other name, or an address.
pub(super) fn parse_host(value: &str) -> Result<String, Fault> {
    if value.contains(':') && !value.contains('/') && !value.starts_with('[') {
        return Err(Fault::DestinationHostHasPort { value: value.to_owned() });
    }
    let is_host = !value.contains('/') && from_parts("http", value, 80).parse::<Destination>().is_ok();
    if is_host { Ok(value.to_owned()) } else { Err(Fault::DestinationHost { value: value.to_owned() }) }
}

/// Completes `host:port` to a URL, as in route documents: https for port 443, else http. Other text is returned unchanged.
pub(super) fn with_scheme(value: &str) -> String {
    let authority = value.split('/').next().unwrap_or_default();
    match authority.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok()) {
        Some(443) => format!("https://{value}"),
        Some(_) => format!("http://{value}"),
        None => value.to_owned(),
    }
}

/// Checks a destination given as a URL, and returns it as it was given. The receiver checks a list of them.
pub(super) fn parse_url(value: &str) -> Result<String, Fault> {
    match value.parse::<Destination>() {
        Ok(_) | Err(DestinationError::Several) => Ok(value.to_owned()),
        Err(error) => Err(Fault::Destination { value: value.to_owned(), reason: error.to_string() }),
    }
}
