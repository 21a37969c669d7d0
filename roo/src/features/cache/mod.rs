//! Purges of the response cache, and its usage.
//!
//! A purge overwrites one store key, which each node watches.

pub(crate) mod api;
pub(crate) mod cli;
pub(crate) mod model;
mod purges;

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;

use super::Feature;
use crate::api::openapi::bodies;
use crate::context::Context;

/// The call for a node's [`model::CacheUsage`].
const USAGE_TOPIC: &str = "cache-usage";

const GAUGE_INTERVAL: Duration = Duration::from_secs(2);
const CACHE_BYTES: &str = "roo_cache_bytes";

/// Applies purges, and answers other nodes.
pub(crate) fn start(context: &mut Context<'_>) {
    purges::start(context);
    let control = context.control.clone();
    context.store.serve_calls(USAGE_TOPIC, move |_, _| {
        let routes = control.cache_hits().into_iter();
        let routes =
            routes.map(|(rule, hits, requests)| model::RouteCacheUsage { route: rule.to_string(), hits, requests });
        let usage = model::CacheUsage { bytes: control.cached_bytes(), routes: routes.collect() };
        std::future::ready(Ok(Bytes::from(json!(usage).to_string())))
    });
    metrics::describe_gauge!(CACHE_BYTES, "Memory of the response cache");
    let gauge = metrics::gauge!(CACHE_BYTES);
    let (control, shutdown) = (context.control.clone(), context.shutdown.clone());
    context.tasks.spawn(async move {
        while shutdown.run_until_cancelled(crate::task::tick(GAUGE_INTERVAL)).await.is_some() {
            gauge.set(control.cached_bytes() as f64);
        }
    });
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [model::NewPurge],
        responses: [model::Purged, model::CacheUsage],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check_json::<(), model::CacheUsage>(USAGE_TOPIC);
    }
}
