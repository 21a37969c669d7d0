//! `/roo/v1/tokens`: tokens for parts of the store.

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use roo_route::files::SiteName;

use super::Shared;
use crate::api::auth::hosts::Hosts;
use crate::api::auth::token_cache::{self, Grant, TokenError};
use crate::api::entry::revision_header;
use crate::api::{ApiError, Json, Rights};
use crate::input::json::{self, JsonDuration};
use crate::model::access::{NewToken, Token, TokenCreated};
use crate::model::{DONE, Done};
use crate::store::keys;

const BODY_BYTES_MAX: usize = 2 << 20;

/// `GET /roo/v1/tokens`.
pub(crate) async fn list(State(api): Shared) -> Json<Vec<Token>> {
    Json(api.policy.tokens.rows())
}

/// `POST /roo/v1/tokens`: the only answer that ever holds the token.
pub(crate) async fn add(
    State(api): Shared,
    rights: Rights,
    body: Body,
) -> Result<(StatusCode, HeaderMap, Json<TokenCreated>), ApiError> {
    let body = api.transit.receive(body, "a token request", BODY_BYTES_MAX).await?;
    let NewToken { name, hosts, sites, mut read, mut write, admin, export, ttl } = json::parse(&body)
        .map_err(|error| ApiError::bad_request("bad-token", format!("invalid token request: {error}")))?;
    let ttl = ttl.map(|JsonDuration(ttl)| ttl);
    if ttl.is_some_and(|ttl| ttl.is_zero()) {
        return Err(ApiError::bad_request(
            "bad-token",
            "`ttl` must not be 0; leave it out for a token that never expires",
        ));
    }
    if export {
        rights.check_grant_export()?;
    }

    let hosts = Hosts::parse(&hosts).map_err(|error| ApiError::bad_request("bad-token", error))?;
    for site in sites {
        let site = site.parse::<SiteName>().map_err(|error| ApiError::bad_request("bad-token", error.to_string()))?;
        read.push(keys::site_prefix(&site));
        write.push(keys::site_prefix(&site));
    }

    let grant = Grant { read, write, hosts, admin, export };
    let (token, revision) = token_cache::add(&api.store, &api.vault, &name, grant, ttl).await?;
    api.policy.tokens.wait_added(revision).await;
    Ok((StatusCode::CREATED, revision_header(revision), Json(TokenCreated { name, token })))
}

/// `DELETE /roo/v1/tokens/{name}`.
pub(crate) async fn remove(State(api): Shared, Path(name): Path<String>) -> Result<(HeaderMap, Json<Done>), ApiError> {
    let revision = token_cache::remove(&api.store, &name).await?;
    api.policy.tokens.wait_removed(&name, revision).await;
    Ok((revision_header(revision), Json(DONE)))
}

impl From<TokenError> for ApiError {
    fn from(error: TokenError) -> Self {
        let text = error.to_string();
        match error {
            TokenError::Store(error) => error.into(),
            TokenError::Exists { .. } => Self::new(StatusCode::CONFLICT, "token-exists", text)
                .hint("choose another name, or remove that token: `roo token rm NAME`"),
            TokenError::Unknown { .. } => Self::not_found(text).hint("`roo token ls` lists the tokens"),
            TokenError::Seal(_) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", text),
            TokenError::BadName { .. }
            | TokenError::ReservedName { .. }
            | TokenError::LongPrefix
            | TokenError::NoRight
            | TokenError::TooManyPrefixes
            | TokenError::BadTtl => Self::bad_request("bad-token", text),
        }
    }
}
