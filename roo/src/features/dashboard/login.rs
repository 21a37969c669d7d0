//! `/roo/v1/session`: who the caller is, login and logout.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;

use crate::api::auth::Caller;
use crate::api::auth::session::request::check_csrf;
use crate::api::auth::session::{Session, cookie};
use crate::api::server::{Client, read_timeout};
use crate::api::{Api, ApiError, Json, Rights, Scope, Shared};
use crate::input::json;
use crate::model::access::{self, Login};
use crate::model::{DONE, Time};

/// The token must fit into a cookie of 4,096 bytes after encryption and base64.
const BODY_BYTES_MAX: usize = 2048;

/// `GET /roo/v1/session`.
pub(super) async fn show(State(api): Shared, Extension(caller): Extension<Caller>, request: Request) -> Response {
    let api = &api;
    caller.ask(api, request, |rights, _| async move { describe(api, &rights).into_response() }).await
}

fn describe(api: &Api, rights: &Rights) -> Json<access::Caller> {
    let prefixes = |scope: &Scope| scope.prefixes().unwrap_or_else(|| vec![String::new()]);
    let expires = rights.session.as_ref().and_then(|session| Timestamp::from_second(session.expires).ok());
    Json(access::Caller {
        name: rights.name().to_owned(),
        login: rights.session.is_some(),
        sso: rights.session.as_ref().is_some_and(|session| session.user.is_some()),
        admin: rights.admin,
        api_locked: api.lock.is_locked(),
        read: prefixes(&rights.read),
        write: prefixes(&rights.write),
        hosts: rights.hosts.as_slice().to_vec(),
        expires: expires.map(Time::from),
    })
}

/// `POST /roo/v1/session`. Attempts past the limit are not audited, so that they cannot flood the log.
pub(super) async fn log_in(State(api): Shared, Extension(caller): Extension<Caller>, request: Request) -> Response {
    let (api, client) = (&*api, caller.client);
    let handler = move |mut request: Request| async move {
        let token = match token_in(api, &mut request).await {
            Ok(token) => token,
            Err(refusal) => return refusal.into_response(),
        };
        let rights = match check_token(api, client, &token) {
            Ok(Some(rights)) => rights,
            Ok(None) => return audited(api, client, request, None, async { Err(ApiError::wrong_token()) }).await,
            Err(wait) => return too_many(wait).into_response(),
        };
        let session = match Session::new(api, client, request.headers(), &token) {
            Ok(session) => Arc::new(session),
            Err(error) => return error.into_response(),
        };
        let headers = session.headers(api, client);
        let rights = Rights { session: Some(session), ..rights };
        let respond = async { Ok((headers?, describe(api, &rights)).into_response()) };
        audited(api, client, request, Some(&rights), respond).await
    };
    read_timeout::in_time(request, handler).await
}

async fn token_in(api: &Api, request: &mut Request) -> Result<String, ApiError> {
    let body = api.transit.receive(std::mem::take(request.body_mut()), "a login", BODY_BYTES_MAX).await;
    check_csrf(request.method(), request.headers())?;
    // The parser's message could quote the token.
    let Login { token } =
        json::parse(&body?).map_err(|_| ApiError::bad_request("bad-body", r#"the body must be {"token":"…"}"#))?;
    Ok(token.trim().to_owned())
}

/// Only the root token can be guessed, since a person chooses it or its secret. A token from `roo token add` has 256
/// random bits and is accepted past the limit, so that nobody can lock out the clients that share their address.
fn check_token(api: &Api, client: Client, token: &str) -> Result<Option<Rights>, Duration> {
    if let Some(rights) = api.policy.tokens.rights(token) {
        return Ok(Some(rights));
    }
    let (attempts, address, now) = (&api.sessions.attempts, client.peer.ip(), Instant::now());
    attempts.check(address, now)?;
    let rights = api.policy.rights_of(token);
    if rights.is_none() {
        // Every failed login counts as another guess.
        attempts.fail(address, now, Some(fastrand::u64(..)))?;
    }
    Ok(rights)
}

fn too_many(wait: Duration) -> ApiError {
    let seconds = wait.as_secs() + 1;
    ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too-many-logins", "too many failed logins from this address")
        .hint(format!("try again in {seconds} s, or use a token from `roo token add`"))
        .headers(HeaderMap::from_iter([(RETRY_AFTER, seconds.into())]))
}

/// `DELETE /roo/v1/session`. The browser drops its cookie even if the cluster cannot store the logout.
pub(super) async fn log_out(
    State(api): Shared,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Result<Response, ApiError> {
    check_csrf(request.method(), request.headers())?;
    let client = caller.client;
    let done = || (cookie::remove(client), Json(DONE)).into_response();
    let failed = |error: ApiError| error.headers(cookie::remove(client));
    let rights = Session::of(&api, client, request.headers()).map_err(failed)?;
    let Some(rights @ Rights { session: Some(session), .. }) = &rights else { return Ok(done()) };
    let end = async {
        let stored = api.sessions.logouts.add(&api.store, rights.name(), session).await;
        stored.map(|()| done()).map_err(|error| failed(error.into()))
    };
    Ok(audited(&api, client, request, Some(rights), end).await)
}

async fn audited(
    api: &Api,
    client: Client,
    mut request: Request,
    rights: Option<&Rights>,
    respond: impl Future<Output = Result<Response, ApiError>>,
) -> Response {
    api.audit.capacity().await;
    let pending = api.audit.begin_as(&mut request, client.peer, rights);
    let response = respond.await.into_response();
    let noted = pending.end(&response);
    noted.await;
    response
}
