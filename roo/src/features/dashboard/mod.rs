//! The dashboard: its files and its login.

mod assets;
mod login;

use axum::body::Body;
use axum::http::header::{ACCEPT, VARY};
use axum::http::{HeaderMap, HeaderValue, Method, Request, Uri};
use axum::response::Response;

use super::Feature;
use crate::api::gate::Exempt;
use crate::api::methods::get;
use crate::api::server::Client;
use crate::api::{Api, ApiError, Endpoints, error, headers};

const ASSETS_PATH: &str = "/roo/ui/";

async fn asset(uri: Uri, request: HeaderMap) -> Result<Response, ApiError> {
    match assets::asset(uri.path().strip_prefix(ASSETS_PATH).unwrap_or_default(), &request) {
        Some(response) => Ok(headers::with_page_policy(response)),
        None => Err(error::unknown_path(uri).await),
    }
}

/// The page, if the request asks for it. On the API port, `GET /` is Lobby's list unless the client accepts HTML.
pub(crate) fn page<B>(client: Client, request: &Request<B>) -> Option<Response> {
    if request.uri().path() != "/" || !matches!(*request.method(), Method::GET | Method::HEAD) {
        return None;
    }
    let is_html = |accept: &HeaderValue| accept.to_str().is_ok_and(|accept| accept.contains("text/html"));
    if !client.at_dashboard_host && !request.headers().get_all(ACCEPT).iter().any(is_html) {
        return None;
    }
    let mut response = headers::with_page_policy(assets::page(request.headers()));
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept, accept-encoding"));
    if request.method() == Method::HEAD {
        *response.body_mut() = Body::empty();
    }
    Some(response)
}

pub(crate) fn endpoints() -> Endpoints<Api> {
    Endpoints::new()
        .public("/roo/ui/{*path}", get(asset))
        .public("/roo/v1/session", get(login::show).post(login::log_in).delete(login::log_out))
}

pub(super) const FEATURE: Feature = Feature {
    openapi: &[],
    schemas: |_| {},
    examples: &[],
    exemptions: &[(Exempt::FromHold, &["/roo/v1/session"]), (Exempt::FromLogin, &["/roo/ui", "/roo/v1/session"])],
    #[cfg(test)]
    paths: || endpoints().paths(),
};
