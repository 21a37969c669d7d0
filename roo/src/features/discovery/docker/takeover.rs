//! Passes an origin that several services claim from one that is down to one with running tasks.

use std::collections::BTreeMap;

use roo_docker::{Claim, LabelRoute, Service, Snapshot};

/// The new holders, by rule. `holder` names the service that has a rule now.
pub(super) fn successors<'a, 'h, T>(
    snapshot: &Snapshot,
    claims: &[Claim<'a, T>],
    holder: impl Fn(&LabelRoute) -> Option<&'h str>,
) -> BTreeMap<String, &'a str> {
    let mut by_origin: BTreeMap<String, Vec<&Claim<'a, T>>> = BTreeMap::new();
    for claim in claims {
        by_origin.entry(claim.route.rule()).or_default().push(claim);
    }
    let successor = |claims: &[&Claim<'a, T>]| {
        let valid = || claims.iter().filter(|claim| claim.wish.is_some());
        let current =
            claims.iter().find(|claim| holder(claim.route) == Some(claim.service)).or_else(|| valid().next())?;
        let is_down = backends(snapshot, current).iter().all(|service| service.is_some_and(|service| service.is_down));
        let serves = |claim: &&&Claim<'a, T>| {
            backends(snapshot, claim).iter().any(|service| service.is_none_or(Service::is_running))
        };
        valid().filter(|_| is_down).find(serves).map(|claim| claim.service)
    };
    let contested = by_origin.into_iter().filter(|(_, claims)| claims.len() > 1);
    contested.filter_map(|(origin, claims)| Some((origin, successor(&claims)?))).collect()
}

/// The services that would get the requests; `None` for a destination outside the swarm. A service without replicas
/// may exist only to carry labels that point elsewhere.
fn backends<'s, T>(snapshot: &'s Snapshot, claim: &Claim<'_, T>) -> Vec<Option<&'s Service>> {
    let find = |name: &str| snapshot.services.iter().find(|service| service.name.eq_ignore_ascii_case(name));
    match claim.wish {
        Some(_) => claim.route.to.iter().map(|target| find(&target.service()?)).collect(),
        None => vec![find(claim.service)],
    }
}
