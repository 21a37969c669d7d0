//! `allow_lists`, `deny_lists`, `allow_countries` and `deny_countries`.

use roo_route::{Restrictions, Route};

use super::{Decision, Policy};
use crate::net::client_address::ClientAddress;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;
use crate::router::inheritance::https::NamedLists;
use crate::worker::admission::Admission;
use crate::worker::admission::rules::ClientRule;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let rules = ClientRule::all_of(&entry.route);
    (!rules.is_empty()).then(|| Box::new(ClientRules(rules)) as _)
}

struct ClientRules(Vec<ClientRule>);

impl Policy for ClientRules {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        for rule in &self.0 {
            let (effect, refusal) = rule.explain(explainer.admission, explainer.client);
            explainer.effect(rule.field, effect);
            if let Some(refusal) = refusal {
                explainer.refuse(refusal);
            }
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let (admission, client) = (&context.client.worker.shared.admission, context.client_address());
        match self.0.iter().find_map(|rule| rule.refusal(admission, client)) {
            Some(refusal) => Decision::Reply(context.refuse(refusal)),
            None => Decision::Continue,
        }
    }
}

impl NamedLists for Admission {
    fn refuse(&self, client: ClientAddress, route: &Route, lists: Restrictions) -> bool {
        let names = lists.names();
        let mut rules =
            ClientRule::all_of(route).into_iter().filter(|rule| names.iter().any(|name| name == rule.field));
        rules.any(|rule| rule.refusal(self, client).is_some())
    }
}
