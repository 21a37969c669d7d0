//! Networks of stack files: whether a service shares one with Roo.

use std::collections::{BTreeMap, BTreeSet};

use roo_docker::{Problem, ProblemKind, Service, Severity, led_to, unshared};

use super::scope::Scope;
use super::service::{Declared, merged};
use crate::error::Failure;
use crate::input::yaml::{Merge, Node, Value};

/// The networks that files declare, and who is in them.
#[derive(Debug, Default)]
pub(super) struct Networks {
    /// By the names that the files have for them.
    declared: BTreeMap<String, Network>,
    /// Those of each service; empty for one with a `network_mode`.
    joined: BTreeMap<String, BTreeSet<String>>,
    /// The services that are Roo itself.
    roo: BTreeSet<String>,
    /// The proxies whose labels Roo reads.
    replaced: BTreeSet<String>,
}

/// A network as it is declared.
#[derive(Debug, Default)]
struct Network {
    name: Option<String>,
    /// Whether it exists before the stack does.
    is_external: bool,
}

impl Networks {
    /// Applies the declaration of a network on top of that of earlier files.
    pub(super) fn declare(&mut self, key: &str, node: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        let mut network = self.declared.remove(key).filter(|_| node.merge == Merge::Add).unwrap_or_default();
        if node.merge == Merge::Reset {
            return Ok(());
        }
        if let Some(external) = merged(node.get("external"), &mut network.is_external) {
            network.is_external = match external.value {
                Value::Bool(flag) => flag,
                // In old files it is a mapping with the name.
                _ => scope.text(Some(external))?.is_none_or(|text| roo_docker::parse_bool(&text) == Some(true)),
            };
            network.name = scope.text(external.get("name"))?.or(network.name);
        }
        network.name = scope.text(merged(node.get("name"), &mut network.name))?.or(network.name);
        self.declared.insert(key.to_owned(), network);
        Ok(())
    }

    /// Records the networks of a service. One that names none is in the stack's own.
    pub(super) fn join(&mut self, name: &str, service: &Declared) {
        let networks = match service.networks.is_empty() {
            _ if service.has_network_mode => BTreeSet::new(),
            true => BTreeSet::from([DEFAULT.to_owned()]),
            false => service.networks.clone(),
        };
        self.joined.insert(name.to_owned(), networks);
        if service.runs_roo() {
            self.roo.insert(name.to_owned());
        }
    }

    /// Roo takes the place of this service, so it will be in its networks.
    pub(super) fn replace_proxy(&mut self, service: &str) {
        self.replaced.insert(service.to_owned());
    }

    /// What speaks against reaching the services that routes lead to. Without Roo in the files it may be in every network that
    /// is there already, and in none that the stack makes. `full` makes a name in the files that of the engine.
    pub(super) fn problems(&self, services: &[Service], full: &dyn Fn(&str) -> String) -> Vec<Problem> {
        let ours: BTreeSet<String> = if self.roo.is_empty() {
            let names = self.declared.iter().filter(|(_, network)| network.is_external);
            let of_proxies = self.replaced.iter().filter_map(|proxy| self.joined.get(proxy)).flatten();
            let of_proxies = of_proxies.filter_map(|name| self.known_as(name, full));
            names.map(|(name, network)| network.known_as(name, full)).chain(of_proxies).collect()
        } else {
            let networks = self.roo.iter().filter_map(|roo| self.joined.get(roo)).flatten();
            networks.filter_map(|name| self.known_as(name, full)).collect()
        };
        let joined: BTreeMap<String, _> = self.joined.iter().map(|(name, networks)| (full(name), networks)).collect();
        let led = led_to(services);
        let mut problems = Vec::new();
        for service in services.iter().filter(|service| led.contains(&service.name.to_ascii_lowercase())) {
            let Some(own) = joined.get(&service.name) else { continue };
            let names: Vec<String> = own.iter().filter_map(|name| self.known_as(name, full)).collect();
            if let Some(name) = own.iter().find(|name| self.known_as(name, full).is_none()) {
                problems.push(undeclared(service, name));
            } else if !names.is_empty() {
                // Where Roo is in the files it is known; else it may run on a machine itself, which reaches more.
                let severity = if self.roo.is_empty() { Severity::Warning } else { Severity::Error };
                let shared: Vec<String> = names.iter().filter(|name| ours.contains(*name)).cloned().collect();
                problems.extend(unshared(service, &names, &shared).map(|problem| Problem { severity, ..problem }));
            }
        }
        problems
    }

