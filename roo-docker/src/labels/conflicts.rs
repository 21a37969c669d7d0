//! Who gets a rule when several services claim it.

use std::collections::{BTreeMap, BTreeSet};

use crate::labels::description::Description;
use crate::labels::{self, Fault, Reading, limits, routers, scale, service_port};
use crate::service_cache::ServiceCache;
use crate::snapshot::{LabelRoute, Ports, Problem, Scale, Service};

/// What the labels of each service said when they were last read.
pub(crate) type Readings = ServiceCache<KnownReading>;

/// The arguments and the result of [`labels::read`].
pub(crate) struct KnownReading {
    service_labels: BTreeMap<String, String>,
    container_labels: BTreeMap<String, String>,
    ports: Ports,
    reading: Reading,
}

/// Reads the labels of all services. They and what is wrong with their labels come out sorted, so equal input in any order
/// gives equal output. Nothing is said of services that ask for the same: see [`settle`].
#[must_use]
pub fn read_labels(descriptions: Vec<Description>) -> (Vec<Service>, Vec<Problem>) {
    read_changed_labels(descriptions, &mut Readings::default())
}

/// As [`read_labels`], but it parses only the labels that differ from those in `readings`.
pub(crate) fn read_changed_labels(
    mut descriptions: Vec<Description>,
    readings: &mut Readings,
) -> (Vec<Service>, Vec<Problem>) {
    descriptions.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    let mut problems = Vec::new();
    let names = descriptions.iter().map(|description| description.name.to_ascii_lowercase()).collect();
    let services =
        descriptions.into_iter().map(|description| read(description, &names, readings, &mut problems)).collect();
    readings.end_pass();

    problems.sort();
    (services, problems)
}

/// What the labels of one service say by themselves.
pub(crate) fn reading(description: &Description, readings: &mut Readings) -> Reading {
    let Description { name, service_labels, container_labels, ports, .. } = description;
    let is_current = |known: &KnownReading| {
        known.service_labels == *service_labels && known.container_labels == *container_labels && known.ports == *ports
    };
    let parse = || KnownReading {
        service_labels: service_labels.clone(),
        container_labels: container_labels.clone(),
        ports: ports.clone(),
        reading: labels::read(name, service_labels, container_labels, ports),
    };
    readings.get(name, is_current, parse).reading.clone()
}

fn read(
    description: Description,
    names: &BTreeSet<String>,
    readings: &mut Readings,
    problems: &mut Vec<Problem>,
) -> Service {
    let (replicas, is_updating) = (description.replicas, description.blocks_scaling());
    let exceeded = limits::exceeded(&description);
    let is_within_limits = exceeded.is_none();
    let mut read = match exceeded {
        Some(reason) => Reading::refused(&description.name, reason),
        None => reading(&description, readings),
    };

    let Description { id, name, stack, template, is_updated, service_labels, container_labels, ports, .. } =
        description;
    let labels_error = description.labels_error.filter(|_| is_within_limits);
    if let Some(reason) = labels_error {
        read.unclear = true;
        read.problems.push(Fault::Unreadable { reason }.problem(&name, "labels".to_owned()));
    }
    if read.scale.take_if(|_| description.is_global).is_some() {
        let reason = "only a service in replicated mode can be scaled".to_owned();
        read.problems.push(Fault::Ignored { reason }.problem(&name, scale::RANGE.to_owned()));
    }
    problems.append(&mut read.problems);
    if let Some(stack) = stack {
        read.routes.iter_mut().for_each(|route| route.expand(&stack, names));
    }
    let port = service_port::settle(&name, &mut read, &ports);
    routers::attribute(
        read.routes.iter_mut().chain(&mut read.faulty),
        service_labels.keys().chain(container_labels.keys()),
    );
    Service {
        network: labels::network(&service_labels, &container_labels),
        port,
        routes: read.routes,
        faulty: read.faulty,
        unclear: read.unclear,
        closes_unnamed: read.closes_unnamed,
        has_public_labels: read.has_public_labels,
        metadata: read.metadata,
        scale: read.scale.map(|scale| Scale { replicas, is_updating, ..scale }),
        release: description.release,
        template,
        is_updated,
        id,
        name,
        ..Service::default()
    }
}

/// A service that asks for an origin.
#[derive(Debug)]
pub struct Claim<'a, T> {
    /// Its name.
    pub service: &'a str,
    /// What it asks for.
    pub route: &'a LabelRoute,
    /// What it is to get there. `None`: labels are wrong, so what is served for it stays as it is.
    pub wish: Option<T>,
}

/// Which service has which origin.
#[derive(Debug)]
pub struct Settled<'a, T> {
    /// The claims that are good, each origin once.
    pub granted: Vec<(&'a str, &'a LabelRoute, T)>,
    /// Those by wrong labels, of services that are served there.
    pub standing: Vec<&'a LabelRoute>,
    /// What others ask for in vain, and what to tell them.
    pub refused: Vec<(&'a LabelRoute, Problem)>,
}

