//! Membership, status, failover, upgrades, backup and restore.

pub(crate) mod api;
mod backups;
pub(crate) mod cli;
mod failover;
pub(crate) mod forgotten_volume;
pub(crate) mod model;
pub(crate) mod restore;

pub(crate) use self::failover::node_health::start as watch_node_health;
use super::Feature;
use crate::api::gate::Exempt;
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
    exemptions: &[
        (Exempt::Always, &["/livez", "/healthz", "/readyz", "/roo/ping"]),
        (
            Exempt::FromHold,
            &[
                "/roo/v1/status",
                "/roo/v1/nodes",
                "/roo/v1/rescue",
                "/roo/v1/upgrade",
                "/roo/v1/join",
                "/roo/v1/openapi.json",
            ],
        ),
        (Exempt::FromLeader, &["/roo/v1/rescue", "/roo/v1/upgrade", "/roo/v1/join"]),
    ],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
