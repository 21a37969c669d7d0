//! The key-value API: keys, transactions, leases and watches.

pub(crate) mod api;
pub(crate) mod cli;

use super::Feature;
use crate::api::openapi::bodies;
use crate::model::store;

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [store::NewLease, store::Transaction],
        responses: [
            store::KeyChanged, store::KeyPage, store::LeasePage, store::LeaseState, store::TransactionResult,
            store::WatchEvent,
        ],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
