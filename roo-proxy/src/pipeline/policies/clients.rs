//! Client allow and deny lists.

use super::{Decision, Policy};
use crate::net::client_address::{ClientAddress, Grant};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::{Explainer, listed};
use crate::router::Entry;
use crate::worker::admission::networks::Networks;
use crate::worker::admission::rules::CLIENT_DENIED as DENIED;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings();
    if settings.allow_clients.is_none() && settings.deny_clients.is_empty() {
        return None;
    }
    let allow = settings.allow_clients.as_deref().map(Networks::new);
    Some(Box::new(ClientLists { allow, deny: Networks::new(&settings.deny_clients) }))
}

struct ClientLists {
    allow: Option<Networks>,
    deny: Networks,
}

impl ClientLists {
    fn allows(&self, client: ClientAddress) -> bool {
        self.allow.as_ref().is_none_or(|allow| allow.grants(Grant::AllowClients, client))
    }
}

impl Policy for ClientLists {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let (settings, client) = (explainer.entry.route.settings(), explainer.client);
        if !settings.deny_clients.is_empty() {
            let is_denied = client.is_some_and(|client| self.deny.contains(client.ip));
            let effect = match client.map(|client| client.ip) {
                None => format!("clients in {} get 403", listed(&settings.deny_clients)),
                Some(client) if is_denied => format!("{client} is listed and gets 403"),
                Some(client) => format!("{client} is not listed and passes"),
            };
            explainer.effect("deny_clients", effect);
            if is_denied {
                explainer.refuse(&DENIED);
            }
        }
        if let Some(allow) = &settings.allow_clients {
            let is_denied = client.map_or(allow.is_empty(), |client| !self.allows(client));
            let effect = match client.map(|client| client.ip) {
                _ if allow.is_empty() => "the list is empty, so all clients get 403".to_owned(),
                None => format!("clients outside {} get 403", listed(allow)),
                Some(client) if is_denied && allow.iter().any(|network| network.contains(&client)) => {
                    format!("{client} is in {}, but stands for another client and gets 403", listed(allow))
                }
                Some(client) if is_denied => format!("{client} is not in {} and gets 403", listed(allow)),
                Some(client) => format!("{client} is listed and passes"),
            };
            explainer.effect("allow_clients", effect);
            if is_denied {
                explainer.refuse(&DENIED);
            }
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let client = context.client_address();
        if self.deny.contains(client.ip) || !self.allows(client) {
            return Decision::Reply(context.refuse(&DENIED));
        }
        Decision::Continue
    }
}