    /// The name that the engine knows a network by; `None` if no file declares it.
    fn known_as(&self, name: &str, full: &dyn Fn(&str) -> String) -> Option<String> {
        match self.declared.get(name) {
            Some(network) => Some(network.known_as(name, full)),
            None => (name == DEFAULT).then(|| full(name)),
        }
    }
}

impl Network {
    fn known_as(&self, name: &str, full: &dyn Fn(&str) -> String) -> String {
        match &self.name {
            Some(given) => given.clone(),
            None if self.is_external => name.to_owned(),
            None => full(name),
        }
    }
}

fn undeclared(service: &Service, name: &str) -> Problem {
    Problem {
        service: service.name.clone(),
        label: "networks".to_owned(),
        message: format!(
            "networks names '{name}', which the file does not declare: add it to the file's own `networks`, with `external: true` if it already exists"
        ),
        severity: Severity::Error,
        kind: ProblemKind::Plain,
    }
}

/// The network of services that name none.
const DEFAULT: &str = "default";

#[cfg(test)]
mod tests {
    use roo_docker::Description;

    use crate::features::discovery::check::compose;

    /// What is said of a file's services, which all have a route.
    fn told(services: &str, networks: &str) -> Vec<(String, String)> {
        let text = format!("services:\n{services}\nnetworks: {networks}\n");
        let file = compose::read(&text, &|_| None).expect("a stack file");
        let full = |name: &str| format!("shop_{name}");
        let named = |service: Description| Description { name: full(&service.name), ..service };
        let (services, problems) = roo_docker::read_labels(file.services.into_iter().map(named).collect());
        assert_eq!(problems, []);
        let told = file.networks.problems(&services, &full);
        told.into_iter().map(|problem| (problem.service, problem.message)).collect()
    }

    fn service(more: &str) -> String {
        format!("  web: {{labels: {{roo.host: shop.example, roo.port: 80}}{more}}}\n")
    }

    #[test]
    fn a_service_has_to_share_a_network_with_roo() {
        for (more, networks, part) in [
            ("", "{}", "shares no network with Roo (it is in shop_default)"),
            (", networks: [back]", "{back: }", "shares no network with Roo (it is in shop_back)"),
            (", networks: [back]", "{}", "names 'back', which the file does not declare"),
            (", networks: [fore, back]", "{fore: {external: true}, back: {}}", ""),
            (", networks: {fore: {aliases: [x]}}", "{fore: {external: {name: forenet}}}", ""),
            ("", "{default: {external: true, name: forenet}}", ""),
            (", network_mode: host", "{}", ""),
            (", networks: [back]", "{back: {name: '${NET:-back-of-all}'}}", "it is in back-of-all"),
        ] {
            match told(&service(more), networks).as_slice() {
                [] => assert_eq!(part, "", "{more} {networks}"),
                [(name, message)] => {
                    assert!(name == "shop_web" && !part.is_empty() && message.contains(part), "{more}: {message}");
                }
                more => panic!("{more:?}"),
            }
        }
    }

    #[test]
    fn roo_in_the_same_file_says_which_networks_it_is_in() {
        let both = |own: &str| format!("{}  lb: {{image: 'registry.example/roo:1', networks: [{own}]}}\n", service(""));
        assert_eq!(told(&both("default"), "{}"), []);
        assert_eq!(told(&both("fore"), "{fore: {external: true}}").len(), 1);
        // The same program is a service to try things with.
        let demo = both("fore").replace("/roo:1',", "/roo:1', command: [demo, '--listen', ':80'],");
        assert_eq!(told(&demo, "{default: {external: true}, fore: {}}"), []);
    }
}
