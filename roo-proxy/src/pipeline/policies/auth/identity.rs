//! Removes the client's copies of the [identity headers](crate::router::identity) that the rule does not set.

use crate::message::header_edits::{HeaderEdits, SharedEdits};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::{Explainer, listed};
use crate::pipeline::policies::{Decision, Policy};
use crate::router::Entry;

struct RemoveIdentity(SharedEdits);

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    if entry.foreign_identity.is_empty() {
        return None;
    }
    let mut edits = HeaderEdits::default();
    entry.foreign_identity.iter().for_each(|name| edits.remove(name.clone()));
    Some(Box::new(RemoveIdentity(edits.into_shared())))
}

impl Policy for RemoveIdentity {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let names = listed(&explainer.entry.foreign_identity);
        let mut effect = format!("removes {names}, by which a login of this host may name the user");
        if explainer.entry.route.auth_services().next().is_some() {
            effect.push_str("; list such a header in auth.forward.copy_headers, or set it to {header.NAME}");
        }
        explainer.effect("headers.request", effect);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.edits.headers.extend(&self.0);
        Decision::Continue
    }
}
