//! `GET /roo/v1/route-hosts`: one row for each host, with its total traffic and its worst status.

use std::cmp::Reverse;

use axum::extract::{Query, State};
use axum::http::HeaderMap;

use super::route_query::{Column, ListQuery, Listed, Listing, text_in};
use super::{Shared, monitor, route_list};
use crate::api::{ApiError, InQuery, Json, Rights};
use crate::features::monitor::Selection;
use crate::features::monitor::status::{RouteState, Rules, Status, Statuses, rule_in};
use crate::features::routes::api::routes::TOTAL;
use crate::features::routes::model::RouteHost;

/// The readable routes of one host. There is at least one.
#[derive(Clone, Copy)]
struct Host<'a>(&'a [Listed<'a>]);

/// `GET /roo/v1/route-hosts`: the hosts with a route that the caller may read, and that passes the query's filter.
pub(crate) async fn list(
    State(api): Shared,
    rights: Rights,
    query: InQuery<ListQuery>,
) -> Result<(HeaderMap, Json<Vec<RouteHost>>), ApiError> {
    let Query(query) = query?;
    let limit = monitor::page_limit(query.limit)?;
    let listing = Listing::new(&api, &rights, &query).await?;

    let mut routes: Vec<Listed<'_>> = listing.readable().collect();
    routes.sort_by_key(|&(key, _)| host_in(rule_in(key)));
    let hosts = in_order(&routes, &listing, &query);
    let page: Vec<Host<'_>> = hosts.iter().copied().skip(query.offset).take(limit).collect();

    let rules = Rules::named(page.iter().flat_map(|host| host.rules()));
    let selections = page.iter().map(|host| host.selection(&listing)).collect();
    let (statuses, (traffic, missing)) =
        tokio::join!(api.monitor.statuses(&listing.scope, rules), api.monitor.recent_traffic(selections));

    let mut rows = Vec::new();
    for (host, traffic) in page.iter().zip(traffic) {
        let (key, stored) = host.main();
        let mut main = listing.state.row(key, stored);
        route_list::add_url(&api, &mut main);

        let worst = host.worst(&statuses);
        rows.push(RouteHost {
            host: host.name().to_owned(),
            routes: host.0.len(),
            main,
            status: worst.summary(),
            status_rule: worst.facts.rule,
            traffic,
        });
    }

    let mut headers = HeaderMap::from_iter([(TOTAL, hosts.len().into())]);
    monitor::add_missing_nodes(&mut headers, missing);
    Ok((headers, Json(rows)))
}

/// The hosts that pass the filter. `routes` are sorted by host.
fn in_order<'a>(routes: &'a [Listed<'a>], listing: &Listing<'_>, query: &ListQuery) -> Vec<Host<'a>> {
    let all = routes.chunk_by(|(one, _), (other, _)| host_in(rule_in(one)) == host_in(rule_in(other)));
    let mut hosts: Vec<Host<'a>> =
        all.filter(|routes| routes.iter().any(|route| listing.matches(*route))).map(Host).collect();

    match (query.order, &listing.statuses) {
        (Some(Column::Status), Some(statuses)) => hosts.sort_by_cached_key(|host| host.worst(statuses).verdict.state),
        (Some(column @ (Column::Destination | Column::Source)), _) => {
            hosts.sort_by_cached_key(|host| text_in(column, host.main().1));
        }
        _ => hosts.sort_by_cached_key(|host| Reverse(host.0.iter().map(|(key, _)| listing.score_of(key)).sum::<u64>())),
    }
    if query.reverse {
        hosts.reverse();
    }
    hosts
}

impl<'a> Host<'a> {
    fn name(self) -> &'a str {
        host_in(rule_in(self.0[0].0))
    }

    fn rules(self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|&(key, _)| rule_in(key))
    }

    fn main(self) -> Listed<'a> {
        let rank = |(key, _): &Listed<'a>| (rule_in(key).contains('/'), !rule_in(key).contains(":https"));
        self.0.iter().copied().min_by_key(rank).unwrap_or(self.0[0])
    }

    /// Most sites have a rule that nobody has visited, which must not make a busy site `idle`. A fixed response is always
    /// `up`, and so says nothing about the application.
    fn worst(self, statuses: &Statuses) -> Status {
        let mut all: Vec<Status> = self.rules().map(|rule| statuses.of(rule)).collect();
        let has_upstream_up = all.iter().zip(self.0).any(|(status, (_, stored))| {
            status.verdict.state == RouteState::Up && stored.route().is_some_and(|route| route.forwards())
        });

        all.retain(|status| !has_upstream_up || status.verdict.state != RouteState::Idle);
        all.into_iter().min_by_key(|status| status.verdict.state).expect("a host has a route, and one that is up stays")
    }

    /// The rules whose traffic counts. One prefix is the cheapest to sum, but only if all rules that have it are these.
    fn selection(self, listing: &Listing<'_>) -> Selection {
        let prefix = format!("{}:", self.name());
        match self.0 {
            [(key, _)] => Selection::Rule(rule_in(key).to_owned()),
            routes if listing.state.under(&prefix).count() == routes.len() => Selection::Prefixes(vec![prefix]),
            _ => Selection::Prefixes(self.rules().map(str::to_owned).collect()),
        }
    }
}

/// The host of a rule. TCP and UDP rules without a host have nothing in common, so each stands for itself.
fn host_in(rule: &str) -> &str {
    if rule.starts_with("*:") && !rule.contains(":http") {
        return rule;
    }

    // An IPv6 address has colons of its own.
    let end = if rule.starts_with('[') { rule.find("]:").map(|bracket| bracket + 1) } else { rule.find(':') };
    &rule[..end.unwrap_or(rule.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_grouped_by_host_on_all_ports_and_paths() {
        for (rule, host) in [
            ("a.test:https", "a.test"),
            ("a.test:8080:http/api/;beta", "a.test"),
            ("a.test:5432:tcp", "a.test"),
            ("[2001:db8::1]:https", "[2001:db8::1]"),
            ("*:http", "*"),
            ("*:5432:tcp", "*:5432:tcp"),
            ("invalid", "invalid"),
        ] {
            assert_eq!(host_in(rule), host);
        }
    }
}
