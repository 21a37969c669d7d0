//! All groups of routes, each with its access rule.

use std::sync::Arc;

use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use axum::{Extension, Router};

use super::{Api, Routes, auth, error, health, v1};
use crate::features::dashboard;
use crate::features::discovery::api::compat;
use crate::features::monitor::api::{debug, metrics};

/// All paths but those of single keys, which the [`Responder`](super::Responder) gives to [`v1::kv::answer`].
pub(crate) fn router(api: Arc<Api>) -> Router {
    let scoped = |routes: Routes| routes.layer(from_fn_with_state(api.clone(), auth::identified));
    let admin = |routes: Routes| routes.layer(from_fn_with_state(api.clone(), auth::administers));
    let open = |routes: Routes| routes.layer(from_fn_with_state(api.clone(), auth::unless_locked));
    let export = |routes: Routes| routes.layer(from_fn_with_state(api.clone(), auth::exports));
    let identified = from_fn_with_state(api.clone(), auth::identified);
    let compat =
        compat::router(api.compat.clone(), |routes| routes.layer(identified.clone()).layer(Extension(api.clone())));
    Router::new()
        .merge(probes())
        .merge(dashboard::routes())
        .merge(open(v1::open()))
        .merge(scoped(prometheus()))
        .merge(scoped(v1::scoped()))
        .merge(scoped(v1::agents()).layer(Extension(api.clone())))
        .merge(admin(v1::admin()))
        .merge(admin(profiles()))
        .merge(export(v1::export()))
        .fallback(error::unknown_path)
        .method_not_allowed_fallback(error::wrong_method)
        .with_state(api)
        .merge(compat)
}

fn probes() -> Routes {
    Router::new()
        .route("/roo/ping", get(health::ping))
        .route("/livez", get(health::live))
        .route("/healthz", get(health::live))
        .route("/readyz", get(health::ready))
}

fn prometheus() -> Routes {
    Router::new().route("/metrics", get(metrics::render))
}

fn profiles() -> Routes {
    Router::new()
        .route("/debug/pprof", get(debug::index))
        .route("/debug/pprof/", get(debug::index))
        .route("/debug/pprof/profile", get(debug::profile))
        .route("/debug/pprof/heap", get(debug::heap))
        .route("/debug/pprof/allocs", get(debug::allocs))
        .route("/debug/pprof/symbol", post(debug::symbol))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_openapi_document_has_exactly_the_routed_paths() {
        let own = [probes(), prometheus(), profiles(), dashboard::routes()];
        let v1 = [v1::open(), v1::scoped(), v1::agents(), v1::admin(), v1::export()];
        // A router lists its paths only in its `Debug` output.
        let listed = format!("{own:?} {v1:?} {:?}", compat::routes()).replace("{*", "{");
        let is_path = |text: &&str| text.starts_with('/') && !text.contains("__private__");
        let mut routed: BTreeSet<&str> = listed.split('"').filter(is_path).collect();
        // Single keys bypass the router.
        routed.insert("/roo/v1/kv/{key}");
        let document = crate::api::openapi::assemble().expect("a valid document");
        let documented = document["paths"].as_object().expect("paths").keys().map(String::as_str).collect();
        let differences: Vec<_> = routed.symmetric_difference(&documented).collect();
        assert!(differences.is_empty(), "only routed or only documented: {differences:?}");
    }
}
