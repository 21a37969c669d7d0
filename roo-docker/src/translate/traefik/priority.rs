//! Traefik picks the matching router with the highest priority, and Roo the longest prefix. This makes them agree.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::budget::OBJECT;
use super::router::Router;
use super::terms::Term;

/// A term of a router at one origin.
pub(super) struct Candidate<'r, 'a> {
    pub(super) router: &'r Router<'a>,
    pub(super) term: Term,
    pub(super) restricts_access: bool,
    /// The rule has too many alternatives, so the term is a prefix that contains them all, and is closed.
    pub(super) is_too_complex: bool,
}

/// Returns the candidates that can win, each with conditions that leave out the requests of better routers at shorter prefixes.
/// `on_shadowed` is called with each other candidate and the candidate that takes all of its requests.
pub(super) fn resolve<'r, 'a>(
    mut candidates: Vec<Candidate<'r, 'a>>,
    mut on_shadowed: impl FnMut(&Candidate<'r, 'a>, &Candidate<'r, 'a>),
) -> Vec<Candidate<'r, 'a>> {
    // Among equal priorities Traefik's order is undefined.
    candidates.sort_by_key(|one| (Reverse(one.router.priority), !one.restricts_access, Reverse(one.term.prefix.len())));

    let left_paths: Vec<_> = (0..candidates.len()).map(|place| left_path(&candidates[place..])).collect();

    let mut winners = Vec::new();
    for (place, candidate) in candidates.iter().enumerate() {
        let earlier = candidates[..place].iter().zip(&left_paths);
        let better: Vec<_> = earlier.filter(|(other, _)| competes_with(other, candidate)).collect();

        // The better routers without conditions, each with the path that it leaves to this candidate. For example,
        // `PathPrefix(/api/)` may leave `/api` to `PathPrefix(/api)`.
        let covering: Vec<_> = better
            .iter()
            .filter(|(other, _)| other.term.conditions.is_empty())
            .map(|(other, left)| (other, left.filter(|_| candidate.term.may_match_bare_path_of(&other.term))))
            .collect();
        if let Some((winner, _)) = covering.iter().find(|(_, left)| left.is_none()) {
            on_shadowed(candidate, winner);
            continue;
        }

        let mut excluded = exclusions(candidate, better.iter().map(|(other, _)| *other));
        excluded.extend(left_paths[place].and_then(|_| candidate.term.extra_requests()));

        let mut term = candidate.term.clone();
        // Without this condition, the candidate's guard would also cover the upstream's paths below `/api/`.
        let only_path = covering.iter().find_map(|(_, left)| *left).map(|path| json!({ "exact": path }));
        term.conditions.extend(only_path.filter(|exact| !candidate.term.conditions.contains(exact)));
        term.conditions.extend((!excluded.is_empty()).then(|| json!({ "not": excluded })));
        winners.push(Candidate { term, ..*candidate });
    }
    winners
}

/// Whether `better`, which Traefik tries first, may take requests anywhere below the prefix of `candidate`.
fn competes_with(better: &Candidate<'_, '_>, candidate: &Candidate<'_, '_>) -> bool {
    // Between equals of two services, Roo's own rules for conflicts decide.
    let is_conflict = better.router.priority == candidate.router.priority
        && better.router.service != candidate.router.service
        && better.term == candidate.term;
    !std::ptr::eq(better.router, candidate.router) && better.term.contains(&candidate.term) && !is_conflict
}

/// The `match` objects of those `better` candidates that Roo would not try before `candidate`.
fn exclusions<'c>(candidate: &Candidate<'_, '_>, better: impl Iterator<Item = &'c Candidate<'c, 'c>>) -> Vec<Value> {
    // At the same prefix `roo.priority` orders the rules, unless it is equal.
    let is_passed_over = |other: &&Candidate<'_, '_>| {
        other.term.prefix != candidate.term.prefix || other.router.priority == candidate.router.priority
    };
    // The service that wrote the conditions pays for their copies.
    let is_paid = |other: &&Candidate<'_, '_>| other.router.budget.spend(OBJECT + other.term.cost()).is_some();
    better.filter(is_passed_over).filter(is_paid).filter_map(|other| other.term.to_match()).collect()
}

/// The path that the first candidate leaves to the others, which have lower priorities. In Roo, `PathPrefix(/api/)` also matches
/// `/api`. It must leave that path if a router that restricts access may get it in Traefik.
fn left_path<'c>(candidates: &'c [Candidate<'_, '_>]) -> Option<&'c String> {
    let (first, others) = candidates.split_first()?;
    let is_protecting = |other: &Candidate<'_, '_>| {
        other.restricts_access && !std::ptr::eq(other.router, first.router) && other.term.contains(&first.term)
    };
    first.term.bare.as_ref().filter(|_| others.iter().any(is_protecting))
}
