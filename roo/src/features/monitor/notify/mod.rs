//! `--notify`: posts a message when a problem appears, and another when it ends.
//!
//! One node holds a lock, polls the attention list and keeps its [`Outbox`](outbox::Outbox) in the store, so that the next
//! holder neither repeats nor forgets a message. Quorum loss cannot be stored; the remaining nodes choose who reports it.

mod cluster;
mod debounce;
#[cfg(test)]
mod histories_test;
mod message;
mod outbox;
mod quorum;
mod refusal;
mod reporter;
mod routes;
mod webhook;

use std::sync::Arc;
use std::time::Duration;

use self::message::{Message, Status};
use self::webhook::DeliveryError;
pub(super) use self::webhook::Webhook;
use super::Monitor;
use crate::config::NotifyConfig;
use crate::context::Context;

const SENT: &str = "roo_notifications_sent_total";
const DROPPED: &str = "roo_notifications_dropped_total";
const QUEUED: &str = "roo_notifications_queued";

/// What the tasks of a node with `--notify` share.
#[derive(Clone)]
struct Notifier {
    monitor: Arc<Monitor>,
    webhook: Arc<Webhook>,
    /// Between two checks.
    interval: Duration,
    /// How many checks must agree before a message is sent.
    checks: u32,
}

pub(super) fn start(context: &mut Context<'_>, monitor: &Arc<Monitor>) {
    let (Some(NotifyConfig { after, .. }), Some(webhook)) = (&context.config.notify, &monitor.webhook) else { return };
    metrics::describe_counter!(SENT, "Notifications that the webhook accepted");
    metrics::describe_counter!(DROPPED, "Notifications that were dropped, by reason");
    metrics::describe_gauge!(QUEUED, "Notifications that wait for delivery");
    let interval = (*after / 4).min(Duration::from_secs(10));
    let checks = after.div_duration_f64(interval).ceil() as u32 + 1;
    let notifier = Notifier { monitor: monitor.clone(), webhook: webhook.clone(), interval, checks };
    context.tasks.spawn(cluster::run(notifier.clone(), context.stopping.clone()));
    context.tasks.spawn(quorum::run(notifier, context.stopping.clone()));
}

impl Monitor {
    /// Makes one attempt. `None` without `--notify`.
    pub(crate) async fn send_test_notification(&self) -> Option<Result<(), DeliveryError>> {
        Some(self.webhook.as_ref()?.post(&Message::new(Status::Test, Vec::new()), self).await)
    }
}
