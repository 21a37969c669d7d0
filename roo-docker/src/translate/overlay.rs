//! Combines translated routes with a service's own `roo.*` labels, which win.

use std::collections::{BTreeMap, BTreeSet};

use super::{Draft, DraftRoute, Fields, Protocol, problem};
use crate::labels::conflicts::{self, Readings};
use crate::labels::description::Description;
use crate::labels::stream::{self, HTTP_ALLOW_LIST};
use crate::labels::{self, limits, native};
use crate::snapshot::{LabelRoute, Problem, Severity};

/// Adds the labels of `draft` to the service and returns them.
///
/// The service's own route replaces a translated one of the same name or rule. Its settings for a route without a host move
/// into the translated routes: those of `roo.routes.<router>.` into that router's, and those of `roo.` into all of their protocol.
pub(super) fn apply(
    service: &mut Description,
    draft: Draft,
    readings: &mut Readings,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, String> {
    let own = conflicts::reading(service, readings);
    let has_allow_list = value(service, HTTP_ALLOW_LIST).is_some();
    let own_rules: BTreeSet<String> = own.routes.iter().chain(&own.faulty).map(LabelRoute::rule).collect();

    let routers: BTreeSet<(String, Protocol)> =
        draft.routes.iter().filter_map(|route| Some((route.router.clone(), route.protocol?))).collect();
    let protocols: BTreeSet<Protocol> = routers.iter().map(|(_, protocol)| *protocol).collect();
    let common: BTreeMap<Protocol, Fields> =
        protocols.into_iter().map(|one| (one, take_settings(service, "roo.", one).unwrap_or_default())).collect();
    let overrides: BTreeMap<(String, Protocol), Option<Fields>> = routers
        .into_iter()
        .map(|(name, protocol)| {
            let settings = take_settings(service, &prefix(&name), protocol);
            ((name, protocol), settings)
        })
        .collect();

    let mut added = BTreeMap::new();
    let mut bytes = 0;
    for mut route in draft.routes {
        let mut settings = Fields::new();
        if let Some(protocol) = route.protocol {
            let Some(Some(overrides)) = overrides.get(&(route.router.clone(), protocol)) else { continue };
            settings.extend(common.get(&protocol).into_iter().chain([overrides]).flat_map(Fields::clone));
        }
        if is_declared(service, &prefix(&route.name), route.protocol.unwrap_or(Protocol::Http)) {
            continue;
        }
        remove_claimed(&mut route, &own_rules, &service.name, problems);
        if !route.origins.is_empty() {
            let prefix = prefix(&route.name);
            let fields = fields(route, settings);
            bytes += fields.iter().map(|(name, value)| prefix.len() + name.len() + value.len()).sum::<usize>();
            if bytes > limits::BYTES_MAX {
                service.labels_error = Some(limits::TOO_COSTLY_TO_TRANSLATE.to_owned());
                return BTreeMap::new();
            }
            added.extend(fields.into_iter().map(|(name, value)| (format!("{prefix}{name}"), value)));
        }
    }

    if let Some(network) = draft.network.filter(|_| value(service, native::NETWORK).is_none()) {
        added.insert(native::NETWORK.to_owned(), network);
    }
    for (label, text) in &added {
        if value(service, label).is_none() {
            service.service_labels.insert(label.clone(), text.clone());
        }
    }

    // Once the allow list has moved into the translated routes, reading the labels cannot warn about it.
    if has_allow_list && value(service, HTTP_ALLOW_LIST).is_none() {
        let routes =
            labels::read(&service.name, &service.service_labels, &service.container_labels, &service.ports).routes;
        problems
            .extend(stream::open_ports(&routes).map(|fault| fault.problem(&service.name, HTTP_ALLOW_LIST.to_owned())));
    }
    added
}

fn prefix(route: &str) -> String {
    format!("{}{route}.", native::ROUTES)
}

fn value<'a>(service: &'a Description, label: &str) -> Option<&'a String> {
    service.service_labels.get(label).or_else(|| service.container_labels.get(label))
}

/// Whether the service has a route of its own in the labels that start with `prefix`.
fn is_declared(service: &Description, prefix: &str, protocol: Protocol) -> bool {
    let label = match protocol {
        Protocol::Http => format!("{prefix}host"),
        stream => format!("{prefix}{}.port", stream.as_str()),
    };
    value(service, &label).is_some()
}

/// Removes the service's route labels of a protocol that start with `prefix`, and returns them without it. Misspelled ones stay,
/// to be reported. `None` if they are a route of their own.
fn take_settings(service: &mut Description, prefix: &str, protocol: Protocol) -> Option<Fields> {
    if is_declared(service, prefix, protocol) {
        return None;
    }
    let name = |label: &str| {
        let name = label.strip_prefix(prefix).filter(|name| Protocol::of(name) == protocol)?;
        native::is_of_a_route(&format!("roo.{name}")).then(|| name.to_owned())
    };
    let mut settings = Fields::new();
    for labels in [&mut service.container_labels, &mut service.service_labels] {
        let taken = labels.extract_if(.., |label, _| name(label).is_some());
        settings.extend(taken.filter_map(|(label, value)| Some((name(&label)?, value))));
    }
    Some(settings)
}

/// Leaves the rules to the service's own labels that these ask for.
fn remove_claimed(route: &mut DraftRoute, own_rules: &BTreeSet<String>, service: &str, problems: &mut Vec<Problem>) {
    let path = route.path.as_deref().unwrap_or_default();
    let is_plain = !route.fields.keys().any(|name| name.starts_with("match"));
    for origin in route.origins.extract_if(.., |origin| is_plain && own_rules.contains(&format!("{origin}{path}"))) {
        let message =
            format!("is not used for {origin}{path}, where the service's own Roo labels and their policies apply");
        problems.push(problem(service, &route.source, Severity::Warning, &message));
    }
}

fn fields(route: DraftRoute, overrides: Fields) -> Fields {
    let mut fields = route.fields;
    if let Some(Protocol::Tcp | Protocol::Udp) = route.protocol {
        let hosts = route.origins.iter().filter_map(|origin| origin.strip_prefix("tcp://")?.split(':').next());
        let hosts = hosts.filter(|host| *host != "*" || fields.contains_key("tcp.tls")).collect::<Vec<_>>().join(", ");
        fields.extend((!hosts.is_empty()).then(|| ("tcp.host".to_owned(), hosts)));
    } else {
        let hosts: Vec<&str> = route.origins.iter().map(|origin| origin.trim_start_matches("https://")).collect();
        fields.insert("host".to_owned(), hosts.join(", "));
    }
    fields.extend(route.path.map(|path| ("path".to_owned(), path.trim_end_matches('/').to_owned())));
    fields.extend(overrides);
    if fields.contains_key("to") {
        fields.retain(|name, _| name != "port" && name != "scheme");
    }
    fields
}
