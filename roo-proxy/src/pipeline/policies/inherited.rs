//! Reports that a rule has the [protection of another rule](crate::router::inheritance). The other policies enforce it.

use super::{Decision, Policy};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    (!entry.inherited().is_empty()).then(|| Box::new(Inherited) as _)
}

struct Inherited;

impl Policy for Inherited {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        for inherited in explainer.entry.inherited() {
            explainer.effect("inherited", format!("the route {}", inherited.report().with_opt_out()));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let entry = context.entry;
        entry.log_inheritance(|| entry.inherited().iter().map(|inherited| inherited.report()));
        Decision::Continue
    }
}
