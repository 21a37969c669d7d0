//! `max_in_flight_per_client`: refuses a request with 429 while its client has that many in flight on this node.

use std::time::Duration;

use http::StatusCode;

use super::rate_limit::{address_key, refuse};
use super::{Decision, Policy};
use crate::message::failure::Refusal;
use crate::pipeline::context::RequestContext;
use crate::pipeline::explain::Explainer;
use crate::router::Entry;

const TOO_MANY_OF_CLIENT: Refusal = Refusal {
    status: StatusCode::TOO_MANY_REQUESTS,
    reason: "too-many-from-client",
    message: "too many requests in flight from this client",
};

const RETRY_AFTER: Duration = Duration::from_secs(1);

struct InFlightPerClient {
    max: u32,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let max = entry.route.settings().max_in_flight_per_client?;
    Some(Box::new(InFlightPerClient { max }))
}

impl Policy for InFlightPerClient {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let effect = format!("429 while the client has {} requests in flight on this node", self.max);
        explainer.effect("max_in_flight_per_client", effect);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let client = address_key(context.client_ip());
        context.client_permit = context.client.permit.try_acquire(&context.entry.open_by_client, client, self.max);
        match context.client_permit {
            Some(_) => Decision::Continue,
            None => Decision::Reply(refuse(context, &TOO_MANY_OF_CLIENT, RETRY_AFTER)),
        }
    }
}
