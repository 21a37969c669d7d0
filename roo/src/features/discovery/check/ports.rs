//! The `ports` of a service, and routes that confuse the published port with the container's.

use std::collections::BTreeMap;
use std::net::IpAddr;

use roo_docker::{Problem, ProblemKind, Service, Severity};

use super::scope::Scope;
use crate::error::Failure;
use crate::input::yaml::Node;

/// A published TCP port.
#[derive(Debug, Clone, Copy)]
pub(super) struct Port {
    /// The port in the container.
    pub(super) target: u16,
    /// The end of the range that `target` belongs to.
    pub(super) last_target: u16,
    /// The port on the host, unless Docker picks it.
    pub(super) published: Option<u16>,
    /// The host's address, unless the port is published on all.
    pub(super) address: Option<IpAddr>,
}

/// Parses an entry of `ports` in the short or the long syntax. Of a range only both ends are returned.
pub(super) fn parse(entry: &Node, scope: &Scope<'_>) -> Result<Vec<Port>, Failure> {
    let field = |name| scope.text(entry.get(name));
    let (published, address, target, protocol) = match scope.text(Some(entry))? {
        Some(short) => {
            let (ports, protocol) = short.rsplit_once('/').unwrap_or((&short, "tcp"));
            let mut parts = ports.rsplitn(3, ':').map(str::to_owned);
            let target = parts.next();
            (parts.next(), parts.next(), target, Some(protocol.to_owned()))
        }
        None => (field("published")?, field("host_ip")?, field("target")?, field("protocol")?),
    };
    if protocol.is_some_and(|protocol| !protocol.eq_ignore_ascii_case("tcp")) {
        return Ok(Vec::new());
    }
    let address =
        address.and_then(|text| text.trim_matches(['[', ']']).parse::<IpAddr>().ok()).filter(|ip| !ip.is_unspecified());
    let mut published = range(published).into_iter();
    let targets = range(target);
    let last_target = targets.last().copied().unwrap_or_default();
    Ok(targets.into_iter().map(|target| Port { target, last_target, published: published.next(), address }).collect())
}

fn range(text: Option<String>) -> Vec<u16> {
    text.unwrap_or_default().split('-').filter_map(|port| port.trim().parse().ok()).filter(|port| *port != 0).collect()
}

/// Warns of routes to a port that is published on the host but is not the port in the container.
/// `ports` has the ports of each service by its full name in lower case.
pub(super) fn problems(services: &[Service], ports: &BTreeMap<String, Vec<Port>>) -> Vec<Problem> {
    let confused = |url: &str| {
        let url = url::Url::parse(url).ok()?;
        let (host, port) = (url.host_str()?.trim_end_matches('.'), url.port_or_known_default()?);
        let ports = ports.get(host.strip_prefix("tasks.").unwrap_or(host))?;
        let mapping = ports.iter().find(|mapping| mapping.published == Some(port))?;
        ports.iter().all(|mapping| mapping.target != port).then_some((port, mapping.target))
    };
    let mut problems = Vec::new();
    for service in services {
        for route in &service.routes {
            problems.extend(route.to.iter().filter_map(|target| confused(&target.url)).map(|(published, inside)| {
                let label = route.to_label.clone();
                let message = format!(
                    "{label} routes to port {published}, which is the published port; inside the container it is {inside}, \
                     and Roo connects to the container: write {inside}"
                );
                Problem { service: service.name.clone(), label, message, severity: Severity::Warning, kind: ProblemKind::Plain }
            }));
        }
    }
    problems
}
