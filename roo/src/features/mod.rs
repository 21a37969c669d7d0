//! The features. Each is one folder with its state, handlers, OpenAPI part, commands and tests.

pub(crate) mod access;
pub(crate) mod bans;
pub(crate) mod cache;
pub(crate) mod certs;
pub(crate) mod cluster;
pub(crate) mod dashboard;
pub(crate) mod discovery;
pub(crate) mod domains;
pub(crate) mod kv;
pub(crate) mod monitor;
pub(crate) mod routes;
pub(crate) mod settings;
pub(crate) mod sites;

use std::sync::LazyLock;

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use serde_json::Value;

use crate::api::ApiError;
use crate::api::openapi::{Schemas, assemble};

/// Lowest first: a feature imports only those before it.
pub(crate) const ALL: &[Feature] = &[
    routes::FEATURE,
    sites::FEATURE,
    kv::FEATURE,
    certs::FEATURE,
    domains::FEATURE,
    bans::FEATURE,
    cache::FEATURE,
    access::FEATURE,
    settings::FEATURE,
    discovery::FEATURE,
    monitor::FEATURE,
    cluster::FEATURE,
    dashboard::FEATURE,
];

/// What a feature adds to the API and to the help.
pub(crate) struct Feature {
    openapi: &'static [&'static str],
    schemas: fn(&mut Schemas),
    pub(crate) examples: &'static [Examples],
    /// Its paths that work on a node that is starting or has no quorum, and those that `--dashboard-host` adds.
    pub(crate) exemptions: crate::api::gate::Exemptions,
    #[cfg(test)]
    paths: fn() -> Vec<(&'static str, crate::api::endpoints::Access)>,
}

/// A command, such as `ban add`, and command lines that run it.
pub(crate) type Examples = (&'static str, &'static [&'static str]);

/// `GET /roo/v1/openapi.json`.
async fn openapi() -> Result<impl IntoResponse, ApiError> {
    static TEXT: LazyLock<Result<String, String>> = LazyLock::new(|| document().map(|document| document.to_string()));
    let invalid = |error: &String| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error);
    Ok(([(CONTENT_TYPE, "application/json")], TEXT.as_deref().map_err(invalid)?))
}

fn document() -> Result<Value, String> {
    let areas: Vec<&str> = ALL.iter().flat_map(|feature| feature.openapi).copied().collect();
    assemble(&areas, |schemas| ALL.iter().for_each(|feature| (feature.schemas)(schemas)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::api::endpoints::Access;

    fn routed() -> impl Iterator<Item = (String, Access)> {
        let own = ALL.iter().flat_map(|feature| (feature.paths)()).map(|(path, access)| (path.to_owned(), access));
        // Single keys bypass the router.
        let others = discovery::api::compat::paths().into_iter().chain(["/roo/v1/kv/{key}".to_owned()]);
        own.chain(others.map(|path| (path, Access::Scoped))).map(|(path, access)| (path.replace("{*", "{"), access))
    }

    #[test]
    fn the_openapi_document_has_exactly_the_routed_paths() {
        let routed: BTreeSet<String> = routed().map(|(path, _)| path).collect();
        let document = document().expect("a valid document");
        let documented = document["paths"].as_object().expect("paths").keys().cloned().collect();
        let differences: Vec<_> = routed.symmetric_difference(&documented).collect();
        assert!(differences.is_empty(), "only routed or only documented: {differences:?}");
    }

    #[test]
    fn each_path_has_its_documented_access_rule() {
        let document = document().expect("a valid document");
        for (path, access) in routed() {
            let names: &[&str] = match access {
                Access::Public | Access::Open => &["open"],
                Access::Scoped | Access::Socket => &["read", "key"],
                Access::Admin => &["admin"],
                Access::Export => &["export"],
            };
            let mut operations = document["paths"][&path].as_object().expect(&path).values();
            assert!(operations.any(|it| names.iter().any(|name| it["x-access"] == *name)), "{path}: {access:?}");
        }
    }
}
