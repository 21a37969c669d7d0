//! The search, filter and order that the lists of routes and of hosts share.

use std::collections::{BTreeSet, HashMap};

use roo_kv::Key;
use serde::Deserialize;

use super::MonitorApi;
use crate::api::{ApiError, Rights, query};
use crate::features::monitor::Selection;
use crate::features::monitor::status::{Level, RouteState, Rules, Statuses, rule_in};
use crate::features::monitor::traffic::Ranking;
use crate::features::routes::{State, Stored};

/// A route in the store.
pub(super) type Listed<'a> = (&'a Key, &'a Stored);

/// `?search=&host=&limit=&cursor=&traffic=&sort=&status=&order=&reverse=&offset=`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ListQuery {
    search: String,
    host: String,
    pub(super) limit: Option<usize>,
    pub(super) cursor: String,
    #[serde(deserialize_with = "query::flag")]
    pub(super) traffic: bool,
    pub(super) sort: Option<Ranking>,
    /// States, separated by commas.
    status: String,
    pub(super) order: Option<Column>,
    #[serde(deserialize_with = "query::flag")]
    pub(super) reverse: bool,
    pub(super) offset: usize,
}

/// Texts are in ascending order; the worst status and the highest count come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Column {
    Rule,
    Status,
    Destination,
    Source,
    Requests,
    Errors,
}

impl ListQuery {
    pub(super) fn is_reordered(&self) -> bool {
        self.order.is_some() || self.reverse
    }

    /// Refuses the orders and ways of paging that exclude each other.
    fn check_paging(&self) -> Result<(), ApiError> {
        if self.limit == Some(0) {
            return Err(ApiError::bad_request("bad-query", "`limit` must be at least 1"));
        }
        if self.is_reordered() && (self.sort.is_some() || !self.cursor.is_empty()) {
            let message = "`order` and `reverse` page by `offset`; leave out `cursor` and `sort`";
            return Err(ApiError::bad_request("bad-query", message));
        }
        if self.sort.is_some() && !self.cursor.is_empty() {
            return Err(ApiError::bad_request("bad-query", "a sorted list has one page; leave out `cursor` or `sort`"));
        }
        Ok(())
    }

    fn ranking(&self) -> Option<Ranking> {
        match self.order {
            Some(Column::Requests) => Some(Ranking::Requests),
            Some(Column::Errors) => Some(Ranking::Errors),
            _ => self.sort,
        }
    }

    fn states(&self) -> Result<Vec<RouteState>, ApiError> {
        let state = |name: &str| {
            RouteState::ALL.into_iter().find(|state| state.as_str() == name).ok_or_else(|| {
                let known = RouteState::ALL.map(RouteState::as_str).join(", ");
                let message = format!("{} is not a status; use one of {known}", crate::input::quote(name));
                ApiError::bad_request("bad-query", message)
            })
        };
        self.status.split(',').filter(|name| !name.is_empty()).map(state).collect()
    }
}

/// A query, with the figures of all nodes that its filter and its order need.
pub(super) struct Listing<'a> {
    pub(super) state: State,
    pub(super) scope: Selection,
    /// Set if the filter or the order depends on the status.
    pub(super) statuses: Option<Statuses>,
    /// By rule. Set if the order depends on the traffic.
    pub(super) scores: Option<HashMap<String, u64>>,
    rights: &'a Rights,
    search: String,
    host: String,
    states: Vec<RouteState>,
    /// Set if only these rules can be in one of `states`.
    candidates: Option<BTreeSet<String>>,
}

impl<'a> Listing<'a> {
    pub(super) async fn new(api: &MonitorApi, rights: &'a Rights, query: &ListQuery) -> Result<Self, ApiError> {
        query.check_paging()?;
        let mut listing = Self {
            state: api.routes.state(),
            scope: Selection::readable(rights),
            statuses: None,
            scores: None,
            rights,
            search: query.search.to_lowercase(),
            host: query.host.to_lowercase(),
            states: query.states()?,
            candidates: None,
        };

        if !listing.states.is_empty() || query.order == Some(Column::Status) {
            listing.add_statuses(api).await;
        }
        if let Some(ranking) = query.ranking() {
            listing.scores = Some(api.monitor.scores(ranking).await);
        }
        Ok(listing)
    }

    async fn add_statuses(&mut self, api: &MonitorApi) {
        let is_problem = |state: &RouteState| matches!(state.level(), Level::Error | Level::Warning);
        let wants_problems = !self.states.is_empty() && self.states.iter().all(is_problem);
        let rules = if wants_problems {
            Rules::WithProblems
        } else {
            Rules::named(self.readable().map(|(key, _)| rule_in(key)))
        };

        let statuses = api.monitor.statuses(&self.scope, rules).await;
        self.candidates = wants_problems.then(|| statuses.rules_with_problems());
        self.state = statuses.state.clone();
        self.statuses = Some(statuses);
    }

    /// Whether it has every stored route.
    pub(super) fn is_unfiltered(&self) -> bool {
        self.scope == Selection::All && self.search.is_empty() && self.host.is_empty() && self.states.is_empty()
    }

    /// The routes that the caller may read, of the query's host or of all hosts. They are sorted by key.
    pub(super) fn readable(&self) -> impl Iterator<Item = Listed<'_>> {
        let prefix = if self.host.is_empty() { String::new() } else { format!("{}:", self.host) };
        self.state.under(&prefix).filter(|(key, _)| self.rights.may_read(key.as_str()))
    }

    /// Whether a route has the query's search text and one of its states.
    pub(super) fn matches(&self, (key, stored): Listed<'_>) -> bool {
        let rule = rule_in(key);
        self.candidates.as_ref().is_none_or(|candidates| candidates.contains(rule))
            && has_text(&self.search, rule, stored)
            && (self.states.is_empty() || self.state_of(key).is_some_and(|state| self.states.contains(&state)))
    }

    pub(super) fn state_of(&self, key: &Key) -> Option<RouteState> {
        Some(self.statuses.as_ref()?.of(rule_in(key)).verdict.state)
    }

    pub(super) fn score_of(&self, key: &Key) -> u64 {
        self.scores.as_ref().and_then(|scores| scores.get(rule_in(key))).copied().unwrap_or_default()
    }
}

/// The text by which a route is sorted in the column of destinations or of sources.
pub(super) fn text_in(column: Column, stored: &Stored) -> Option<String> {
    match column {
        Column::Source => stored.source().map(str::to_owned),
        _ => stored.route()?.urls().next(),
    }
}

/// Whether the rule, its source, a destination or the name of a policy contains `search`, which is in lower case.
fn has_text(search: &str, rule: &str, stored: &Stored) -> bool {
    let has = |text: &str| text.to_lowercase().contains(search);
    search.is_empty()
        || has(rule)
        || stored.source().is_some_and(has)
        || stored.route().is_some_and(|route| {
            route.urls().any(|url| has(&url)) || route.settings().policies.iter().any(|policy| has(&policy.to_string()))
        })
}