/// Gives each rule to one of the services that ask for it: to its holder, the name of the service that is served there
/// already, and else to the first in the list whose labels are right.
pub fn settle<'a, 'h, T>(claims: Vec<Claim<'a, T>>, holder: impl Fn(&LabelRoute) -> Option<&'h str>) -> Settled<'a, T> {
    let held = claims.iter().filter(|claim| holder(claim.route) == Some(claim.service));
    let mut owners: BTreeMap<String, &str> = held.map(|claim| (claim.route.rule(), claim.service)).collect();
    let mut settled = Settled { granted: Vec::new(), standing: Vec::new(), refused: Vec::new() };
    for Claim { service, route, wish } in claims {
        let origin = route.rule();
        let owner = owners.get(&origin).copied();
        match wish {
            Some(wish) if owner.is_none_or(|owner| owner == service) => {
                owners.insert(origin, service);
                settled.granted.push((service, route, wish));
            }
            Some(_) => {
                let fault = Fault::Taken { origin, owner: owner.unwrap_or_default().to_owned() };
                settled.refused.push((route, fault.problem(service, route.label.clone())));
            }
            None if owner == Some(service) => settled.standing.push(route),
            None => {}
        }
    }
    settled
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(id: &str, name: &str, labels: &[(&str, &str)]) -> Description {
        Description {
            id: id.to_owned(),
            name: name.to_owned(),
            service_labels: labels.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect(),
            ..Description::default()
        }
    }

    #[test]
    fn the_holder_keeps_an_origin_or_else_the_first_has_it_and_the_other_is_told() {
        let labels = [("roo.host", "a.example"), ("roo.port", "80")];
        let both = [("roo.host", "a.example,b.example"), ("roo.port", "80")];
        let forward = vec![service("1", "b", &both), service("2", "a", &labels), service("3", "c", &[])];
        let backward = forward.iter().rev().cloned().collect();
        let (services, problems) = read_labels(forward);
        assert_eq!(read_labels(backward), (services.clone(), problems), "the order of the list must not matter");

        for (holder, owner, other) in
            [(None, "a", "b"), (Some("c"), "a", "b"), (Some("a"), "a", "b"), (Some("b"), "b", "a")]
        {
            let settled = settle(claims(&services), |route| holder.filter(|_| route.host == "a.example"));
            let granted: Vec<(&str, &str)> =
                settled.granted.iter().map(|(service, route, ())| (*service, route.host.as_str())).collect();
            assert_eq!(granted.len(), 2);
            assert!(granted.contains(&(owner, "a.example")) && granted.contains(&("b", "b.example")), "{granted:?}");
            let [(_, problem)] = &settled.refused[..] else { panic!("one expected, got {settled:#?}") };
            assert_eq!((problem.service.as_str(), problem.label.as_str()), (other, "roo.host"));
            assert!(problem.message.contains("https://a.example") && problem.message.contains(&format!("'{owner}'")));
        }
    }

    #[test]
    fn only_changed_labels_are_parsed_again() {
        let labels = [("roo.host", "a.example"), ("roo.port", "80")];
        let mut all = Vec::from_iter((0..50).map(|number| service("1", &format!("web{number}"), &labels)));
        let mut readings = Readings::default();
        let mut parsed_so_far = |all: &[Description]| {
            assert_eq!(read_changed_labels(all.to_vec(), &mut readings), read_labels(all.to_vec()));
            readings.misses()
        };
        assert_eq!(parsed_so_far(&all), 50);
        assert_eq!(parsed_so_far(&all), 50);

        all[1].service_labels.insert("roo.clients.allow".to_owned(), "10.0.0.0/8".to_owned());
        all[2].container_labels.insert("roo.clients.allow".to_owned(), "10.0.0.0/8".to_owned());
        all[3].ports.published.push(8080);
        let removed = all.remove(4);
        assert_eq!(parsed_so_far(&all), 53);

        all.push(removed);
        assert_eq!(parsed_so_far(&all), 54, "a removed service is forgotten");
    }

    #[test]
    fn within_a_stack_services_go_by_their_short_names() {
        let to = |url: &str, stack: Option<&str>| {
            let web = Description {
                stack: stack.map(str::to_owned),
                ..service("1", "shop_web", &[("com.roo.host:a.example:https", url)])
            };
            let all = vec![
                web,
                service("2", "shop_Api", &[]),
                service("3", "cart", &[]),
                service("4", "shop_ask", &[]),
                service("5", "shop_shop_web", &[]),
            ];
            read_labels(all)
                .0
                .iter()
                .flat_map(|service| &service.routes)
                .map(|route| route.to[0].url.clone())
                .collect::<String>()
        };
        assert_eq!(to("http://api:8080/v1", Some("shop")), "http://shop_api:8080/v1");
        assert_eq!(to("http://tasks.api", Some("shop")), "http://tasks.shop_api");
        assert_eq!(to("http://tasks.ask.:1", Some("shop")), "http://tasks.shop_ask.:1");
        assert_eq!(to("http://shop_web:80", Some("shop")), "http://shop_web:80", "it is a full name already");
        for (url, stack) in
            [("http://api:80", None), ("http://cart:80", Some("shop")), ("http://api.example", Some("shop"))]
        {
            assert_eq!(to(url, stack), url);
        }
    }

    fn claims(services: &[Service]) -> Vec<Claim<'_, ()>> {
        let all = services.iter().flat_map(|service| {
            let right = service.routes.iter().map(|route| (route, Some(())));
            let wrong = service.faulty.iter().map(|route| (route, None));
            right.chain(wrong).map(|(route, wish)| Claim { service: &service.name, route, wish })
        });
        all.collect()
    }

    #[test]
    fn a_bad_service_does_not_disturb_another_unless_it_was_there_first() {
        let bad = service("1", "bad", &[("OriginHosts", "a.example"), ("DestinationPort", "x")]);
        let good = service("2", "good", &[("roo.host", "a.example"), ("roo.port", "80")]);
        let (services, problems) = read_labels(vec![bad, good]);
        assert!(problems.iter().all(|problem| problem.service == "bad"));
        let settled = settle(claims(&services), |_| None);
        assert_eq!((settled.granted.len(), settled.standing.len(), settled.refused.len()), (1, 0, 0));
        let settled = settle(claims(&services), |_| Some("bad"));
        assert_eq!((settled.granted.len(), settled.standing.len(), settled.refused.len()), (0, 1, 1));
    }
}
