//! Containers without networks of their own: `network_mode` is `service:NAME`, `container:NAME`, `host` or `none`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use crate::engine::Engine;
use crate::engine::model::container::Listed;
use crate::peers::own_container;
use crate::snapshot::Problem;
use crate::subnets;

fn mode(container: &Listed) -> &str {
    container.host_config.as_ref().map_or("", |config| &config.network_mode)
}

pub(super) fn is_host(container: &Listed) -> bool {
    mode(container) == "host"
}

/// Whether it uses the network namespace of the host or of another container.
pub(super) fn is_shared(container: &Listed) -> bool {
    is_host(container) || mode(container).starts_with("container:")
}

/// Whether this process runs in a container whose loopback is not the host's.
#[must_use]
pub fn has_own_loopback() -> bool {
    let sees_bridge = |name: &&str| std::path::Path::new("/sys/class/net").join(name).exists();
    own_container().is_some() && !["docker0", "podman0"].iter().any(sees_bridge)
}

/// The address at which this process reaches the machine of the daemon at `daemon`. `bridges` are by network name.
pub(super) fn host_address(
    daemon: Option<&str>,
    listed: &[Listed],
    bridges: &BTreeMap<String, String>,
) -> Option<IpAddr> {
    if !listed.iter().any(is_host) {
        return None;
    }
    match own_container().and_then(|id| listed.iter().find(|container| container.id == id)) {
        Some(own) => host_address_in(own, bridges, subnets::default_gateway()),
        None => Engine::is_local(daemon).then_some(Ipv4Addr::LOCALHOST.into()),
    }
}

/// The gateway of a bridge is the host, and that of a macvlan network is a router. A container in overlay networks alone has
/// its default route in `docker_gwbridge`, which the daemon does not list.
fn host_address_in(own: &Listed, bridges: &BTreeMap<String, String>, default: Option<IpAddr>) -> Option<IpAddr> {
    if own.attachments().is_empty() {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    let gateways = || own.endpoints().filter_map(|(name, endpoint)| Some((name, endpoint.gateway.parse().ok()?)));
    let of_bridge = gateways().find(|(network, _)| bridges.contains_key(*network)).map(|(_, gateway)| gateway);
    of_bridge.or(default.filter(|default| gateways().all(|(_, gateway)| gateway != *default)))
}

/// Gives each container that uses the network namespace of another the addresses of that one.
pub(super) fn share_addresses(listed: &mut [Listed]) {
    for place in 0..listed.len() {
        let Some(named) = mode(&listed[place]).strip_prefix("container:") else { continue };
        let owner =
            listed.iter().find(|other| !other.is_stopped() && (other.id == named || other.name() == Some(named)));
        let host_mode = owner.filter(|owner| is_host(owner)).and_then(|owner| owner.host_config.clone());
        listed[place].network_settings = owner.and_then(|owner| owner.network_settings.clone());
        listed[place].host_config = host_mode.or(listed[place].host_config.take());
    }
}

/// Replaces the advice to attach a network, which the engine refuses in these modes.
pub(super) fn explain(container: &Listed, unreachable: Problem) -> Problem {
    let fix = match mode(container) {
        "host" => "set roo.to to a URL with the address of its machine, such as http://192.168.1.10:8080",
        "none" => "remove network_mode, and attach it to Roo's network, which publishes its site",
        mode if mode.starts_with("container:") => {
            "start that container, and attach it to Roo's network, which publishes the site"
        }
        _ => return unreachable,
    };
    let message = format!("the container has network_mode {}, and no address that Roo reaches: {fix}", mode(container));
    Problem { message, ..unreachable }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_reaches_the_host_by_a_bridge_and_never_by_a_router() {
        let bridges = [("forenet".to_owned(), "id".to_owned())].into();
        let network = |net: &str| json!({ "IPAddress": format!("{net}.5"), "Gateway": format!("{net}.1") });
        for (networks, default, expected) in [
            (json!({ "host": {} }), "192.168.1.1", Some("127.0.0.1")),
            (
                json!({ "a-lan": network("192.168.1"), "forenet": network("172.20.0") }),
                "192.168.1.1",
                Some("172.20.0.1"),
            ),
            (json!({ "overlay": { "IPAddress": "10.0.1.5" } }), "172.18.0.1", Some("172.18.0.1")),
            (json!({ "a-lan": network("192.168.1") }), "192.168.1.1", None),
        ] {
            let own = json!({ "Id": "roo", "NetworkSettings": { "Networks": networks } });
            let found =
                host_address_in(&serde_json::from_value(own).expect("a container"), &bridges, default.parse().ok());
            assert_eq!(found.map(|address| address.to_string()).as_deref(), expected, "{networks}");
        }
    }
}
