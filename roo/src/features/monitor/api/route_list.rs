//! `GET /roo/v1/routes`: the list of routes, with their status and traffic.

use std::cmp::Reverse;
use std::collections::HashMap;

use axum::extract::{Query, State};
use axum::http::HeaderMap;
use roo_kv::Key;
use roo_route::{HostPattern, RuleKey};
use serde::Deserialize;

use super::{MonitorApi, Shared};
use crate::api::{ApiError, InQuery, Json, Rights, query};
use crate::features::monitor::Selection;
use crate::features::monitor::api::monitor;
use crate::features::monitor::status::{RouteState, Statuses, rule_in as name};
use crate::features::monitor::traffic::Ranking;
use crate::features::routes::Stored;
use crate::features::routes::api::routes::{CURSOR, TOTAL};
use crate::features::routes::model::Route;

/// `?search=&limit=&cursor=&traffic=&sort=&status=&order=&reverse=&offset=`.
#[derive(Debug, Deserialize)]
pub(crate) struct ListQuery {
    #[serde(default)]
    search: String,
    limit: Option<usize>,
    #[serde(default)]
    cursor: String,
    #[serde(default, deserialize_with = "query::flag")]
    traffic: bool,
    sort: Option<Ranking>,
    /// States, separated by commas.
    #[serde(default)]
    status: String,
    order: Option<Column>,
    #[serde(default, deserialize_with = "query::flag")]
    reverse: bool,
    #[serde(default)]
    offset: usize,
}

impl ListQuery {
    fn is_reordered(&self) -> bool {
        self.order.is_some() || self.reverse
    }

    /// Refuses the orders and ways of paging that exclude each other.
    fn check_paging(&self) -> Result<(), ApiError> {
        if self.is_reordered() && (self.sort.is_some() || !self.cursor.is_empty()) {
            let message = "`order` and `reverse` page by `offset`; leave out `cursor` and `sort`";
            return Err(ApiError::bad_request("bad-query", message));
        }
        if self.sort.is_some() && !self.cursor.is_empty() {
            return Err(ApiError::bad_request("bad-query", "a sorted list has one page; leave out `cursor` or `sort`"));
        }
        Ok(())
    }
}

/// Texts are in ascending order; the worst status and the highest count come first.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Column {
    Rule,
    Status,
    Destination,
    Source,
    Requests,
    Errors,
}

fn sort_by_column(found: &mut [(&Key, &Stored)], column: Column, statuses: &Statuses) {
    match column {
        Column::Rule => {}
        Column::Status => found.sort_by_cached_key(|(key, _)| statuses.of(name(key)).verdict.state),
        Column::Destination => found.sort_by_cached_key(|(_, stored)| stored.route().and_then(|it| it.urls().next())),
        Column::Source => found.sort_by_cached_key(|(_, stored)| stored.source().map(str::to_owned)),
        Column::Requests => {
            found.sort_by_cached_key(|(key, _)| Reverse(statuses.seen(name(key)).map_or(0, |it| it.requests)))
        }
        Column::Errors => {
            found.sort_by_cached_key(|(key, _)| Reverse(statuses.seen(name(key)).map_or(0, |it| it.errors)))
        }
    }
}

fn states_in(text: &str) -> Result<Vec<&str>, ApiError> {
    let known = RouteState::ALL.map(RouteState::as_str);
    let states = Vec::from_iter(text.split(',').filter(|it| !it.is_empty()));
    if let Some(unknown) = states.iter().find(|state| !known.contains(*state)) {
        let message = format!("{} is not a status; use one of {}", crate::input::quote(unknown), known.join(", "));
        return Err(ApiError::bad_request("bad-query", message));
    }
    Ok(states)
}

