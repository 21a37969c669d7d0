//! A rule without a login takes the login of the next rule that also matches the request and has one. The same holds for
//! each client list. The next rules are the later ones of its origin, and then those of the wildcard above its host.
//!
//! `/` has an allow list, `^/api/(admin|users)` has a password, and `/api/` has only a destination:
//! - `/api/status` needs a listed address.
//! - `/api/users` needs the password too.
//! - With `"auth": "none"` or `no_inherit` on `/api/`, neither needs anything.
//!
//! A rule that inherits is an *heir*, and a rule with a login or a list is a *source*. A rule that only redirects or has a
//! fixed response is no heir, since it reaches no application. Policies with `hosts` are not passed on, since they cover
//! each rule by themselves.
//!
//! These rules are frozen: `docs/internals/decisions.md` says why.
//!
//! | module | decides |
//! |---|---|
//! | [`unconditional`] | what an heir takes for all its requests, when its origin is built |
//! | [`conditional`] | what it takes for one request from sources with conditions |
//! | [`login_services`] | whether a rule is exempt from the login of its wildcard |
//! | [`refusals`] | whether the fixed error of a shorter prefix holds for a request |
//! | [`https`] | whether HTTPS protects or hides what a request asks for over HTTP |
//! | [`report`] | what logs, `roo route show` and the dashboard say |
//! | [`wildcard_findings`] | what `roo doctor` says about hosts below a wildcard |
//!
//! `tests/behaviour/paths/model` has the same rule as one slow function, and compares the router with it.

pub(super) mod conditional;
pub(crate) mod https;
mod login_services;
mod memo;
mod refusals;
pub(crate) mod report;
pub(super) mod unconditional;
mod wildcard_findings;

use std::borrow::Cow;
use std::sync::Arc;

use roo_route::policy::PolicyName;
use roo_route::{Restrictions, Route, RuleKey};

use self::login_services::LoginServices;
use super::Entry;
use super::exceptions::Lifted;
use super::policies::NamedPolicies;

/// The `source` of what `roo apply --from traefik` writes, unless the set has another name.
pub(super) const TRAEFIK_FILE: &str = "apply:traefik";

/// The default sets of all imports. Their routes count as `translated`, since earlier releases stored them without that field.
const UNMARKED_IMPORTS: [&str; 3] = ["apply:nginx", "apply:caddy", TRAEFIK_FILE];

/// What a rule passes on: the login and the lists that it has by itself or by the policies that it names.
#[derive(PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) key: RuleKey,
    /// Only the rule's login, its lists and the names of its policies.
    written: Route,
    /// The same with those policies merged in. `None` if the rule is closed, and may be protected once it is repaired.
    merged: Option<Route>,
    restrictions: Restrictions,
    is_from_traefik_file: bool,
    login_services: LoginServices,
}

impl Source {
    /// `merged` is the rule's [own document](NamedPolicies::own_document), unless it is closed.
    fn of(key: &RuleKey, written: &Route, merged: Option<&Route>) -> Option<Arc<Source>> {
        let restrictions = merged.map(Route::restrictions).unwrap_or_default();
        let is_protected =
            if merged.is_some() { !restrictions.is_empty() } else { written.may_be_protected_when_open() };
        if !is_protected {
            return None;
        }

        let mut own = only_restrictions(written);
        own.settings_mut().policies.clone_from(&written.settings().policies);
        Some(Arc::new(Source {
            key: key.clone(),
            written: own,
            merged: merged.map(only_restrictions),
            restrictions,
            is_from_traefik_file: written.source.as_deref() == Some(TRAEFIK_FILE),
            login_services: merged.map(LoginServices::of).unwrap_or_default(),
        }))
    }

    fn is_closed(&self) -> bool {
        self.merged.is_none()
    }

    /// The policies that the rule names. Their exceptions hold for its heirs too.
    pub(super) fn policies(&self) -> &[PolicyName] {
        &self.written.settings().policies
    }

    /// What the rule asks of a request that the `lifted` policies except. `None` if it is closed.
    fn without(&self, lifted: &Lifted, policies: &NamedPolicies) -> Option<Cow<'_, Route>> {
        let merged = self.merged.as_ref()?;
        let is_lifted = |name: &PolicyName| lifted.iter().any(|exceptions| exceptions.policy == *name);
        if !self.policies().iter().any(is_lifted) {
            return Some(Cow::Borrowed(merged));
        }

