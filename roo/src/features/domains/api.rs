//! `/roo/v1/domains`: customers' names. A token has the same rights on a domain as on the HTTPS route of its host.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use roo_kv::{Expect, ReadLevel};
use roo_route::{HostName, HostPattern, RuleKey, Scheme, ShellWord};
use serde::Deserialize;

use super::parents::foreign_parent;
use crate::api::entry::revision_header;
use crate::api::methods::get;
use crate::api::{Api, ApiError, Endpoints, InPath, InQuery, Json, Rights, api_state};
use crate::features::certs::Certs;
use crate::features::certs::status::CertificateBook;
use crate::features::domains::CustomerDomains;
use crate::features::routes::domains::{self, Domain, check_syntax};
use crate::features::routes::{self, RouteCache};
use crate::input::{json, quote};
use crate::model::Written;
use crate::model::domains::{self as model, DomainList, DomainStatus, NewDomain};
use crate::opaque::Opaque;
use crate::store::keys;

const BODY_BYTES_MAX: usize = 4 << 10;
const LIMIT_DEFAULT: usize = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    route: Option<String>,
    status: Option<DomainStatus>,
    after: Option<String>,
    limit: Option<usize>,
}

api_state!(DomainsApi { domains: Arc<CustomerDomains>, routes: RouteCache, certificates: CertificateBook });

pub(crate) fn state(
    api: &Opaque<Api>,
    domains: &Arc<CustomerDomains>,
    routes: &RouteCache,
    certs: &Certs,
) -> Opaque<DomainsApi> {
    Opaque::new(DomainsApi {
        api: api.clone(),
        domains: domains.clone(),
        routes: routes.clone(),
        certificates: certs.certificates.clone(),
    })
}

pub(crate) fn endpoints() -> Endpoints<DomainsApi> {
    Endpoints::new()
        .scoped("/roo/v1/domains", get(list))
        .scoped("/roo/v1/domains/{name}", get(show).put(put).delete(remove))
}

/// `GET /roo/v1/domains`. It needs no quorum.
async fn list(State(api): Shared, rights: Rights, query: InQuery<ListQuery>) -> Result<Json<DomainList>, ApiError> {
    let Query(ListQuery { route, status, after, limit }) = query?;
    let (host, state) = (route.as_deref().map(host_of).transpose()?, api.routes.state());
    let (after, limit) = (after.unwrap_or_default(), limit.unwrap_or(LIMIT_DEFAULT));
    let mut list = DomainList { domains: Vec::new(), total: 0, next: None };
    for (name, domain) in state.domains.all.iter() {
        tokio::task::consume_budget().await;
        if host.as_ref().is_some_and(|host| *host != domain.host)
            || !rights.may_read(&scope(&domain.host))
            || status.is_some() && status != Some(status_of(&api, &state, name, domain).await.0)
        {
            continue;
        }
        list.total += 1;
        if name.as_str() <= after.as_str() {
            continue;
        }
        if list.domains.len() < limit {
            list.domains.push(describe(&api, &state, name, domain).await);
        } else if list.next.is_none() {
            list.next = list.domains.last().map(|last| last.name.clone());
        }
    }
    Ok(Json(list))
}

/// `GET /roo/v1/domains/{name}`.
async fn show(State(api): Shared, rights: Rights, path: InPath) -> Result<Json<model::Domain>, ApiError> {
    let (name, state) = (name_in(path)?, api.routes.state());
    let domain = state.domains.all.get(&name).ok_or_else(|| not_found(&name))?;
    rights.check_read(&scope(&domain.host))?;
    Ok(Json(describe(&api, &state, &name, domain).await))
}

/// `PUT /roo/v1/domains/{name}`: adds a domain, or checks its DNS again.
async fn put(
    State(api): Shared,
    rights: Rights,
    path: InPath,
    body: Body,
) -> Result<(HeaderMap, Json<model::Domain>), ApiError> {
    let body = api.transit.receive(body, "a domain as JSON", BODY_BYTES_MAX).await?;
    let name = name_in(path)?;
    let NewDomain { route } = json::parse(&body).map_err(|error| bad_domain(format!("invalid domain: {error}")))?;
    let host = host_of(&route)?;
    rights.check_write(&scope(&host))?;
    if !rights.may_add_domains(&scope(&host)) {
        let message = "a token for hosts may not add customer domains";
        let hint = format!("use a token from `roo token add NAME --read {0} --write {0}`", ShellWord(&scope(&host)));
        return Err(ApiError::new(StatusCode::FORBIDDEN, "not-allowed", message).hint(hint));
    }
    check_syntax(&name).map_err(|why| bad_domain(format!("{name} cannot get a certificate: {why}")))?;
    api.check_put(keys::DOMAIN_PREFIX)?;

    let state = current(&api, &name).await?;
    let former = state.domains.all.get(&name);
    if let Some(former) = former.filter(|former| former.host != host) {
        rights.check_write(&scope(&former.host))?;
        let message = format!("{name} belongs to {}", former.host);
        return Err(ApiError::new(StatusCode::CONFLICT, "domain-routed", message).hint("to move it, remove it first"));
    }

    if !state.table.has_https(&host) || host.is_any() || state.is_dashboard_host(&host) {
        return Err(
            ApiError::not_found(format!("there is no HTTPS route for {host}")).hint("`roo route ls` lists them")
        );
    }
    if state.table.has_own_route(&name) {
        let message = format!("{name} has a route of its own, or a wildcard route");
        return Err(ApiError::new(StatusCode::CONFLICT, "domain-routed", message).hint("remove that route first"));
    }

    let may_write = |host: &HostPattern| rights.may_write(&scope(host));
    if former.is_none()
        && !may_write(&name.clone().into())
        && let Some(parent) = foreign_parent(&state, &name, may_write)
    {
        let message = format!("{name} is below {parent}, whose route the token may not write");
        let hint = "have an administrator add it, or give the token write access to that route";
        return Err(ApiError::new(StatusCode::FORBIDDEN, "not-allowed", message).hint(hint));
    }
    if let Some(max) = state.reached_domains_max(&host).filter(|_| former.is_none()) {
        let message = format!("{host} has reached its limit of {max} domains");
        return Err(ApiError::new(StatusCode::CONFLICT, "domains-full", message).hint("raise domains.max of the route"));
    }

    let expect = former.map_or(Expect::Absent, |former| Expect::Revision(former.revision));
    let revision = api.domains.add(&name, &host, expect).await?;
    let state = api.routes.state();
    let domain = state.domains.all.get(&name).ok_or(roo_kv::Error::OutcomeUnknown)?;
    Ok((revision_header(revision), Json(describe(&api, &state, &name, domain).await)))
}

