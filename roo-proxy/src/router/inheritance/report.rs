//! Says what a rule inherits, and from which rules. No request depends on this.

use std::fmt;

use roo_route::{HostPattern, Restrictions, RuleKey, Scheme};

use super::https::{OnlyHttps, refuses_by_address};
use super::{Inherited, Reach};
use crate::router::choice::Choice;
use crate::router::index::Index;
use crate::router::rules::{Rule, Rules};
use crate::router::{Entry, RouteTable, RuleFinding};

/// What a rule has from another rule. As text, it continues a sentence that starts with the rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inheritance {
    /// The other rule.
    pub from: RuleKey,
    /// How the rule is served because of it.
    pub effect: InheritanceEffect,
    /// Whether that holds only for the requests that the other rule matches too.
    pub is_conditional: bool,
}

/// See [`Inheritance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InheritanceEffect {
    /// It has this login and these client lists of the other rule.
    Protected(Restrictions),
    /// It comes from labels, and asks for the client certificates of the wildcard above its host.
    ClientCertificates,
    /// It answers 503, because the other rule is closed.
    Closed,
    /// The fixed error of the other rule answers.
    Refused,
    /// It is an HTTP rule, and the other rule protects its requests over HTTPS.
    Redirected,
}

impl Inheritance {
    /// The top-level fields that the rule inherits.
    pub fn fields(&self) -> Vec<String> {
        match self.effect {
            InheritanceEffect::Protected(restrictions) => restrictions.names(),
            InheritanceEffect::ClientCertificates => vec!["client_tls".to_owned()],
            _ => Vec::new(),
        }
    }

    /// How to serve the rule as it is written. A way out of a list or a refusal must not drop an inherited login unnoticed.
    pub fn opt_out(&self) -> &'static str {
        match self.effect {
            InheritanceEffect::Protected(restrictions) if !restrictions.contains(Restrictions::AUTH) => {
                "if that is not wanted, give it a list of its own; no_inherit (roo.no-inherit=true or \
                 roo.routes.<name>.no-inherit=true) would also drop any login that it inherits"
            }
            InheritanceEffect::Refused => {
                "if that is not wanted, leave its path out of the refusing route with match.not; no_inherit \
                 (roo.no-inherit=true or roo.routes.<name>.no-inherit=true) would also drop any login or list that it inherits"
            }
            _ => "if it is public on purpose, set \"auth\": \"none\" (roo.auth=none or roo.routes.<name>.auth=none)",
        }
    }

    pub(crate) fn with_opt_out(&self) -> String {
        format!("{self}; {}", self.opt_out())
    }

    pub(in crate::router) fn finding(&self, key: &RuleKey) -> RuleFinding {
        RuleFinding { reveals: Some(self.from.clone()), ..RuleFinding::new(key, self, self.opt_out()) }
    }

    /// For a request that `from` refuses or redirects.
    pub(crate) fn of_request(from: &Entry, effect: InheritanceEffect) -> Option<Inheritance> {
        Some(Inheritance { from: from.key.clone()?, effect, is_conditional: true })
    }
}

impl fmt::Display for Inheritance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = &self.from;
        let fields = self.fields().join(", ");
        match self.effect {
            InheritanceEffect::Protected(_) if self.is_conditional => {
                write!(f, "keeps the protection of {from} ({fields}) for the requests that both match")
            }
            InheritanceEffect::Protected(_) | InheritanceEffect::ClientCertificates => {
                write!(f, "keeps the protection of {from} ({fields}), whose requests it takes")
            }
            InheritanceEffect::Closed => write!(f, "takes requests from {from}, which is closed and may be protected"),
            InheritanceEffect::Refused => write!(f, "does not serve the requests that {from} refuses"),
            InheritanceEffect::Redirected => write!(f, "redirects to HTTPS where {from} is protected"),
        }
    }
}

impl Inherited {
    pub(crate) fn report(&self) -> Inheritance {
        let effect = if self.source.is_closed() {
            InheritanceEffect::Closed
        } else {
            InheritanceEffect::Protected(self.restrictions)
        };
        Inheritance { from: self.source.key.clone(), effect, is_conditional: self.is_conditional }
    }
}

impl OnlyHttps<'_> {
    pub(crate) fn report(self) -> Option<Inheritance> {
        match self {
            OnlyHttps::Redirect(from) => Inheritance::of_request(from, InheritanceEffect::Redirected),
            OnlyHttps::Hidden(from) => Inheritance::of_request(from, InheritanceEffect::Refused),
        }
    }
}

impl Entry {
    pub(crate) fn inherited(&self) -> &[Inherited] {
        self.neighbours.as_ref().map_or(&[], |neighbours| &neighbours.inherited)
    }

    /// Tells the operator, at the first such request, why the rule is not served as it is written.
    pub(crate) fn log_inheritance<All: IntoIterator<Item = Inheritance>>(&self, all: impl FnOnce() -> All) {
        if !self.inheritance_log.is_first() {
            return;
        }

        let is_from_file = self.route.source.as_deref().is_some_and(|source| source.starts_with("apply:"));
        let import = if is_from_file { "; if it was imported from another proxy, import it again" } else { "" };
        for inheritance in all() {
            tracing::info!(route = %self.origin, "the route {}{import}", inheritance.with_opt_out());
        }
    }
}

