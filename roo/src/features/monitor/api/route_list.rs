//! `GET /roo/v1/routes`: the list of routes, with their status and traffic. It chooses the page before it computes those.

use std::cmp::Reverse;
use std::collections::HashMap;

use axum::extract::{Query, State};
use axum::http::HeaderMap;
use roo_kv::Key;
use roo_route::{HostPattern, RuleKey};

use super::route_query::{Column, ListQuery, Listed, Listing, text_in};
use super::{MonitorApi, Shared};
use crate::api::{ApiError, InQuery, Json, Rights};
use crate::features::monitor::api::monitor;
use crate::features::monitor::status::{Rules, rule_in};
use crate::features::routes::api::routes::{CURSOR, TOTAL};
use crate::features::routes::model::Route;
use crate::store::keys;

/// `GET /roo/v1/routes`: those that the caller may read.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<(HeaderMap, Json<Vec<Route>>), ApiError> {
    let Query(query) = query?;
    let limit = if query.traffic { monitor::page_limit(query.limit)? } else { query.limit.unwrap_or(usize::MAX) };
    let listing = Listing::new(&api, &rights, &query).await?;
    let (mut headers, mut rows) = page(&listing, &query, limit);

    let mut statuses = listing.statuses;
    if statuses.is_none() && (query.traffic || query.order.is_some()) {
        let rules = Rules::named(rows.iter().map(|row| &row.rule));
        statuses = Some(api.monitor.statuses(&listing.scope, rules).await);
    }
    for row in &mut rows {
        row.status = statuses.as_ref().map(|statuses| statuses.of(&row.rule).summary());
    }

    if query.traffic
        && let Some(statuses) = &statuses
    {
        rows.iter_mut().for_each(|row| add_url(&api, row));
        monitor::add_traffic(&api, statuses, &mut rows, &mut headers).await;
    } else {
        // With `traffic`, the status has these causes, from all nodes.
        add_directory_errors(&api, &mut rows).await;
    }
    Ok((headers, Json(rows)))
}

/// The paging headers and the rows.
fn page(listing: &Listing<'_>, query: &ListQuery, limit: usize) -> (HeaderMap, Vec<Route>) {
    let (total, routes) = in_order(listing, query);
    let is_before_cursor = |(key, _): &Listed<'_>| !query.cursor.is_empty() && rule_in(key) <= query.cursor.as_str();
    let mut rest = routes.skip_while(is_before_cursor).skip(query.offset);
    let rows: Vec<Route> = rest.by_ref().take(limit).map(|(key, stored)| listing.state.row(key, stored)).collect();

    let mut headers = HeaderMap::from_iter([(TOTAL, total.into())]);
    let has_cursor = query.sort.is_none() && !query.is_reordered() && rest.next().is_some();
    if let Some(last) = rows.last().filter(|_| has_cursor)
        && let Ok(next) = last.rule.parse()
    {
        headers.insert(CURSOR, next);
    }
    (headers, rows)
}

/// How many routes match, and those routes. Without a filter, the orders by rule and by traffic read only what is taken.
fn in_order<'a>(listing: &'a Listing<'_>, query: &ListQuery) -> (usize, Box<dyn Iterator<Item = Listed<'a>> + 'a>) {
    let is_by_key_or_score = !matches!(query.order, Some(Column::Status | Column::Destination | Column::Source));
    if listing.is_unfiltered() && is_by_key_or_score && !query.reverse {
        let unused = listing.state.routes.iter().filter(move |(key, _)| listing.score_of(key) == 0);
        return (listing.state.routes.size(), Box::new(busiest(listing).into_iter().chain(unused)));
    }

    let mut found: Vec<Listed<'a>> = listing.readable().filter(|route| listing.matches(*route)).collect();
    match query.order {
        Some(Column::Status) => found.sort_by_cached_key(|(key, _)| listing.state_of(key)),
        Some(column @ (Column::Destination | Column::Source)) => {
            found.sort_by_cached_key(|(_, stored)| text_in(column, stored));
        }
        _ => found.sort_by_cached_key(|(key, _)| Reverse(listing.score_of(key))),
    }
    if query.reverse {
        found.reverse();
    }
    (found.len(), Box::new(found.into_iter()))
}

/// The routes that have a score, the highest first.
fn busiest<'a>(listing: &'a Listing<'_>) -> Vec<Listed<'a>> {
    let scored = listing.scores.iter().flatten().filter(|(_, score)| **score > 0);
    let stored_keys = scored.filter_map(|(rule, _)| Key::try_from(format!("{}{rule}", keys::ROUTE_PREFIX)).ok());

    let mut routes: Vec<Listed<'a>> = stored_keys.filter_map(|key| listing.state.routes.get_key_value(&key)).collect();
    routes.sort_by_cached_key(|&(key, _)| (Reverse(listing.score_of(key)), key));
    routes
}

pub(super) fn add_url(api: &MonitorApi, row: &mut Route) {
    let rule = row.rule.parse::<RuleKey>().ok();
    row.url = rule.and_then(|rule| url(&rule, api.monitor.settings.public_port(rule.origin.scheme)));
}

/// Adds this node's errors of served directories to the rows that have no other error.
async fn add_directory_errors(api: &MonitorApi, rows: &mut [Route]) {
    let rules = api.control.named_rules(rows.iter().filter_map(|row| row.rule.parse().ok()));
    let faults = api.control.directory_faults(&rules).await;
    let mut causes: HashMap<_, _> = faults.into_iter().map(|(rule, cause, _)| (rule, cause)).collect();
    for row in rows.iter_mut().filter(|row| row.error.is_none()) {
        row.error = causes.remove(row.rule.as_str());
    }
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