        let mut written = self.written.clone();
        written.settings_mut().policies.retain(|name| !is_lifted(name));
        Some(policies.own_document(&self.key, &written).map_or(Cow::Borrowed(merged), Cow::Owned))
    }
}

fn only_restrictions(route: &Route) -> Route {
    let mut only = Route::default();
    only.copy_restrictions(route, Restrictions::all());
    only
}

/// What an heir has from one source.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Inherited {
    pub(crate) source: Arc<Source>,
    /// Empty if the source is closed, which closes the heir too.
    pub(crate) restrictions: Restrictions,
    /// Whether the source matches only some of the heir's requests.
    pub(crate) is_conditional: bool,
}

/// The `written` route with what it has `inherited`, for a request that the `lifted` policies except.
pub(super) fn applied(written: &Route, inherited: &[Inherited], lifted: &Lifted, policies: &NamedPolicies) -> Route {
    let mut route = written.clone();
    for one in inherited {
        match one.source.without(lifted, policies) {
            Some(asked) => route.copy_restrictions(&asked, one.restrictions),
            None => return written.to_closed(format!("it {}", one.report().with_opt_out())),
        }
    }
    route
}

/// How a rule takes part in inheritance.
#[derive(Clone)]
pub(super) struct Role {
    pub(super) source: Option<Arc<Source>>,
    /// `None` if it inherits from no later rule.
    pub(super) heir: Option<Heir>,
    /// Whether it is the main rule of those that share their requests by weight.
    pub(super) is_main: bool,
}

/// A rule that inherits, and what it has found so far.
#[derive(Clone)]
pub(super) struct Heir {
    pub(super) reach: Reach,
    /// Its own restrictions, and those in `inherited`.
    has: Restrictions,
    /// What it never takes from the wildcard above:
    /// - What policies with `hosts` give only its own host. A second password would close the rule.
    /// - The login, if the rule serves the wildcard's login service. Nobody could log in otherwise.
    not_from_wildcard: Restrictions,
    is_private_by_host: bool,
    inherited: Vec<Inherited>,
}

/// Which rules an heir inherits from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    All,
    /// Only logins and lists on its own host. The other proxy, whose route this is, has no wildcard above it, and passes no
    /// refusal down.
    OwnHost,
    /// As `OwnHost`, and not from the routers of Traefik's file: in Traefik, a label's router has only its own middlewares.
    OwnHostWithoutTraefik,
}

impl Reach {
    pub(super) fn of(route: &Route) -> Reach {
        let source = route.source.as_deref().unwrap_or_default();
        let is_import = UNMARKED_IMPORTS.contains(&source) || *route.translated && source.starts_with("apply:");
        if is_import {
            Reach::OwnHost
        } else if *route.translated {
            Reach::OwnHostWithoutTraefik
        } else {
            Reach::All
        }
    }

    fn includes(self, source: &Source) -> bool {
        !(self == Reach::OwnHostWithoutTraefik && source.is_from_traefik_file)
    }
}

/// Where a source is, seen from an heir.
#[derive(Clone, Copy)]
struct Position {
    is_wildcard: bool,
    is_conditional: bool,
}

impl Position {
    const OWN_ORIGIN: Position = Position { is_wildcard: false, is_conditional: false };
    const WILDCARD: Position = Position { is_wildcard: true, is_conditional: false };
}

impl Heir {
    /// Takes what it still lacks from the next source that matches.
    fn meet(&mut self, source: &Arc<Source>, position: Position) {
        let is_closed = self.inherited.last().is_some_and(|last| last.source.is_closed());
        if is_closed || !self.reach.includes(source) {
            return;
        }

        let restrictions = source.restrictions - self.has_against(position);
        // A typo in the labels of a protected service must not open the paths below it.
        let closes = source.is_closed() && !self.has.refuses_strangers() && !self.is_private_by_host;
        if closes || !restrictions.is_empty() {
            self.has |= restrictions;
            let is_conditional = position.is_conditional;
            self.inherited.push(Inherited { source: source.clone(), restrictions, is_conditional });
        }
    }

    /// What `entry`, a version of this rule, has without the policies of its host.
    fn own_restrictions(&self, entry: &Entry) -> Restrictions {
        self.has | entry.inherited().iter().map(|one| one.restrictions).collect::<Restrictions>()
    }

    fn has_against(&self, position: Position) -> Restrictions {
        if position.is_wildcard { self.has | self.not_from_wildcard } else { self.has }
    }
}
