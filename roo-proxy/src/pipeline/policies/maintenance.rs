//! Maintenance mode: a 503, at once or after the request was held in vain.

use std::time::Duration;

use http::StatusCode;
use http::header::RETRY_AFTER;
use roo_route::policy::{Maintenance, duration_text};
use tokio::sync::Semaphore;

use super::{Decision, Policy};
use crate::message::failure::{Failure, Refusal};
use crate::net::client_address::{ClientAddress, Grant};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::reroute::reroute_request;
use crate::pipeline::routing::RouteAction;
use crate::router::Entry;

pub(super) const MAINTENANCE: Refusal = Refusal {
    status: StatusCode::SERVICE_UNAVAILABLE,
    reason: "maintenance",
    message: "the service is down for maintenance",
};

/// Requests that a node holds for one route. Further ones get the 503 at once.
const HELD_MAX: usize = 1000;

struct MaintenanceMode {
    settings: Maintenance,
    retry_after: Duration,
    places: Semaphore,
}

pub(super) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().maintenance.on()?.clone();
    let retry_after = settings.retry_after_or_default();
    Some(Box::new(MaintenanceMode { settings, retry_after, places: Semaphore::new(HELD_MAX) }))
}

impl Policy for MaintenanceMode {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        if let Some(client) = explainer.client.filter(|client| is_exempt(&self.settings, *client)) {
            return explainer.effect("maintenance", format!("{} is exempt and passes", client.ip));
        }
        let hold = self.settings.hold.map(|hold| format!("holds the request for up to {}, then ", duration_text(hold)));
        explainer.effect("maintenance", format!("{}answers 503", hold.unwrap_or_default()));
        explainer.refuse(&MAINTENANCE);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        if is_exempt(&self.settings, context.client_address()) {
            return Decision::Continue;
        }
        let Some((hold, place)) = self.settings.hold.and_then(|hold| Some((hold, self.places.try_acquire().ok()?)))
        else {
            return Decision::Reply(self.refusal(context));
        };
        Decision::Wait(Box::pin(async move {
            let _place = place;
            let action = tokio::select! {
                action = next_route(context) => Some(action),
                () = tokio::time::sleep(hold) => None,
                () = context.client.worker.stop.drain.cancelled() => None,
            };
            context.rerouted = Some(action.ok_or_else(|| self.refusal(context))?);
            Ok(())
        }))
    }
}

impl MaintenanceMode {
    fn refusal(&self, context: &RequestContext<'_>) -> LocalReply {
        let mut reply = match &self.settings.message {
            Some(message) => context.refuse_with_message(&MAINTENANCE, message),
            None => context.refuse(&MAINTENANCE),
        };
        let seconds = self.retry_after.as_secs();
        reply.response.headers_mut().insert(RETRY_AFTER, seconds.into());
        reply
    }
}

/// Routes the request again after each change of the routes, until it reaches a route that would not hold it.
async fn next_route(context: &RequestContext<'_>) -> Result<RouteAction, Failure> {
    let mut changes = context.client.worker.shared.routes_changed.subscribe();
    let holds = |entry: &Entry| {
        let maintenance = entry.route.settings().maintenance.on();
        maintenance.is_some_and(|settings| settings.hold.is_some() && !is_exempt(settings, context.client_address()))
    };
    // Routing again at once would draw among weighted rules a second time.
    if context.client.worker.shared.routes.load().is_current(context.entry) {
        let _ = changes.changed().await;
    }
    loop {
        match reroute_request(context.client, context.request, context.id, context.entry) {
            Ok(RouteAction::Forward { entry, .. }) if holds(&entry) => {}
            action => return action,
        }
        // The sender outlives the workers.
        let _ = changes.changed().await;
    }
}

fn is_exempt(settings: &Maintenance, client: ClientAddress) -> bool {
    client.is_in(Grant::Maintenance, &settings.allow_clients)
}
