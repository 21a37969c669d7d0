//! `/roo/v1/certs`: certificates at hand, names that wait for one, and what can be done about them.

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::header::CACHE_CONTROL;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use roo_acme::{Facts, ImportError, Meant, Revocation};
use roo_kv::{Op, OpResult, Txn};
use roo_route::HostPattern;
use serde::Deserialize;

use super::{CertsApi, Shared};
use crate::api::entry::revision_header;
use crate::api::{ApiError, InQuery, Json, Rights};
use crate::features::certs::import::{self, Import, NotImported};
use crate::features::certs::model::{
    self as certs, Certificate, CertificateDeleted, CertificateDetails, Exported, Imported, KeyPair, Requested, Revoke,
    STATES,
};
use crate::features::certs::on_demand;
use crate::features::certs::requests::{self, WishError};
use crate::features::certs::status::is_imported;
use crate::features::routes::api::routes::{CURSOR, TOTAL};
use crate::input::{json, quote};
use crate::model::OK;
use crate::store::keys;

/// Of a request body.
pub(crate) const BODY_BYTES_MAX: usize = 2 << 20;

/// The error for a body that is not a certificate with its key.
pub(crate) const NOT_A_PAIR: &str =
    r#"the body is not {"certificate": PEM, "key": PEM}; each PEM is a JSON string, with \n for its line breaks"#;

/// `?search=&state=&limit=&cursor=`.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct ListQuery {
    search: String,
    state: String,
    limit: Option<usize>,
    cursor: String,
}

/// `GET /roo/v1/certs`. With any parameter the rows are sorted by name.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<(HeaderMap, Json<Vec<Certificate>>), ApiError> {
    let Query(query) = query?;
    if query.limit == Some(0) {
        return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1"));
    }
    let state = Some(query.state.as_str()).filter(|state| !state.is_empty());
    if let Some(state) = state.filter(|state| !STATES.contains(state)) {
        let message = format!("{} is not a certificate state; use one of {}", quote(state), STATES.join(", "));
        return Err(ApiError::bad_request("bad-query", message));
    }
    let mut names = api.certificates.matching(&query.search.to_lowercase(), state, &api.vault).await;
    names.retain(|name| rights.may_list_certificate(name));
    if query != ListQuery::default() {
        names.sort_unstable();
    }
    let mut headers = HeaderMap::from_iter([(TOTAL, names.len().into())]);
    let rest = &names[names.partition_point(|name| *name <= query.cursor)..];
    let page = &rest[..rest.len().min(query.limit.unwrap_or(usize::MAX))];
    if let Some(Ok(next)) = page.last().filter(|_| page.len() < rest.len()).map(|last| last.parse()) {
        headers.insert(CURSOR, next);
    }
    Ok((headers, Json(api.certificates.rows(page, &api.vault).await)))
}

/// `GET /roo/v1/certs/{name}`.
pub(crate) async fn show(
    State(api): Shared,
    rights: Rights,
    Path(name): Path<String>,
) -> Result<Json<CertificateDetails>, ApiError> {
    let pattern = pattern(&name)?;
    rights.check_listed(
        rights.may_list_certificate(&pattern.to_string()),
        keys::certificate(&pattern.to_string()).as_str(),
    )?;
    let mut routes = api.routes.served_by(&pattern);
    routes.retain(|origin| rights.may_list(&format!("{}{origin}", keys::ROUTE_PREFIX)));
    let shown = api.certificates.show(&pattern.to_string(), &api.vault, routes).await;
    shown.map(Json).ok_or_else(|| unknown(&name))
}

/// `POST /roo/v1/certs/{name}/renew`: asks the node that issues for another one.
pub(crate) async fn renew(
    State(api): Shared,
    Path(name): Path<String>,
) -> Result<(StatusCode, Json<Requested>), ApiError> {
    let name = pattern(&name)?.to_string();
    if api.certificates.is_on_demand(&name) && !api.certificates.is_wanted(&name) {
        on_demand::resume(&api.store, &name).await?;
    } else if !api.certificates.is_wanted(&name) {
        return Err(match api.certificates.facts(&name) {
            Some(_) => {
                ApiError::new(StatusCode::CONFLICT, "not-routed", format!("no https route has the host `{name}`"))
                    .hint("certificates are ordered for routes only: `roo route add`")
            }
            None => unknown(&name),
        });
    }
    if let Some(why) = api.certificates.unprovable(&name) {
        return Err(ApiError::new(StatusCode::CONFLICT, "not-provable", why));
    }
    ask(&api, &name, None).await
}

/// `POST /roo/v1/certs/{name}/revoke`: asks the node that issues to have it revoked.
pub(crate) async fn revoke(
    State(api): Shared,
    Path(name): Path<String>,
    body: Body,
) -> Result<(StatusCode, Json<Requested>), ApiError> {
    let body = api.transit.receive(body, "a revocation request", BODY_BYTES_MAX).await?;
    let body: &[u8] = if body.trim_ascii().is_empty() { b"{}" } else { &body };
    let Revoke { reason, renew } = json::parse(body)
        .map_err(|error| ApiError::bad_request("bad-body", format!("invalid revocation request: {error}")))?;
    let name = pattern(&name)?.to_string();
    let none = || match api.certificates.is_wanted(&name) {
        true => ApiError::not_found(format!("there is no certificate for `{name}` yet"))
            .hint("`roo cert show` shows what it is waiting for"),
        false => unknown(&name),
    };
    let facts = api.certificates.facts(&name).ok_or_else(none)?;
    is_revocable(&name, &facts)?;
    // Without a route nothing takes its place.
    let renew = renew && api.certificates.is_wanted(&name);
    let certificate = api.vault.certificate(&name).await?.ok_or_else(|| unknown(&name))?;
    let meant = Meant::both(&certificate);
    let meant =
        meant.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error.to_string()))?;
    let serial = Some(certificate.serial);
    ask(&api, &name, Some(Revocation { reason, renew, serial, meant: Some(meant) })).await
}

