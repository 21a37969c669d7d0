//! Which rules a new rule disturbs by the port that it names.

use roo_route::{RuleKey, Scheme, Transport};

use super::RouteTable;

/// How a rule needs its TCP port to be served.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PortUse {
    Http,
    Https,
    /// Every connection at once, since the server may speak first.
    Tcp,
    /// By the name in the client's TLS handshake.
    TcpByName,
}

impl PortUse {
    fn of(key: &RuleKey) -> Option<(PortUse, u16)> {
        let own = match (key.transport, key.origin.scheme) {
            (Some(Transport::Udp), _) => return None,
            (Some(Transport::Tcp), _) if key.origin.host.is_any() => PortUse::Tcp,
            (Some(Transport::Tcp), _) => PortUse::TcpByName,
            (None, Scheme::Http) => PortUse::Http,
            (None, Scheme::Https) => PortUse::Https,
        };
        Some((own, key.origin.port?))
    }

    /// Whether the rules that use a port as `other` are served differently, or not at all, once this use joins them.
    fn disturbs(self, other: PortUse) -> bool {
        use PortUse::{Https, Tcp, TcpByName};
        self != other && !matches!((self, other), (TcpByName, Https) | (Https | Tcp, TcpByName))
    }
}

impl RouteTable {
    /// The rules whose port would be served in another way if `key` were added. For example, an HTTP rule disturbs the HTTPS
    /// rules of its port, and the first TCP rule with a host name makes the clients of `*` wait for a TLS handshake.
    pub fn rules_disturbed_by(&self, key: &RuleKey) -> Vec<&RuleKey> {
        let Some((own, port)) = PortUse::of(key) else { return Vec::new() };
        let is_present = |other: PortUse| match other {
            PortUse::Http => self.ports.contains_key(&(Scheme::Http, port)),
            PortUse::Https => self.ports.contains_key(&(Scheme::Https, port)),
            PortUse::Tcp => self.find_stream((Transport::Tcp, port), None).is_some(),
            PortUse::TcpByName => self.has_sni_rules(port),
        };

        // Only a conflict is worth a pass over all rules.
        let all = [PortUse::Http, PortUse::Https, PortUse::Tcp, PortUse::TcpByName];
        if is_present(own) || !all.into_iter().any(|other| own.disturbs(other) && is_present(other)) {
            return Vec::new();
        }

        let is_disturbed = |other: &&RuleKey| PortUse::of(other).is_some_and(|it| it.1 == port && own.disturbs(it.0));
        self.entries().filter_map(|entry| entry.key.as_ref()).filter(is_disturbed).collect()
    }
}
