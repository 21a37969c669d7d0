//! Reads the routes of the native labels.

use std::collections::BTreeSet;

use roo_route::Scheme;

use super::label_set::Sheet;
use super::limits::SETTINGS_MAX;
use super::native::{Group, HOST, ORIGIN_SCHEME, PATH, PORT, ROUTES, SCHEME, TO, is_known, of_a_route, split};
use super::origin::{parse_port, parse_scheme};
use super::{Fault, Ports, destination, path, settings};
use crate::snapshot::{LabelRoute, Setting, Target};

pub(super) fn read(sheet: &mut Sheet, service: &str, ports: &Ports) -> Vec<LabelRoute> {
    let further: BTreeSet<Group> =
        sheet.names(ROUTES).iter().filter(|label| is_known(label)).filter_map(|label| Some(split(label)?.0)).collect();
    let groups = std::iter::once(Group::first()).chain(further);
    groups.flat_map(|group| Reader { sheet, group, service, ports }.read()).collect()
}

/// Reads the labels of one route.
struct Reader<'a> {
    sheet: &'a mut Sheet,
    group: Group,
    service: &'a str,
    ports: &'a Ports,
}

impl Reader<'_> {
    fn read(mut self) -> Vec<LabelRoute> {
        let Some(because) = of_a_route().find_map(|name| self.sheet.matching(&self.group.label(name)).pop()) else {
            return Vec::new();
        };

        let host_label = self.group.label(HOST);
        let hosts = self.sheet.required(&host_label, &because, format!("{host_label}: shop.example"));
        let hosts = hosts.map_or(Vec::new(), |hosts| self.sheet.hosts(&host_label, &hosts));
        let schemes = self.origin_schemes();
        let paths = self.paths();
        let (settings, are_valid) = settings::read(self.sheet, &self.group, "http");
        let to = self.targets(&settings);
        let Some(mut schemes) = schemes else { return Vec::new() };

        if settings.len() > SETTINGS_MAX {
            self.sheet.exceeded = Some(format!("the route of {host_label} has more than {SETTINGS_MAX} labels"));
        }
        let list = self.group.label(TO);
        let labels = settings.iter().map(|setting| setting.label.as_str()).chain([list.as_str()]);
        if !self.sheet.admit_rules(hosts.len() * schemes.len() * paths.len(), labels) {
            return Vec::new();
        }

        let has_client_auth = settings.iter().any(Setting::asks_for_certificates);
        if has_client_auth && schemes.contains(&Scheme::Http) && schemes.contains(&Scheme::Https) {
            // Who comes by http is led to https.
            schemes.retain(|scheme| *scheme == Scheme::Https);
            self.sheet.fault(self.group.label(ORIGIN_SCHEME), Fault::NoHandshake);
        }

        // A port that is not detected is no invalid label: during an update the image may not be on the node yet.
        let is_invalid = !are_valid || to.is_none() && (self.is_set(TO) || self.is_set(PORT));
        let is_closed = is_invalid && settings.iter().any(Setting::is_guard);
        let (to, to_label) = to.filter(|_| are_valid).unwrap_or_default();

        let name = self.rule_name();
        let mut routes = Vec::new();
        for (host, scheme) in hosts.iter().flat_map(|host| schemes.iter().map(move |scheme| (host, scheme))) {
            let route =
                host.clone().origin(None, *scheme).route_to(&host_label, to.clone(), &to_label, settings.clone());
            let at = |path: &Option<String>| LabelRoute {
                path: path.clone(),
                name: name.clone(),
                is_closed,
                ..route.clone()
            };
            routes.extend(paths.iter().map(at));
        }
        routes
    }

    fn is_set(&self, name: &str) -> bool {
        self.sheet.first_set(&[&self.group.label(name)]).is_some()
    }

    /// The path prefixes. If the label is invalid, the route is closed at the root.
    fn paths(&mut self) -> Vec<Option<String>> {
        self.value(PATH).and_then(|list| self.parsed(PATH, &list, path::parse_list)).unwrap_or_else(|| vec![None])
    }

    /// A rule with a weight is named after its service, so that each service has its own. One with conditions is named after
    /// its route.
    fn rule_name(&self) -> Option<String> {
        let has_conditions = self.sheet.names(&self.group.label("roo.match")).iter().any(|label| is_known(label));
        let name = match (self.is_set("roo.weight"), self.group.name()) {
            (true, Some(route)) => format!("{}.{route}", self.service),
            (false, _) if !has_conditions => return None,
            (_, route) => route.unwrap_or(self.service).to_owned(),
        };
        Some(name.to_ascii_lowercase())
    }

    fn value(&mut self, name: &str) -> Option<String> {
        self.sheet.value(&self.group.label(name))
    }

    fn parsed<T>(&mut self, name: &str, value: &str, parse: impl Fn(&str) -> Result<T, Fault>) -> Option<T> {
        self.sheet.parsed(&self.group.label(name), value, parse)
    }

    fn origin_schemes(&mut self) -> Option<Vec<Scheme>> {
        let Some(value) = self.value(ORIGIN_SCHEME) else {
            return Some(vec![Scheme::Https]);
        };
        self.parsed(ORIGIN_SCHEME, &value, |value| {
            let fault = |_| Fault::OriginScheme { value: value.to_owned() };
            let all: Result<Vec<_>, _> = value.split(',').map(|one| parse_scheme(one.trim())).collect();
            let all = all.map_err(fault)?;
            Ok([Scheme::Https, Scheme::Http].into_iter().filter(|scheme| all.contains(scheme)).collect())
        })
    }

    /// The destinations, and the label that names them.
    fn targets(&mut self, settings: &[Setting]) -> Option<(Vec<Target>, String)> {
        let Some(list) = self.value(TO) else {
            let has = |field: &str| settings.iter().any(|setting| setting.field == field);
            let responds = settings.iter().any(|setting| setting.field.starts_with("respond."));
            let is_answered = responds || has("closed") || has("redirect.to") && !has("redirect.from");
            let url = if is_answered && !self.is_set(PORT) { Target::NONE.to_owned() } else { self.own_tasks()? };
            return Some((vec![Target { url, weight: None }], self.group.label(PORT)));
        };
        for name in [PORT, SCHEME] {
            let label = self.group.label(name);
            if self.sheet.first_set(&[&label]).is_some() {
                let because = self.group.label(TO);
                self.sheet.fault(label, Fault::Unused { because });
            }
        }
        if list == Target::NONE {
            return Some((vec![Target { url: list, weight: None }], self.group.label(TO)));
        }
        let targets = self.parsed(TO, &list, |list| list.split(',').map(|one| parse_target(one.trim())).collect())?;
        Some((targets, self.group.label(TO)))
    }

    /// The URL of the service itself, by the addresses of its tasks.
    fn own_tasks(&mut self) -> Option<String> {
        let scheme = match self.value(SCHEME) {
            None => Some("http".to_owned()),
            Some(value) => self.parsed(SCHEME, &value, parse_service_scheme),
        };
        let port = self.port();
        Some(destination::from_parts(&scheme?, &format!("tasks.{}", self.service), port?))
    }

    fn port(&mut self) -> Option<u16> {
        let label = self.group.label(PORT);
        match self.sheet.value(&label) {
            Some(value) => self.sheet.parsed(&label, &value, parse_port),
            // One that is set but empty is reported already.
            None if self.sheet.first_set(&[&label]).is_some() => None,
            None => match self.ports.guess(format!("{label}: 80")) {
                Ok(port) => {
                    if let Some(fault) = self.ports.ambiguity(&label) {
                        self.sheet.fault(label, fault);
                    }
                    Some(port)
                }
                Err(fault @ Fault::PortUnseen { .. }) => {
                    self.sheet.fault(label, fault);
                    Some(80)
                }
                Err(fault) => {
                    self.sheet.fault(label, fault);
                    None
                }
            },
        }
    }
}

fn parse_service_scheme(value: &str) -> Result<String, Fault> {
    let lower = value.to_ascii_lowercase();
    match lower.as_str() {
        "http" | "https" | "h2c" | "fastcgi" => Ok(lower),
        _ => Err(Fault::ServiceScheme { value: value.to_owned() }),
    }
}

/// `URL` or `URL weight`. Whether the URL is a destination is for the receiver to judge.
pub(super) fn parse_target(text: &str) -> Result<Target, Fault> {
    let fault = || Fault::Target { value: text.to_owned() };
    let mut words = text.split_whitespace();
    let url = destination::with_scheme(words.next().ok_or_else(fault)?);
    let weight = words.next().map(|word| word.parse().ok().filter(|weight| *weight <= 100).ok_or_else(fault));
    let weight = weight.transpose()?;
    if words.next().is_some() || !url.contains(':') {
        return Err(fault());
    }
    Ok(Target { url, weight })
}
