//! TCP and UDP routers. Roo has one route per port and SNI name, so there are no conditions and no priorities.

use std::collections::BTreeSet;

use super::super::{DraftRoute, Drafts, Fields, Protocol};
use super::budget::OBJECT;
use super::declared::{All, Declared, Label, Options, bare_name};
use super::effects::{Effects, PROBLEMS_MAX};
use super::entry_points::EntryPoints;
use super::stream_rule::{self, ANY_HOST, Selection};
use super::{route_name, servers, unused_name, upstream};
use crate::snapshot::{Problem, Severity};

/// A closed route keeps its port and names, so that no other route takes its connections.
const ALL_CLIENTS: &str = "0.0.0.0/0, ::/0";

pub(super) struct StreamRouter<'a> {
    protocol: Protocol,
    /// The label of its rule, or else any of its labels.
    label: &'a str,
    /// `None` if its rule cannot be expressed.
    hosts: Option<Vec<String>>,
    /// The SNI names of a rule that cannot be expressed.
    names: Vec<String>,
    ports: Vec<u16>,
    /// Its fields lack `tcp.` or `udp.`.
    effects: Effects,
}

/// Adds the routes of the TCP and UDP routers of `owner`. Returns the routers that are not served, but have names.
pub(super) fn add_routes<'a>(
    all: &All<'a>,
    owner: &Declared<'a>,
    entry_points: &EntryPoints,
    routes: &mut Vec<DraftRoute>,
    problems: &mut Vec<Problem>,
) -> Vec<StreamRouter<'a>> {
    let read = |(key, options)| StreamRouter::read(all, owner, key, options, entry_points);
    let mut routers: Vec<StreamRouter<'a>> = owner.stream_routers.iter().map_while(read).collect();
    close_stand_ins(&mut routers);
    for router in &mut routers {
        problems.append(&mut router.effects.problems);
        for port in &router.ports {
            router.add_route(router.hosts.as_deref().unwrap_or_default(), *port, routes);
        }
    }
    routers.retain(|router| !router.names.is_empty());
    routers
}

/// A router that is not served keeps its names, closed, where a route for a wildcard or for all names would take them. A name
/// that has a route of its own keeps that.
pub(super) fn close_names(unserved: Vec<StreamRouter<'_>>, drafts: &mut Drafts, problems: &mut Vec<Problem>) {
    if unserved.is_empty() {
        return;
    }
    let address = |origin: &String| {
        let address = origin.strip_prefix("tcp://").or_else(|| origin.strip_prefix("https://"))?;
        Some(if address.contains(':') { address.to_owned() } else { format!("{address}:443") })
    };
    let origins = drafts.values().flat_map(|draft| &draft.routes).flat_map(|route| &route.origins);
    let mut routed: BTreeSet<String> = origins.filter_map(address).collect();
    for mut router in unserved {
        for port in router.ports.clone() {
            let mut names = router.names.clone();
            names.retain(|name| {
                let wider = [format!("*.{}:{port}", name.split_once('.').unwrap_or_default().1), format!("*:{port}")];
                wider.iter().any(|address| routed.contains(address)) && routed.insert(format!("{name}:{port}"))
            });
            if !names.is_empty() {
                let reason =
                    format!("names {}, which a route for more names would take on port {port}", names.join(", "));
                router.effects.close(router.label, &reason);
                router.add_route(&names, port, &mut drafts.entry(router.effects.service.clone()).or_default().routes);
            }
        }
        problems.append(&mut router.effects.problems);
    }
}

