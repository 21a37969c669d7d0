//! Reports that a rule has the [protection of another rule](crate::router::inheritance). The other policies enforce it.

use super::{Decision, Policy};
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    entry.inheritance().map(|_| Box::new(Inherited) as _)
}

struct Inherited;

impl Policy for Inherited {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        if let Some(inheritance) = explainer.entry.inheritance() {
            explainer.effect("inherited", format!("the route {inheritance}; {}", inheritance.opt_out()));
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.entry.log_inheritance();
        Decision::Continue
    }
}
