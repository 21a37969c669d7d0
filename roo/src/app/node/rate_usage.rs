//! Carries the usage of rate limits with `scope: cluster` between the nodes. A report that is lost is not sent again.

use std::time::Duration;

use bytes::Bytes;
use roo_kv::{CALL_BYTES_MAX, Store};
use roo_proxy::{Control, RateUsage};

use crate::context::Context;
use crate::task;

/// A message is a sequence of [`RateUsage`] in postcard.
const TOPIC: &str = "rate-usage/1";

/// Also bounds the reports in flight to a node that is down.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) fn start(context: &mut Context<'_>) {
    let control = context.control.clone();
    context.store.serve_calls(TOPIC, move |_, message| std::future::ready(receive(&control, &message)));
    let reporting = report(context.control.clone(), context.store.clone());
    context.spawn(reporting);
}

async fn report(control: Control, store: Store) {
    loop {
        for message in encode(&control.next_rate_usage().await) {
            // A slow node must not delay the next report to the others.
            task::spawn(send(store.clone(), message.into()));
        }
    }
}

async fn send(store: Store, message: Bytes) {
    for (node, result) in store.call_others(TOPIC, message, TIMEOUT).await {
        if let Err(error) = result {
            metrics::counter!("roo_rate_limit_reports_failed_total").increment(1);
            tracing::debug!(%node, %error, "cannot report rate limit usage");
        }
    }
}

fn encode(usage: &[RateUsage]) -> Vec<Vec<u8>> {
    let mut messages: Vec<Vec<u8>> = Vec::new();
    // Plain numbers and strings cannot fail to serialize.
    for part in usage.iter().filter_map(|usage| postcard::to_vec(usage).ok()) {
        match messages.last_mut() {
            Some(message) if message.len() + part.len() <= CALL_BYTES_MAX => message.extend(part),
            _ => messages.push(part),
        }
    }
    messages
}

fn receive(control: &Control, mut message: &[u8]) -> Result<Bytes, String> {
    while !message.is_empty() {
        let (usage, rest) = postcard::take_from_bytes(message).map_err(|error| format!("invalid report: {error}"))?;
        control.add_rate_usage(&usage);
        message = rest;
    }
    Ok(Bytes::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<RateUsage, ()>(TOPIC);
    }
}
