//! Membership, status, upgrades, backup and restore.

pub(crate) mod api;
mod backups;
pub(crate) mod cli;
pub(crate) mod model;
pub(crate) mod restore;

use super::Feature;
use crate::api::openapi::bodies;

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [model::Join, model::NodeRemoval, model::Rescue],
        responses: [
            model::Node, model::NodeDetails, model::Rescued, model::Restored, model::Upgraded, model::status::Status,
        ],
    },
    examples: cli::EXAMPLES,
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