/// `DELETE /roo/v1/domains/{name}`.
async fn remove(State(api): Shared, rights: Rights, path: InPath) -> Result<(HeaderMap, Json<Written>), ApiError> {
    let name = name_in(path)?;
    rights.check_write_any()?;
    let (state, key) = (current(&api, &name).await?, domains::key(&name));
    let domain = state.domains.all.get(&name).ok_or_else(|| not_found(&name))?;
    rights.check_write(&scope(&domain.host))?;
    let deleted = api.store.delete(&key, Some(Expect::Revision(domain.revision))).await?;
    let revision = deleted.ok_or_else(|| not_found(&name))?;
    api.routes.state_after(&key, revision).await;
    let asks = state.table.asking_hosts().any(|host| *host == domain.host);
    let warning = asks.then(|| format!("the next handshake adds {name} again if {} approves it", domain.host));
    Ok((revision_header(revision), Json(Written::new(revision, warning.into_iter().collect()))))
}

/// Why a stored domain is not served, if the caller may read it.
pub(crate) async fn why_unserved(api: &DomainsApi, rights: &Rights, name: &HostName) -> Option<String> {
    let state = api.routes.state();
    let domain = state.domains.all.get(name).filter(|domain| rights.may_read(&scope(&domain.host)))?;
    let detail = status_of(api, &state, name, domain).await.1.filter(|_| state.table.alias(name).is_none())?;
    Some(format!("it is a customer domain of {}, but {detail}", domain.host))
}

/// What this node serves once it has the last write of `name`, which may have come through another node.
async fn current(api: &DomainsApi, name: &HostName) -> Result<routes::State, ApiError> {
    let key = domains::key(name);
    Ok(match api.store.get(&key, ReadLevel::Linearizable).await? {
        Some(entry) => api.routes.state_after(&key, entry.mod_revision).await,
        None => api.routes.state(),
    })
}

async fn describe(api: &DomainsApi, state: &routes::State, name: &HostName, domain: &Domain) -> model::Domain {
    let (status, detail) = status_of(api, state, name, domain).await;
    model::Domain {
        name: name.to_string(),
        route: domain.host.to_string(),
        source: domain.record.source,
        status,
        detail,
    }
}

async fn status_of(
    api: &DomainsApi,
    state: &routes::State,
    name: &HostName,
    domain: &Domain,
) -> (DomainStatus, Option<String>) {
    if state.table.has_own_route(name) {
        return (DomainStatus::Failed, Some(format!("another route serves {name}")));
    }
    if !state.table.has_https(&domain.host) {
        return (DomainStatus::Failed, Some(format!("the route {} does not exist", domain.host)));
    }
    if let Some(problem) = domain.record.dns_problem() {
        return (DomainStatus::WaitingForDns, Some(problem.clone()));
    }
    let certificate = api.certificates.explain(name, &api.vault).await;
    let note = certificate.note.filter(|note| !note.is_empty());
    match certificate.state.as_str() {
        "ready" => (DomainStatus::Ready, None),
        "waiting" | "missing" => (DomainStatus::Ordering, note),
        state => (DomainStatus::Failed, note.or_else(|| Some(format!("the certificate is {state}")))),
    }
}

fn scope(host: &HostPattern) -> String {
    format!("{}{host}:https", keys::ROUTE_PREFIX)
}

fn host_of(route: &str) -> Result<HostPattern, ApiError> {
    let rule = RuleKey::parse_typed(route, Scheme::Https);
    let rule = rule.map_err(|error| bad_domain(format!("invalid route {}: {error}", quote(route))))?;
    if rule.transport.is_some() || !rule.is_root() {
        let hint = format!("a domain gets all HTTP rules of a host: write {}", rule.origin.host);
        return Err(bad_domain(format!("the route {rule} is not a whole host")).hint(hint));
    }
    Ok(rule.origin.host)
}

fn name_in(path: InPath) -> Result<HostName, ApiError> {
    let Path(text) = path?;
    HostName::parse(&text).map_err(|error| {
        bad_domain(format!("invalid domain {}: {error}", quote(&text))).hint("write one name, such as shop.example")
    })
}

fn not_found(name: &HostName) -> ApiError {
    ApiError::not_found(format!("there is no domain {name}")).hint("`roo domain ls` lists them")
}

fn bad_domain(message: String) -> ApiError {
    ApiError::bad_request("bad-domain", message)
}
