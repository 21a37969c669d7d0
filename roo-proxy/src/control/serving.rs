//! Asks the router which rules serve a name or a URL.

use std::sync::Arc;

use roo_route::{HostName, HostPattern, RuleKey, Scheme, Transport};

use super::Control;
use super::explain_request::ExplainRequest;
use crate::router::conditions::MatchInput;
use crate::router::rules::Rules;
use crate::router::{Entry, RouteTable};

impl Control {
    /// The rules that serve `name` on any scheme and port: its own, or those of a wildcard, of `*`, or of the route whose
    /// customer domain it is. TCP and UDP rules without a host are left out.
    pub fn rules_for_name(&self, name: &HostName) -> Vec<RuleKey> {
        let table = Arc::clone(&self.0.routes.load());
        let named = table.ports().keys().map(|(scheme, port)| (*scheme, Some(*port)));
        let origins = [(Scheme::Http, None), (Scheme::Https, None)].into_iter().chain(named.clone());
        let rules = origins.filter_map(|(scheme, port)| self.origin_for(&table, name, port, scheme));
        let mut keys: Vec<RuleKey> = rules.flat_map(|rules| rules.iter()).map(|rule| rule.key().clone()).collect();
        let shared = named.filter(|(scheme, _)| *scheme == Scheme::Https).filter_map(|(_, port)| port);
        let shared = shared.chain(self.https_ports().iter().copied()).map(|port| (Transport::Tcp, port));
        let streams = table.stream_ports(self.https_ports()).chain(shared);
        let streams = streams.filter_map(|port| self.stream_for(&table, name, port)?.key.clone());
        keys.extend(streams.filter(|key| !key.origin.host.is_any()));
        keys.sort();
        keys.dedup();
        keys
    }

    /// The rules that serve the URL that `asked` stands for: those that take a `GET` of its path, and those below that path. An
    /// HTTP URL without a rule is followed to HTTPS.
    pub fn rules_for_url(&self, asked: &RuleKey) -> Vec<RuleKey> {
        let (table, origin) = (Arc::clone(&self.0.routes.load()), &asked.origin);
        let name = match &origin.host {
            HostPattern::Exact(name) => Ok(name.clone()),
            HostPattern::Wildcard(parent) => format!("_any.{parent}").parse(),
        };
        let Ok(name) = name else { return Vec::new() };
        if let Some(port) = asked.stream_port() {
            return Vec::from_iter(self.stream_for(&table, &name, port).and_then(|entry| entry.key.clone()));
        }
        let redirected =
            || self.origin_for(&table, &name, None, Scheme::Https).filter(|_| origin.scheme == Scheme::Http);
        let Some(rules) = self.origin_for(&table, &name, origin.port, origin.scheme).or_else(redirected) else {
            return Vec::new();
        };
        let path = asked.path.without_final_slash().to_owned();
        let request = ExplainRequest { path, ..ExplainRequest::new(origin.scheme, name.clone(), origin.port) };
        let (head, client, index) = (request.head(), || None, rules.index());
        let taking = index.find(&MatchInput::new(&head, &client)).into_iter().flat_map(|it| &index.choices[it].members);
        let below =
            rules.iter().map(|rule| rule.key()).filter(|key| key.path.as_str().starts_with(asked.path.as_str()));
        let mut keys: Vec<RuleKey> =
            taking.filter_map(|member| member.entry.key.as_ref()).chain(below).cloned().collect();
        keys.sort();
        keys.dedup();
        keys
    }

    fn origin_for<'a>(
        &self,
        table: &'a RouteTable,
        name: &HostName,
        port: Option<u16>,
        scheme: Scheme,
    ) -> Option<&'a Arc<Rules>> {
        let listener = self.0.listener_for(scheme, port.unwrap_or(scheme.default_port()));
        table.find_on(listener, name, port, scheme).or_else(|| table.find_catch_all(listener, name, port, scheme))
    }

    fn stream_for<'a>(&self, table: &'a RouteTable, name: &HostName, port: (Transport, u16)) -> Option<&'a Arc<Entry>> {
        match port {
            (Transport::Tcp, port) if table.is_https_port(port, self.https_ports()) => {
                table.find_shared_stream(port, name)
            }
            _ => table.find_stream(port, Some(name)),
        }
    }
}
