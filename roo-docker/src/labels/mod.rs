//! Labels of one service, read as routes. Pure: no engine, no clock.
//!
//! Three families say the same thing, and each is a file here: native `roo.*`, the key form
//! `com.roo.host:…`, and the names of the original Roo (`OriginHosts`, …).

use std::collections::BTreeMap;

pub(crate) mod conflicts;
pub(crate) mod description;
mod destination;
mod dispatch;
pub(crate) mod document;
mod error;
mod fail_closed;
pub(crate) mod guards;
mod key_form;
pub(crate) mod label_set;
mod legacy;
pub(crate) mod limits;
mod metrics;
pub(crate) mod native;
pub(crate) mod origin;
pub(crate) mod path;
mod ports;
mod private_key;
mod reader;
pub(crate) mod routers;
mod row_index;
pub(crate) mod scale;
mod service_port;
mod settings;
mod spelling;
pub(crate) mod stream;
mod table;

pub use destination::led_to;
pub(crate) use error::Fault;
pub use fail_closed::Closed;
pub use guards::is_secret_label;
use label_set::Sheet;
pub use table::label_table;

use crate::snapshot::{LabelRoute, Ports, Problem, Scale};

/// What the labels of a service ask for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reading {
    /// Sorted, each rule once.
    pub(crate) routes: Vec<LabelRoute>,
    /// The other origins that are asked for, by labels of which some are wrong. They lead nowhere.
    pub(crate) faulty: Vec<LabelRoute>,
    /// There may be more that can't be read.
    pub(crate) unclear: bool,
    /// See [`crate::Service::closes_unnamed`].
    pub(crate) closes_unnamed: bool,
    /// See [`crate::Service::has_public_labels`].
    pub(crate) has_public_labels: bool,
    pub(crate) metadata: BTreeMap<String, String>,
    pub(crate) scale: Option<Scale>,
    pub(crate) problems: Vec<Problem>,
}

/// Reads what the labels of `service` ask for.
///
/// `service_labels` are those of the service (`deploy.labels` in a stack file), `container_labels` those
/// of its containers (`labels`); the former win, and where they differ a problem says so.
/// Where no label names the port of a native route, `ports` decide.
///
/// A label that can't be followed yields a [`Problem`] and spoils only the routes that depend on it. Labels of other programs
/// are not looked at. Never panics.
pub(crate) fn read(
    service: &str,
    service_labels: &BTreeMap<String, String>,
    container_labels: &BTreeMap<String, String>,
    ports: &Ports,
) -> Reading {
    let mut sheet = Sheet::merge(service_labels, container_labels);
    // An empty one is a fault.
    sheet.value(native::NETWORK);
    if !sheet.is_on() {
        return Reading { problems: sheet.problems(service), ..Reading::default() };
    }
    // Where families of one service disagree about an origin, the earlier in this order has it.
    let mut asked = reader::read(&mut sheet, service, ports);
    asked.extend(stream::read(&mut sheet, service));
    asked.extend(key_form::read(&mut sheet));
    asked.extend(legacy::read(&mut sheet));
    if let Some(reason) = sheet.exceeded.take() {
        return Reading::refused(service, reason);
    }
    let mut closed = sheet.hold_back(&mut asked);
    fail_closed::hold_near_misses(&mut sheet, &mut asked, &mut closed);
    let asked = distinct(&mut sheet, asked, closed).into_iter();
    let (routes, faulty): (Vec<_>, _) = asked.partition(|route| !route.to.is_empty());
    // Only TCP ports are known of an image.
    for route in routes.iter().filter(|route| route.scheme != "udp") {
        let doubts = route.to.iter().filter_map(|target| ports.doubt(target.port_of(service)?));
        doubts.for_each(|fault| sheet.fault(route.to_label.clone(), fault));
    }
    if sheet.first_set(&[stream::HTTP_ALLOW_LIST]).is_some() {
        stream::open_ports(&routes).for_each(|fault| sheet.fault(stream::HTTP_ALLOW_LIST, fault));
    }
    // Where nothing is asked for and something is wrong, the wrong label may be the one that asks.
    let unclear = sheet.is_unclear() || routes.is_empty() && faulty.is_empty() && sheet.has_faults();
    let closes_unnamed = unclear && sheet.may_restrict_access();
    let mut metadata = metrics::read(&mut sheet);
    metadata.extend(dispatch::read(&mut sheet));
    let scale = scale::read(&mut sheet);
    let has_public_labels = !sheet.mentions_protection();
    Reading {
        routes,
        faulty,
        unclear,
        closes_unnamed,
        has_public_labels,
        metadata,
        scale,
        problems: sheet.problems(service),
    }
}

/// The network that labels choose for a service. What is wrong with the label is for [`read`] to tell.
pub(crate) fn network(
    service_labels: &BTreeMap<String, String>,
    container_labels: &BTreeMap<String, String>,
) -> Option<String> {
    let value = service_labels.get(native::NETWORK).or_else(|| container_labels.get(native::NETWORK))?;
    Some(value.trim()).filter(|value| !value.is_empty()).map(str::to_owned)
}

/// Whether the label is one of Roo's, so that it matters which ports the image exposes.
pub(crate) fn is_known(label: &str) -> bool {
    native::is_known(label) || legacy::ALL.contains(&label) || label.starts_with(key_form::PREFIX)
}

/// Whether the label says which origins a service asks for.
fn names_origins(label: &str) -> bool {
    legacy::ORIGIN.contains(&label)
        || label == native::HOST_OF_NO_NAME
        || label.starts_with(key_form::PREFIX)
        || native::general(label).is_some_and(|label| native::ORIGIN.contains(&label.as_str()))
}

/// Each rule once. The same route asked for twice is fine, two different ones for one rule are not. None leads anywhere that
/// would be found in the place of a `closed` one.
fn distinct(sheet: &mut Sheet, asked: Vec<LabelRoute>, mut closed: Closed) -> Vec<LabelRoute> {
    let mut by_rule: BTreeMap<_, LabelRoute> = BTreeMap::new();
    for route in asked {
        let rule = (route.host.clone(), route.port, route.scheme.clone(), route.below_origin());
        let is_firm = |first: &&mut LabelRoute| !first.to.is_empty() || first.is_closed || first.is_guarded();
        let Some(first) = by_rule.get_mut(&rule).filter(is_firm) else {
            by_rule.insert(rule, route);
            continue;
        };
        if first.to.is_empty() {
            first.is_closed |= route.is_closed || !route.has_same_guards(first);
            continue;
        }
        let is_served = !route.to.is_empty();
        let (origin, label) = (first.rule(), first.label.clone());
        let restricts_more =
            route.is_closed && !first.is_guarded() || route.is_guarded() && !route.has_same_guards(first);
        if restricts_more || !is_served && closed.has(&route) {
            first.close();
            closed.add(&route);
            sheet.fault(route.label, Fault::GuardedTwice { origin, label });
        } else if is_served && !route.is_equivalent(first) {
            let (kept, dropped) = (first.urls(), route.urls());
            sheet.fault(route.label, Fault::ClaimedTwice { origin, label, kept, dropped });
        }
    }
    let mut routes: Vec<LabelRoute> = by_rule.into_values().collect();
    routes.iter_mut().filter(|route| closed.has(route)).for_each(|route| route.to.clear());
    routes
}

#[cfg(test)]
mod tests;