/// `PUT /roo/v1/certs`: stores a certificate under each of its names.
pub(crate) async fn import(State(api): Shared, body: Body) -> Result<(HeaderMap, Json<Imported>), ApiError> {
    let body = api.transit.receive(body, "a certificate with its key", BODY_BYTES_MAX).await?;
    // The parser's error is not passed on: it could quote the key.
    let pair: certs::Import = json::parse(&body).map_err(|_| bad_certificate(NOT_A_PAIR.to_owned()))?;
    let checked = import::check(Import {
        chain_pem: pair.certificate,
        key_pem: pair.key,
        force: pair.force,
        managed: pair.managed,
        authority: pair.source,
    })?;
    let revision = import::store(&api.store, &api.vault, &checked).await?;
    let Facts { issuer, serial, not_after, managed, .. } = checked.certificate.facts();
    let problem = import::incomplete_chain(&checked.certificate);
    let warnings = Vec::from_iter(problem.map(|problem| format!("{problem}: {}", import::INCOMPLETE_CHAIN_FIX)));
    let imported = Imported { names: checked.names, issuer, serial, not_after: not_after.into(), managed, warnings };
    Ok((revision_header(revision), Json(imported)))
}

/// `GET /roo/v1/certs/{name}/export`: the chain and its private key.
pub(crate) async fn export(State(api): Shared, Path(name): Path<String>) -> Result<impl IntoResponse, ApiError> {
    let pattern = pattern(&name)?.to_string();
    let certificate = api.vault.certificate(&pattern).await?.ok_or_else(|| unknown(&name))?;
    let second = certificate.second.map(|pair| KeyPair { certificate: pair.chain_pem, key: pair.key_pem });
    let body = Exported { certificate: certificate.chain_pem, key: certificate.key_pem, second };
    Ok(([(CACHE_CONTROL, "no-store")], Json(body)))
}

/// `DELETE /roo/v1/certs/{name}`. A name with a route is then ordered anew; one that was only visited, at its next visit.
pub(crate) async fn remove(
    State(api): Shared,
    Path(name): Path<String>,
) -> Result<(HeaderMap, Json<CertificateDeleted>), ApiError> {
    let name = pattern(&name)?.to_string();
    on_demand::let_go(&api.store, &name).await?;
    let delete = |key| Op::Delete { key };
    let success = vec![delete(keys::certificate(&name)), delete(keys::wish(&name))];
    let outcome = api.write(Txn { compare: Vec::new(), success, failure: Vec::new() }).await?;
    match outcome.results.first() {
        Some(OpResult::Delete { existed: true }) => {
            Ok((revision_header(outcome.revision), Json(CertificateDeleted { ok: OK, name })))
        }
        _ => Err(unknown(&name)),
    }
}

async fn ask(
    api: &CertsApi,
    name: &str,
    revoke: Option<Revocation>,
) -> Result<(StatusCode, Json<Requested>), ApiError> {
    let wish = requests::ask(&api.store, &api.vault, name, revoke).await?;
    Ok((StatusCode::ACCEPTED, Json(Requested { name: name.to_owned(), asked: wish.told() })))
}

fn is_revocable(name: &str, facts: &Facts) -> Result<(), ApiError> {
    let refused = |why: &str, hint: &str| {
        Err(ApiError::new(StatusCode::CONFLICT, "not-revocable", format!("the certificate of `{name}` {why}"))
            .hint(hint))
    };
    if facts.authority == "internal" {
        return refused(
            "was issued by the internal CA, which does not support revocation",
            "`roo cert renew` replaces it and its key",
        );
    }
    if is_imported(facts) {
        return refused(
            "was imported, and Roo has no account at its CA",
            "revoke it at that CA, then run `roo cert rm`",
        );
    }
    Ok(())
}

fn pattern(name: &str) -> Result<HostPattern, ApiError> {
    name.parse().map_err(|_| unknown(name))
}

fn unknown(name: &str) -> ApiError {
    ApiError::not_found(format!("there is no certificate for `{name}`, and none is needed"))
        .hint("`roo cert ls` lists the certificates; no https route has this host: `roo route ls`")
}

fn bad_certificate(text: String) -> ApiError {
    ApiError::bad_request("bad-certificate", text)
}

impl From<NotImported> for ApiError {
    fn from(error: NotImported) -> Self {
        let text = error.to_string();
        match error {
            NotImported::Store(error) => error.into(),
            NotImported::Seal(_) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", text),
            NotImported::Unfit(ImportError::Expired { .. }) => {
                bad_certificate(text).hint("to import it anyway: --force, or \"force\": true")
            }
            NotImported::Unfit(_)
            | NotImported::LongChain { .. }
            | NotImported::Pem { .. }
            | NotImported::Unusable(_)
            | NotImported::NoHost { .. } => bad_certificate(text),
        }
    }
}

impl From<WishError> for ApiError {
    fn from(error: WishError) -> Self {
        match error {
            WishError::Store(error) => error.into(),
            WishError::Seal(_) => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error.to_string()),
        }
    }
}
