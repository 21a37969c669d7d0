//! Splits a rule, for one host, into alternatives that each have a path prefix and conditions.

use roo_import::condition::Literal;
use serde_json::{Value, json};

use super::budget::{self, Budget, STEP};
use super::rule::{Rule, prefix_of};

/// The alternatives of one rule for one host.
const TERMS_MAX: usize = 256;

/// Requests below `prefix` for which all `conditions` hold.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Term {
    /// With a slash at both ends.
    pub(super) prefix: String,
    /// `match` objects of the route document.
    pub(super) conditions: Vec<Value>,
    /// The path of the prefix without its final slash, if the rule wrote that slash: Roo's prefix matches it, and Traefik's does not.
    pub(super) bare: Option<String>,
    /// The other alternatives of the rule that may match the bare path, as in `PathPrefix(/api/) || Path(/api) && Method(PUT)`.
    bare_alternatives: Vec<Value>,
}

impl Term {
    pub(super) fn at(prefix: Option<&String>, conditions: Vec<Value>) -> Self {
        Self {
            prefix: prefix.map_or("/", String::as_str).to_owned(),
            conditions,
            bare: None,
            bare_alternatives: Vec::new(),
        }
    }

    /// Whether all of `other`'s paths are below this prefix.
    pub(super) fn contains(&self, other: &Self) -> bool {
        other.prefix.starts_with(&self.prefix)
    }

    /// Whether this term may match the [bare path](Term::bare) of `other` in Traefik, as `Path(/api)` does for `PathPrefix(/api/)`.
    pub(super) fn may_match_bare_path_of(&self, other: &Self) -> bool {
        let may_match_own = self.bare.is_none() || !self.bare_alternatives.is_empty();
        other.bare.is_some() && may_match_own && self.prefix == other.prefix
    }

    /// A `match` object for the requests for the [bare path](Term::bare) that this term does not get in Traefik.
    pub(super) fn extra_requests(&self) -> Option<Value> {
        let mut requests = json!({ "exact": self.bare.as_ref()? });
        if !self.bare_alternatives.is_empty() {
            requests["not"] = json!(self.bare_alternatives);
        }
        Some(requests)
    }

    /// The term as one `match` object without the [extra requests](Term::extra_requests); `None` if every request matches.
    fn to_exact_match(&self) -> Option<Value> {
        let Some(bare) = &self.bare else { return self.to_match() };
        all(std::iter::once(below(bare)).chain(self.conditions.iter().cloned()).collect())
    }

    /// Whether Traefik gives this term every request for `path`, which is its prefix without the final slash.
    fn always_matches(&self, path: &str) -> bool {
        self.bare.is_none() && self.conditions.iter().all(|condition| *condition == json!({ "exact": path }))
    }

    /// The cost of copying it.
    pub(super) fn cost(&self) -> usize {
        self.prefix.len() + budget::cost(&self.conditions)
    }

    fn and(&self, other: &Self, budget: &Budget) -> Option<Self> {
        let longer = [(self, other), (other, self)].into_iter().find(|(outer, inner)| outer.contains(inner))?.1;
        budget.spend(size_of::<Self>() + self.cost() + other.cost())?;
        let bare =
            [self, other].into_iter().filter(|term| term.prefix == longer.prefix).find_map(|term| term.bare.clone());
        let conditions = [&self.conditions[..], &other.conditions].concat();
        Some(Self { conditions, bare, ..longer.clone() })
    }

    /// The term as one `match` object; `None` if every request matches.
    pub(super) fn to_match(&self) -> Option<Value> {
        let prefix = (self.prefix != "/").then(|| json!({ "prefix": self.prefix }));
        all(prefix.into_iter().chain(self.conditions.iter().cloned()).collect())
    }
}

/// One `match` object that holds if all of these do.
pub(super) fn all(mut conditions: Vec<Value>) -> Option<Value> {
    if conditions.len() > 1 { Some(json!({ "all": conditions })) } else { conditions.pop() }
}

/// A `match` object for the paths below `path`, without `path` itself.
fn below(path: &str) -> Value {
    json!({ "prefix": format!("{path}/"), "not": [{ "exact": path }] })
}

/// Replaces each object of [`below`] that `condition` excludes by a regular expression with the same paths.
///
/// The proxy also applies a guard to the path with and without a final slash, unless the guard's rule excludes that spelling. A
/// guard for `/api` must not claim `/api/`, so it needs `not` with the expression. A guard for `/api/` must not claim `/api`, so it
/// needs `not` with `exact`.
pub(super) fn exclude_by_regex(condition: &mut Value, is_excluded: bool) {
    let path = condition["prefix"].as_str().and_then(|prefix| prefix.strip_suffix('/'));
    if let Some(path) = path.filter(|path| is_excluded && *condition == below(path)) {
        *condition = json!({ "regex": format!("^{}/", regex::escape(path)) });
        return;
    }

    for (operator, is_excluded) in [("all", is_excluded), ("any", is_excluded), ("not", !is_excluded)] {
        for inner in condition.get_mut(operator).and_then(Value::as_array_mut).into_iter().flatten() {
            exclude_by_regex(inner, is_excluded);
        }
    }
}

