//! Removes the client's copies of the identity headers that other rules of the host set.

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
        explainer.effect("headers.request", format!("removes {names}, by which other rules of the host name the user"));
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.edits.headers.extend(&self.0);
        Decision::Continue
    }
}