/// If Roo cannot tell which connections a protected router takes, closes the service's other routers on its ports.
fn close_stand_ins(routers: &mut [StreamRouter<'_>]) {
    let unclear = routers.iter().filter(|router| router.hosts.is_none() && router.effects.restricts_access());
    let unclear: Vec<(&str, Vec<u16>)> = unclear.map(|router| (router.label, router.ports.clone())).collect();
    for (label, ports) in unclear {
        for router in routers.iter_mut().filter(|router| router.protocol == Protocol::Tcp && router.hosts.is_some()) {
            if router.effects.closed.is_none() && router.ports.iter().any(|port| ports.contains(port)) {
                router.effects.close(label, "leaves unclear which connections are protected");
            }
        }
    }
}

impl<'a> StreamRouter<'a> {
    fn read(
        all: &All<'a>,
        owner: &Declared<'a>,
        (protocol, name): &(Protocol, String),
        declared: &Options<'a>,
        entry_points: &EntryPoints,
    ) -> Option<Self> {
        owner.budget.spend(declared.cost())?;
        owner.budget.spend_on_rule(declared.0.get("rule").map_or("", |label| label.value))?;

        let mut options = declared.clone();
        let label_of = |option: &str| declared.0.get(option).map_or(declared.any_label(), |label| label.name);
        let mut router = Self {
            protocol: *protocol,
            label: label_of("rule"),
            hosts: Some(vec![ANY_HOST.to_owned()]),
            names: Vec::new(),
            ports: Vec::new(),
            effects: Effects {
                service: owner.name().to_owned(),
                router: name.clone(),
                budget: owner.budget.clone(),
                ..Effects::default()
            },
        };

        if *protocol == Protocol::Tcp {
            router.read_rule(options.text("rule"));
            router.read_tls(&mut options);
            for middleware in options.list("middlewares") {
                owner.budget.spend(OBJECT)?;
                router.read_middleware(all, label_of("middlewares"), middleware);
            }
            if let Some(priority) = options.take("priority") {
                router.effects.warn(priority.name, "is ignored: the most specific name gets the connection");
            }
            options.take("rulesyntax");
        }
        router.read_ports(label_of("entrypoints"), &options.list("entrypoints"), entry_points);
        router.read_service(all, owner, options.take("service"));

        router.effects.close_for(&options);
        for label in owner.stream_unknown.iter().take(PROBLEMS_MAX) {
            router.effects.close(label, "is not a label of Traefik, and may restrict access: correct or remove it");
        }
        Some(router)
    }

    fn add_route(&self, hosts: &[String], port: u16, routes: &mut Vec<DraftRoute>) {
        let (protocol, budget) = (self.protocol.as_str(), &self.effects.budget);
        if hosts.is_empty() || budget.spend(hosts.len() * OBJECT + self.effects.cost).is_none() {
            return;
        }
        let base = route_name(&format!("{protocol}-{}", self.effects.router));
        let Some(name) = unused_name(routes, &base, budget) else { return };
        routes.push(DraftRoute {
            name,
            router: base,
            protocol: Some(self.protocol),
            source: self.label.to_owned(),
            origins: hosts.iter().map(|host| format!("{protocol}://{host}:{port}")).collect(),
            path: None,
            fields: self.fields(port),
        });
    }

    fn report(&mut self, label: &str, message: &str) {
        self.effects.report(label, Severity::Error, message);
    }

    fn leave_unserved(&mut self, reason: &str) {
        self.hosts = None;
        self.report(self.label, &format!("{reason}. Router '{}' is not served", self.effects.router));
    }

    fn takes_any_host(&self) -> bool {
        self.hosts.iter().flatten().any(|host| host == ANY_HOST)
    }

    fn read_rule(&mut self, rule: Option<&str>) {
        match rule.map(Selection::parse) {
            Some(Ok(Selection { hosts, clients })) => {
                self.hosts = Some(hosts);
                clients.iter().for_each(|network| self.effects.append("clients.allow", network));
                if let Some(warning) = rule.and_then(stream_rule::depth_warning) {
                    self.effects.warn(self.label, &warning);
                }
            }
            Some(Err(reason)) => {
                self.names = rule.map(stream_rule::names).unwrap_or_default();
                self.leave_unserved(&format!("cannot be translated: {reason}"));
            }
            None => self.leave_unserved("belongs to a TCP router without a rule: add HostSNI(`*`) or a name"),
        }
    }

    fn read_tls(&mut self, options: &mut Options<'a>) {
        let passthrough = options.flag("tls.passthrough");
        let switch = options.flag("tls").or_else(|| options.0.remove("tls").map(|_| true));
        let named = options.take("tls.options");
        let has_details = ["tls.certresolver", "tls.domains"].map(|option| options.take_all(option).len()) != [0; 2];
        let has_tls = switch.unwrap_or(has_details || named.is_some() || passthrough.is_some());
        // Traefik refuses names without TLS too.
        self.names.retain(|_| has_tls);
        if !has_tls && self.hosts.is_some() && !self.takes_any_host() {
            self.leave_unserved("names a host, which needs `tls`, as in Traefik: set it, or use HostSNI(`*`)");
        } else if has_tls && passthrough != Some(true) {
            self.effects.set("tls", "terminate");
            if let Some(label) = named.filter(|label| bare_name(label.value) != "default") {
                let reason = "names options that Roo cannot read, and which may require client certificates: use roo.tcp.* labels";
                self.effects.close(label.name, reason);
            }
        }
    }

    fn read_middleware(&mut self, all: &All<'a>, listed: &str, written: &str) {
        let (name, provider) = all.reference(written);
        let found = if provider.is_none() { all.find(&name, |declared| &declared.tcp_middlewares) } else { Vec::new() };
        let agreed = found.first().filter(|(_, first)| found.iter().all(|(_, other)| other.has_values_of(first)));
        let agreed = agreed.filter(|(_, options)| self.effects.charge_budget(options).is_some());
        let Some(mut options) = agreed.map(|(_, options)| (*options).clone()) else {
            let reason = "which is not defined beside it, or in several ways: define it once, or use roo.tcp.* labels";
            return self.effects.close(listed, &format!("names the TCP middleware '{written}', {reason}"));
        };
        if let Some(amount) = options.take("inflightconn.amount") {
            let message = "is ignored: it counts per client, and roo.tcp.max-connections counts all clients";
            self.effects.warn(amount.name, message);
        } else {
            let label = options.any_label();
            let networks = ["ipallowlist", "ipwhitelist"].map(|kind| options.list(&format!("{kind}.sourcerange")));
            let is_second = self.effects.fields.contains_key("clients.allow");
            match &networks {
                [list, none] | [none, list] if none.is_empty() && !list.is_empty() && !is_second => {
                    self.effects.set("clients.allow", list.join(", "));
                }
                _ if !options.0.is_empty() => {}
                _ => self.effects.close(label, "is empty, or is the router's second list of clients: write one list"),
            }
        }
        self.effects.close_for(&options);
    }

    fn read_ports(&mut self, label: &str, names: &[&str], entry_points: &EntryPoints) {
        let (protocol, by_name) = (self.protocol, self.protocol == Protocol::Tcp && !self.takes_any_host());
        let advice = format!("map it with --traefik-entrypoints NAME={}:PORT", protocol.as_str());
        if names.is_empty() {
            self.ports = entry_points.stream_ports(protocol, by_name);
            if self.ports.is_empty() {
                self.report(label, &format!("belongs to a router whose entry point is unknown: {advice}"));
            }
        }
        for name in names.iter().filter(|name| !entry_points.is_off(name)) {
            match entry_points.stream_port(name, protocol, by_name) {
                Some(port) => self.ports.push(port),
                None if protocol == Protocol::Tcp && entry_points.listener(name).is_some() => {
                    let reason = "only a router with TLS and names can share a port, and only with HTTPS";
                    self.report(label, &format!("names '{name}', where the router is not served: {reason}"));
                }
                None => self.report(label, &format!("names '{name}', where the router is not served: {advice}")),
            }
        }
        self.ports.sort_unstable();
        self.ports.dedup();
    }

    fn read_service(&mut self, all: &All<'a>, owner: &Declared<'a>, named: Option<Label<'a>>) {
        let own = owner.stream_services.iter().filter(|((protocol, _), _)| *protocol == self.protocol);
        let own: Vec<(&String, &Options<'a>)> = own.map(|((_, name), options)| (name, options)).collect();
        let none = Options::default();
        let found = match (named.map(|label| all.reference(label.value)), &own[..]) {
            (None, _) | (_, []) if owner.is_file => None,
            (None, []) => Some(&none),
            (None, [(_, only)]) => Some(*only),
            (Some((name, None)), []) => upstream::is_default_name(&name, owner.name()).then_some(&none),
            (Some((name, None)), _) => own.iter().find(|(own, _)| **own == name).map(|(_, options)| *options),
            _ => None,
        };
        let Some(mut options) = found.filter(|options| self.effects.charge_budget(options).is_some()).cloned() else {
            let reason = "does not lead to one Traefik service that is defined beside it: name one with `service`";
            return self.effects.close(named.map_or(self.label, |label| label.name), reason);
        };

        if owner.is_file {
            servers::addresses(self.protocol, self.label, &mut options, &mut self.effects);
        }
        // Only the TCP ports of an image are known.
        let lowest = upstream::lowest_port(owner).filter(|_| self.protocol == Protocol::Tcp);
        let port = options.text("loadbalancer.server.port").map(str::to_owned).or(lowest);
        self.effects.fields.extend(port.map(|port| ("target-port".to_owned(), port)));

        if self.protocol == Protocol::Tcp {
            let default = options.flag("loadbalancer.proxyprotocol").and_then(|is_on| is_on.then_some("2"));
            if let Some(version) = options.text("loadbalancer.proxyprotocol.version").or(default) {
                self.effects.set("proxy-protocol", format!("v{version}"));
            }
            if let Some(transport) = options.take("loadbalancer.serverstransport") {
                self.effects.warn(transport.name, "is ignored: for the PROXY protocol, set roo.tcp.proxy-protocol");
            }
            self.effects.ignore(options.take("loadbalancer.terminationdelay"));
            if options.0.get("loadbalancer.server.tls").and_then(|label| crate::parse_bool(label.value)) == Some(false)
            {
                options.take("loadbalancer.server.tls");
            }
        }

        self.effects.close_for(&options);
    }

    /// The labels of its route on `port`, except for the hosts.
    fn fields(&self, port: u16) -> Fields {
        let mut fields = match self.effects.closed {
            Some(_) => Fields::from([("clients.deny".to_owned(), ALL_CLIENTS.to_owned())]),
            None => self.effects.fields.clone(),
        };
        fields.insert("port".to_owned(), port.to_string());
        fields.into_iter().map(|(name, value)| (format!("{}.{name}", self.protocol.as_str()), value)).collect()
    }
}