impl RouteTable {
    /// What a rule inherits for all its requests, and then what it may inherit for some.
    pub fn inheritance(&self, key: &RuleKey) -> Vec<Inheritance> {
        let Some(rules) = self.rules_of(&key.origin).filter(|_| key.transport.is_none()) else { return Vec::new() };
        rules.get(key).map(|rule| rules.inheritance(rule)).unwrap_or_default()
    }

    /// The rules that may inherit a protection from the rule `key`: on its own host, and on the hosts below it if it is a wildcard's.
    pub fn heirs<'a>(&'a self, key: &'a RuleKey) -> Vec<&'a RuleKey> {
        let mut versions = self.entry(key).into_iter().flat_map(|entry| entry.versions());
        let passes_on = versions.any(|entry| entry.route.is_protected() || refuses_by_address(&entry.route));
        if !passes_on || key.transport.is_some() {
            return Vec::new();
        }

        let own = self.host(&key.origin.host).into_iter();
        let hosts = own.chain(self.hosts_below(&key.origin.host).map(|(_, routes)| routes));
        let mut heirs = Vec::new();
        for rules in hosts.flat_map(|routes| routes.origins()) {
            let inherits = |rule: &&Rule| rules.inheritance(rule).iter().any(|one| one.from == *key);
            heirs.extend(rules.iter().filter(inherits).map(Rule::key));
        }
        heirs
    }

    /// Whether a rule of the host restricts access or asks for client certificates, or may inherit from a wildcard.
    pub fn is_protected(&self, host: &HostPattern) -> bool {
        self.protected_hosts.contains_key(host)
    }
}

impl Rules {
    fn inheritance(&self, rule: &Rule) -> Vec<Inheritance> {
        let mut all: Vec<Inheritance> = rule.entry.inherited().iter().map(Inherited::report).collect();
        if let Some(from) = &self.client_ca_from {
            let effect = InheritanceEffect::ClientCertificates;
            all.push(Inheritance { from: RuleKey::clone(from), effect, is_conditional: false });
        }
        if rule.heir().is_some() && self.only().is_none() {
            let index = self.index();
            let choice = index.choice_of(&rule.entry);
            all.extend(choice.map(|choice| conditional(index, choice, rule)).unwrap_or_default());
            all.extend(choice.map(|choice| over_https(index, choice, rule)).unwrap_or_default());
        }
        all
    }
}

fn conditional(index: &Index, choice: &Choice, rule: &Rule) -> Vec<Inheritance> {
    let Some(mut heir) = rule.heir().filter(|_| choice.heirs.is_some()).cloned() else { return Vec::new() };
    let starts = choice.folded_starts();

    let mut found = Vec::new();
    for next in index.next_choices(choice, heir.reach, None).filter(|next| may_share_paths(&starts, next.choice)) {
        if next.is_refusal_above(choice) {
            found.extend(Inheritance::of_request(&next.choice.members[0].entry, InheritanceEffect::Refused));
        }

        // A source with conditions leaves other requests to the sources after it.
        let mut met = heir.clone();
        next.choice.sources.iter().for_each(|source| met.meet(source, next.position));
        if next.position.is_conditional {
            found.extend(met.inherited[heir.inherited.len()..].iter().map(Inherited::report));
        } else {
            heir = met;
        }
    }
    found
}

/// The HTTPS rules whose protection an HTTP rule lacks.
fn over_https(index: &Index, choice: &Choice, rule: &Rule) -> Vec<Inheritance> {
    let Some(https) = index.https.as_ref().filter(|_| rule.key().origin.scheme == Scheme::Http) else {
        return Vec::new();
    };
    if index.http_request(choice, &rule.entry, None).is_none() {
        return Vec::new();
    }

    let starts = choice.folded_starts();
    let own = rule.heir().map_or(Restrictions::empty(), |heir| heir.own_restrictions(&rule.entry));
    let has_full_reach = choice.reach == Some(Reach::All);

    let on_other_ports = index.other_https.iter().flat_map(|rules| &rules.index().choices);
    let on_other_ports = on_other_ports.filter(|other| has_full_reach && other.shares_application_with(choice));

    let mut found = Vec::new();
    for other in https.index().choices.iter().chain(on_other_ports).filter(|other| may_share_paths(&starts, other)) {
        let first = &other.members[0];
        let tls = &first.entry.route.client_tls;
        let needs_certificate = has_full_reach && tls.ca.is_some() && !tls.optional;
        let is_stricter = choice.versions().zip(other.versions()).any(|(mine, theirs)| {
            !mine.members[0].access.is_as_strict_in(&theirs.members[0].access, Restrictions::all() - own)
        });

        if needs_certificate || is_stricter || first.may_hide_protection() {
            let entries = other.members.iter().map(|member| &member.entry);
            found.extend(entries.filter_map(|entry| Inheritance::of_request(entry, InheritanceEffect::Redirected)));
        } else if has_full_reach && other.denies && !own.refuses_strangers() {
            found.extend(Inheritance::of_request(&first.entry, InheritanceEffect::Refused));
        }
    }
    found
}

/// False only if the paths start differently, as `/api/` and `^/(admin|login)` do.
fn may_share_paths(starts: &[String], other: &Choice) -> bool {
    let overlap = |own: &String, theirs: &String| own.starts_with(theirs.as_str()) || theirs.starts_with(own.as_str());
    other.folded_starts().iter().any(|theirs| starts.iter().any(|own| overlap(own, theirs)))
}
