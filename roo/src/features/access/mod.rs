//! Tokens, the API lock, session revocation and the cluster secret.

pub(crate) mod api;
pub(crate) mod cli;

use super::Feature;
use crate::api::openapi::bodies;
use crate::model::access;

pub(super) const FEATURE: Feature = Feature {
    openapi: &[include_str!("openapi.yaml")],
    schemas: bodies! {
        requests: [
            access::Login, access::NewSecret, access::NewToken, access::Password, access::Permission,
            access::PermissionCheck,
        ],
        responses: [
            access::Caller, access::LockChange, access::PasswordHash, access::Revoked, access::RotationStatus,
            access::Token, access::TokenCreated,
        ],
    },
    examples: cli::EXAMPLES,
    exemptions: &[],
    #[cfg(test)]
    paths: || api::endpoints().paths(),
};
