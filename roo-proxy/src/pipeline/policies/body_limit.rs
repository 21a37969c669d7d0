//! `max_body_bytes`: refuses a larger request body with 413.

use super::{Decision, Policy};
use crate::forward::buffer::TOO_LARGE;
use crate::forward::edits::BodyLimit;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

const MIB: u64 = 1 << 20;

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let bytes_max = entry.route.settings().max_body_bytes?;
    Some(Box::new(BodyLimit { bytes_max, refusal: &TOO_LARGE }))
}

impl Policy for BodyLimit {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let size = match self.bytes_max {
            bytes @ MIB.. if bytes.is_multiple_of(MIB) => format!("{} MiB", bytes / MIB),
            bytes => format!("{bytes} bytes"),
        };
        explainer.effect("max_body_bytes", format!("a body above {size} gets 413"));
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        context.edits.body_limit = Some(*self);
        Decision::Continue
    }
}
