//! A token as the password of basic authentication, which is all that `go tool pprof http://roo:TOKEN@HOST/…` can send.
//!
//! Only the profiles accept it. Elsewhere, that header may be meant for a proxy in front of the API. No response has a `Basic`
//! challenge, so no browser asks for a password or remembers one.

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::api::Api;
use crate::api::gate::Exempt;

/// Turns the password of a request for a profile into a bearer token. Returns whether there was one.
pub(super) fn to_bearer<B>(api: &Api, request: &mut Request<B>) -> bool {
    if !api.is_exempt(request.uri().path(), Exempt::FromBearer) {
        return false;
    }
    let Some(bearer) = request.headers().get(AUTHORIZATION).and_then(bearer_of) else { return false };
    request.headers_mut().insert(AUTHORIZATION, bearer);
    true
}

/// A wrong bearer token gets 403, but a wrong password must get 401 (RFC 7617, section 2).
pub(super) fn adapt_refusal(response: &mut Response) {
    if response.status() == StatusCode::FORBIDDEN {
        *response.status_mut() = StatusCode::UNAUTHORIZED;
    }
}

fn bearer_of(authorization: &HeaderValue) -> Option<HeaderValue> {
    let (scheme, encoded) = authorization.to_str().ok()?.split_once(' ')?;
    let credentials = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (_user, password) = str::from_utf8(&credentials).ok()?.split_once(':')?;
    HeaderValue::from_str(&format!("Bearer {password}")).ok()
}