/// `GET /roo/v1/routes`: those that the caller may read.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<(HeaderMap, Json<Vec<Route>>), ApiError> {
    let Query(query) = query?;
    if query.limit == Some(0) {
        return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1"));
    }
    let states = states_in(&query.status)?;
    query.check_paging()?;
    let is_reordered = query.is_reordered();
    let ListQuery { search, limit, cursor, traffic, sort, order, reverse, offset, .. } = query;
    let limit = if traffic { Some(monitor::page_limit(limit)?) } else { limit };

    let statuses = match traffic || order.is_some() || !states.is_empty() {
        true => Some(api.monitor.statuses(&Selection::readable(rights.read.prefixes())).await),
        false => None,
    };

    let state = statuses.as_ref().map_or_else(|| api.routes.state(), |it| it.state.clone());
    let search = search.to_lowercase();
    let mut found: Vec<(&Key, &Stored)> = (state.routes.iter())
        .filter(|(key, stored)| rights.may_read(key.as_str()) && matches(&search, key, stored))
        .collect();
    if let Some(statuses) = &statuses {
        found.retain(|(key, _)| states.is_empty() || states.contains(&statuses.of(name(key)).verdict.state.as_str()));
        sort_by_column(&mut found, order.unwrap_or(Column::Rule), statuses);
    }
    if reverse {
        found.reverse();
    }
    let start = found.partition_point(|(key, _)| !cursor.is_empty() && name(key) <= cursor.as_str());
    if let Some(ranking) = sort {
        let scores = api.monitor.scores(ranking).await;
        found[start..].sort_by_cached_key(|(key, _)| Reverse(scores.get(name(key))));
    }

    let rest = &found[start.saturating_add(offset).min(found.len())..];
    let page = &rest[..rest.len().min(limit.unwrap_or(usize::MAX))];
    let mut headers = HeaderMap::from_iter([(TOTAL, found.len().into())]);
    if let Some((last, _)) = page.last().filter(|_| page.len() < rest.len() && sort.is_none() && !is_reordered)
        && let Ok(next) = name(last).parse()
    {
        headers.insert(CURSOR, next);
    }

    let mut rows: Vec<Route> = page.iter().map(|(key, stored)| state.row(key, stored)).collect();
    for row in &mut rows {
        row.status = statuses.as_ref().map(|statuses| statuses.of(&row.rule).summary());
    }
    if traffic && let Some(statuses) = &statuses {
        add_urls(&api, &mut rows);
        monitor::add_traffic(&api, statuses, &mut rows, &mut headers).await;
    } else {
        // With `traffic`, the status has these causes, from all nodes.
        add_directory_errors(&api, &mut rows).await;
    }
    Ok((headers, Json(rows)))
}

fn add_urls(api: &MonitorApi, rows: &mut [Route]) {
    for row in rows {
        let rule = row.rule.parse::<RuleKey>().ok();
        row.url = rule.and_then(|rule| url(&rule, api.monitor.settings.public_port(rule.origin.scheme)));
    }
}

/// Adds this node's errors of served directories to the rows that have no other error.
async fn add_directory_errors(api: &MonitorApi, rows: &mut [Route]) {
    let faults = api.control.directory_faults().await;
    let mut causes: HashMap<_, _> = faults.into_iter().map(|(rule, cause, _)| (rule, cause)).collect();
    for row in rows.iter_mut().filter(|row| row.error.is_none()) {
        row.error = causes.remove(row.rule.as_str());
    }
}

/// Whether the rule, its source, a destination or the name of a policy contains `search`, which is in lower case.
fn matches(search: &str, key: &Key, stored: &Stored) -> bool {
    let has = |text: &str| text.to_lowercase().contains(search);
    search.is_empty()
        || has(name(key))
        || stored.source().is_some_and(has)
        || stored.route().is_some_and(|route| {
            route.urls().any(|url| has(&url)) || route.settings().policies.iter().any(|policy| has(&policy.to_string()))
        })
}

/// The address at which a browser reaches a rule. Wildcards, TCP and UDP have none.
fn url(rule: &RuleKey, listener: Option<u16>) -> Option<String> {
    let host = &rule.origin.host;
    if host.is_any() || matches!(host, HostPattern::Wildcard(_)) || rule.transport.is_some() {
        return None;
    }
    let scheme = rule.origin.scheme;
    let port = rule.origin.port.or(listener).filter(|port| *port != scheme.default_port());
    Some(format!("{scheme}://{host}{}{}", port.map(|port| format!(":{port}")).unwrap_or_default(), rule.path.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_has_the_port_of_its_rule_or_listener() {
        for (rule, listener, expected) in [
            ("a.test:https", 443, Some("https://a.test/")),
            ("a.test:http/api/;beta", 8080, Some("http://a.test:8080/api/")),
            ("a.test:8443:https", 443, Some("https://a.test:8443/")),
            ("*.a.test:https", 443, None),
            ("db.test:5432:tcp", 443, None),
        ] {
            assert_eq!(url(&rule.parse().expect(rule), Some(listener)).as_deref(), expected);
        }
    }
}