/// How `PathPrefix(/admin)` treats `/admin.php`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Prefixes {
    /// No match, as in Roo.
    BySegment,
    /// A match, as in Traefik: otherwise the request would bypass the router's protection.
    ByText,
}

/// The alternatives of `rule` for `host`, a name or a wildcard. `None` if there are too many.
pub(super) fn of(rule: &Rule, host: &str, prefixes: Prefixes, budget: &Budget) -> Option<Vec<Term>> {
    budget.spend(match rule {
        Rule::HostRegex(_) => host.len() * STEP,
        Rule::Path(path) => STEP + path.text.len(),
        _ => STEP,
    })?;

    let when = |holds: bool| if holds { vec![Term::at(None, Vec::new())] } else { Vec::new() };
    let terms = match rule {
        Rule::Host(name) => when(name == host || name.strip_prefix("*.").is_some_and(|parent| is_child(host, parent))),
        Rule::HostRegex(pattern) => when(pattern.matches(host)),
        Rule::Path(path) if prefix_of(path).is_some() => of_path(path, prefixes),
        Rule::Path(_) | Rule::Regex(_) | Rule::Field(..) | Rule::Unknown(_) => {
            vec![Term::at(None, vec![rule.to_match()])]
        }
        Rule::Any(rules) => {
            let each = rules.iter().map(|rule| of(rule, host, prefixes, budget));
            each.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect()
        }
        Rule::All(rules) => rules.iter().try_fold(when(true), |terms, rule| {
            let more = of(rule, host, prefixes, budget)?;
            budget.spend(terms.len() * more.len() * STEP)?;
            let both = terms.iter().flat_map(|term| more.iter().filter_map(|other| term.and(other, budget)));
            Some(both.take(TERMS_MAX + 1).collect::<Vec<_>>()).filter(|both| both.len() <= TERMS_MAX)
        })?,
        // An excluded prefix is excluded by text, so that the router never gets more than in Traefik.
        Rule::Not(rule) => {
            // A router with a login and `!PathPrefix(/api/)` must ask for that login at `/api`.
            let to_match = match prefixes {
                Prefixes::ByText => Term::to_exact_match,
                Prefixes::BySegment => Term::to_match,
            };
            match of(rule, host, Prefixes::ByText, budget)?.iter().map(to_match).collect::<Option<Vec<_>>>() {
                None => when(false),
                Some(excluded) if excluded.is_empty() => when(true),
                Some(excluded) => vec![Term::at(None, vec![json!({ "not": excluded })])],
            }
        }
    };

    budget.spend(terms.iter().map(Term::cost).sum())?;
    (terms.len() <= TERMS_MAX).then_some(terms)
}

fn of_path(path: &Literal, prefixes: Prefixes) -> Vec<Term> {
    let (prefix, written) = (prefix_of(path).flatten(), &path.text);
    let (whole, text) = (Term::at(prefix.as_ref(), Vec::new()), prefix.as_deref().map(|it| it.trim_end_matches('/')));
    let starts = |text: &str, end: &str| {
        let parent = format!("{}/", text.rsplit_once('/').unwrap_or_default().0);
        Term::at(Some(&parent), vec![json!({ "regex": format!("^{}{end}", regex::escape(text)) })])
    };
    match text {
        _ if path.is_whole => vec![Term { conditions: vec![json!({ "exact": written })], ..whole }],
        _ if written.ends_with('/') => vec![Term { bare: text.map(str::to_owned), ..whole }],
        Some(text) if prefixes == Prefixes::ByText => vec![whole, starts(text, "[^/]")],
        // Nobody means `/wp-` as a whole segment.
        Some(text) if written.ends_with(['-', '_', '.']) => vec![starts(text, "")],
        _ => vec![whole],
    }
}

fn is_child(host: &str, parent: &str) -> bool {
    host.split_once('.').is_some_and(|(_, rest)| rest == parent)
}

/// Combines the terms that have the same prefix into one.
pub(super) fn by_prefix(mut terms: Vec<Term>) -> Vec<Term> {
    terms.sort_by(|a, b| a.prefix.cmp(&b.prefix));
    terms.chunk_by(|a, b| a.prefix == b.prefix).map(combine).collect()
}

/// One term that matches if any of `same` does. All of these terms have one prefix.
fn combine(same: &[Term]) -> Term {
    if let [only] = same {
        return only.clone();
    }
    let alternatives: Option<Vec<Value>> = same.iter().map(|term| all(term.conditions.clone())).collect();
    let conditions = alternatives.map(|any| json!({ "any": any })).into_iter().collect();
    let combined = Term::at(Some(&same[0].prefix), conditions);

    // `PathPrefix(/api/) || Path(/api)` has no bare path, because Traefik gives it every request for `/api`.
    let bare = same.iter().find_map(|term| term.bare.clone());
    let Some(bare) = bare.filter(|bare| !same.iter().any(|term| term.always_matches(bare))) else { return combined };
    let without_slash = same.iter().filter(|term| term.bare.is_none());
    let bare_alternatives = without_slash.filter_map(|term| all(term.conditions.clone())).collect();
    Term { bare: Some(bare), bare_alternatives, ..combined }
}
