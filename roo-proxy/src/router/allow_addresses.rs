//! Recognises an `allow_addresses` that was meant as `allow_clients`. Such a rule is closed, since it would serve everybody.

use ipnet::IpNet;
use roo_route::{DestinationHost, Group, Route};

use crate::upstream::address_filter::is_blocked_address;

/// Why such a rule is closed, and the fix.
pub const MISTAKEN_ALLOW_ADDRESSES: &str = "allow_addresses does not limit who can visit: it only lets Roo connect to \
    blocked destinations, and this list has none of the route's. To admit only these clients, use allow_clients \
    (--allow-client, roo.clients.allow); otherwise remove the field";

/// Whether the route's `allow_addresses` exempts nothing that it connects to.
pub fn has_mistaken_allow_addresses(route: &Route) -> bool {
    !route.allow_addresses.is_empty() && !route.allow_addresses.iter().any(|network| may_exempt(network, route))
}

/// Whether `network` may exempt an address that the route connects to.
fn may_exempt(network: &IpNet, route: &Route) -> bool {
    // The filter also blocks Roo's own listeners, whose addresses are not known here.
    let is_special = is_blocked_address(network.network()) || network.network().is_loopback();
    let is_one_address = network.prefix_len() == network.max_prefix_len();

    let exempts_destination = route.destinations().any(|to| match &to.host {
        DestinationHost::Address(ip) => {
            network.contains(ip) && (is_blocked_address(*ip) || ip.is_loopback() || is_one_address)
        }
        DestinationHost::Name(_) | DestinationHost::Service(_) => is_special,
        DestinationHost::Unix(_) => false,
    });
    exempts_destination || may_call_services(route) && (is_special || is_one_address)
}

/// Whether the route may connect to more than its destinations.
fn may_call_services(route: &Route) -> bool {
    let settings = route.settings();
    let has_login_service =
        settings.auth.iter().any(|auth| auth.services().next().is_some() || auth.jwt.is_some() || auth.oidc.is_some());
    has_login_service
        || settings.error_pages.is_some()
        || settings.domains != Group::default()
        || !settings.policies.is_empty()
}
