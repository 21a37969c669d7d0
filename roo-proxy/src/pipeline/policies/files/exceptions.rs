//! Passes a request on to a version of its rule with more policies, if its exception does not extend to the file that it finds.

use super::Files;
use super::search::{Found, Search};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::{Decision, Policy};
use crate::pipeline::routing::{RouteMatch, action_for};
use crate::router::Entry;
use crate::router::conditions::MatchInput;
use crate::router::rewrite::{Url, rewritten};
use crate::router::target::Target;

/// Whether another version of the rule takes the request.
pub(super) fn fall_back(context: &mut RequestContext<'_>) -> bool {
    let (client, request, address) = (context.client, context.request, Some(context.client_address()));
    let routes = client.worker.shared.routes.load();
    let rules = context.entry.key.as_ref().and_then(|key| routes.rules_of(&key.origin));
    let next = rules.and_then(|rules| rules.index().fall_back(context.entry, &MatchInput::new(request, &|| address)));
    let forward = |entry: &std::sync::Arc<Entry>| {
        action_for(RouteMatch::Route(entry.clone()), Target::of(request, &client.recent)?, request, context.id)
    };
    context.rerouted = next.map(forward);
    context.rerouted.is_some()
}

/// Searches once before the rate limits, which would otherwise count such a request twice.
struct Trial(Files);

pub(in crate::pipeline::policies) fn compile_trial(entry: &Entry) -> Option<Box<dyn Policy>> {
    let is_needed = entry.lifted.iter().any(|own| own.is_guard) && !entry.route.settings().rate_limits.is_empty();
    Some(Box::new(Trial(Files { is_reported: true.into(), ..is_needed.then(|| Files::of(entry))?? })))
}

/// Whether a redirect or another policy answers the request, which then reaches no file.
fn replies_before_files(context: &RequestContext<'_>) -> bool {
    let (client, request, target) = (context.client, context.request, context.target);
    let scheme = client.peer.client_scheme(&request.fields);
    let url = Url { scheme, host: target.host.as_str(), port: target.port, target: &request.path };
    Explainer::run((context.entry, &client.worker.shared), request, &url, Some(context.client_ip())).reply.is_some()
}

impl Policy for Trial {
    fn explain(&self, _: &mut Explainer<'_>) {}

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        super::decide(async move {
            let Ok(changed) = rewritten(context.entry, &context.request.path) else { return Ok(()) };
            let search = Search::of(&self.0, context, changed.as_deref());
            let name = search.name(search.path());
            let is_guarded = matches!(search.run(name.as_deref()).await, Ok(Found::Guarded(_)));
            if is_guarded && !replies_before_files(context) {
                fall_back(context);
            }
            Ok(())
        })
    }
}
