//! The rules of one origin.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use http::HeaderName;
use roo_route::policy::{PolicyName, Settings};
use roo_route::{Access, Origin, OriginSettings, Route, RuleKey};

use super::admitted_by::StrangerRule;
use super::entry::Neighbours;
use super::exceptions::Lifted;
use super::index::Index;
use super::policies::NamedPolicies;
use super::{Entry, inheritance, visits};

/// New routes for rules of one origin. `None` removes the rule.
pub(super) type Changes = BTreeMap<RuleKey, Option<Route>>;

/// All rules of one origin. Immutable, and never empty.
pub(crate) struct Rules {
    /// Sorted by key, so the root rule is the first.
    list: Vec<Rule>,
    pub(super) restricts_access: bool,
    /// Built before the table is served, if requests [need it](Rules::needs_index).
    index: OnceLock<Box<Index>>,
    accesses: OnceLock<Vec<[Access; 2]>>,
}

#[derive(Clone)]
pub(crate) struct Rule {
    pub(crate) entry: Arc<Entry>,
    /// The route as it was set, if it is served differently.
    written: Option<Arc<Route>>,
}

impl Rule {
    pub(crate) fn key(&self) -> &RuleKey {
        self.entry.key.as_ref().expect("the entries of a table have keys")
    }

    /// As served.
    pub(super) fn settings(&self) -> &Settings {
        self.entry.route.settings()
    }

    /// Its derived rule at `place`. A closed rule has none, and stays as it is.
    pub(super) fn derived(&self, place: usize) -> Rule {
        Rule { entry: self.entry.derived.get(place).unwrap_or(&self.entry).clone(), written: None }
    }

    pub(super) fn written(&self) -> &Route {
        self.written.as_deref().unwrap_or(&self.entry.route)
    }
}

/// A rule to serve, and its previous version.
struct Draft<'a> {
    key: &'a RuleKey,
    route: Cow<'a, Route>,
    previous: Option<&'a Rule>,
}

impl Rules {
    /// The rules after each key has been set to its route or removed; `None` if none is left. `https` is as in
    /// [`inheritance::of_rules`].
    pub(super) fn changed(
        before: Option<&Rules>,
        mut changes: Changes,
        https: &[Arc<Rules>],
        policies: &NamedPolicies,
    ) -> Option<Rules> {
        let mut drafts: Vec<_> =
            before.into_iter().flat_map(Rules::drafts).filter(|draft| !changes.contains_key(draft.key)).collect();
        drafts.extend(changes.iter_mut().filter_map(|(key, route)| {
            Some(Draft { key, route: Cow::Owned(route.take()?), previous: before.and_then(|rules| rules.get(key)) })
        }));
        drafts.sort_by_key(|draft| draft.key);
        (!drafts.is_empty()).then(|| Rules::build(drafts, https, policies))
    }

    /// The same rules after a change of the named policies, or of the host's HTTPS origins.
    pub(super) fn merged_again(&self, https: &[Arc<Rules>], policies: &NamedPolicies) -> Rules {
        Rules::build(self.drafts().collect(), https, policies)
    }

    /// The same rules, with the entries of `previous` for those that it serves in the same way.
    pub(super) fn renewed(&self, previous: &Rules) -> Rules {
        let is_same = |a: &Entry, b: &Entry| {
            a.route == b.route
                && a.neighbours == b.neighbours
                && a.foreign_identity == b.foreign_identity
                && a.derived_routes() == b.derived_routes()
        };
        let renew = |rule: &Rule| match previous.get(rule.key()) {
            Some(old) if is_same(&old.entry, &rule.entry) => Rule { entry: old.entry.clone(), ..rule.clone() },
            _ => rule.clone(),
        };
        Rules::of(self.list.iter().map(renew).collect())
    }

    /// The same rules with another [`Entry::foreign_identity`]; `None` if that changes none.
    pub(super) fn with_foreign_identity(&self, names_for: impl Fn(&Route) -> Box<[HeaderName]>) -> Option<Rules> {
        let mut changed = None;
        for (place, rule) in self.list.iter().enumerate() {
            let names = names_for(&rule.entry.route);
            if names != rule.entry.foreign_identity {
                let mut entry = Entry::new(rule.key(), rule.entry.route.clone(), Some(&rule.entry));
                entry.foreign_identity = names;
                entry.neighbours = rule.entry.neighbours.clone();
                let entry = entry.with_derived(rule.entry.derived_routes());
                changed.get_or_insert_with(|| self.list.clone())[place].entry = Arc::new(entry);
            }
        }
        changed.map(Rules::of)
    }

    fn drafts(&self) -> impl Iterator<Item = Draft<'_>> {
        self.list.iter().map(|rule| Draft {
            key: rule.key(),
            route: Cow::Borrowed(rule.written()),
            previous: Some(rule),
        })
    }

    fn build(drafts: Vec<Draft<'_>>, https: &[Arc<Rules>], policies: &NamedPolicies) -> Rules {
        let own: Vec<_> = drafts.iter().map(|draft| draft.route.origin_settings()).collect();
        let origin = OriginSettings::of_rules(drafts.iter().map(|draft| draft.key).zip(&own));
        let root = drafts.first().filter(|draft| draft.key.is_root());
        let closed = root.and_then(|root| root.route.origin_closed_reason()).map(str::to_owned);
        let mut named = BTreeMap::<_, Vec<PolicyName>>::new();
        for draft in &drafts {
            named.entry(&draft.key.path).or_default().extend_from_slice(&draft.route.settings().policies);
        }

        let neighbours = neighbours(&drafts, https, policies);
        let finish = |((draft, own), neighbours): ((Draft<'_>, _), _)| {
            let named = &named[&draft.key.path];
            draft.finish(own, &origin, closed.clone(), neighbours, (policies, named))
        };
        Rules::of(drafts.into_iter().zip(&own).zip(neighbours).map(finish).collect())
    }

    fn of(mut list: Vec<Rule>) -> Rules {
        // `collect` reuses the allocation of the drafts, which is 1.5 KiB for one rule.
        list.shrink_to_fit();
        let restricts_access = list.iter().any(|rule| rule.entry.route.restricts_access());
        Rules { list, restricts_access, index: OnceLock::new(), accesses: OnceLock::new() }
    }

    /// For each rule: what it restricts [by itself](NamedPolicies::own_access), and as it is served.
    pub(super) fn accesses(&self, policies: &NamedPolicies) -> &[[Access; 2]] {
        let both = |rule: &Rule| [policies.own_access(rule), rule.entry.route.access()];
        self.accesses.get_or_init(|| self.list.iter().map(both).collect())
    }

    /// The entry for all requests, if the origin has only a root rule without conditions.
    pub(crate) fn only(&self) -> Option<&Arc<Entry>> {
        let [rule] = &self.list[..] else { return None };
        let takes_all = rule.key().is_root() && rule.settings().matching.is_none() && rule.settings().weight.is_none();
        (takes_all && rule.entry.derived.is_empty() && !rule.entry.redirects_to_https()).then_some(&rule.entry)
    }

    /// A failover asks the index even about the only rule. TCP and UDP rules have no use for one.
    pub(super) fn needs_index(&self) -> bool {
        self.list[0].key().transport.is_none() && self.only().is_none_or(|entry| entry.standby.is_some())
    }

    #[cfg(test)]
    pub(crate) fn has_index(&self) -> bool {
        self.index.get().is_some()
    }

    #[inline]
    pub(crate) fn index(&self) -> &Index {
        self.index.get_or_init(|| Box::new(Index::new(&self.list)))
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.list[0].key().origin
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.list.iter().inspect(|_| visits::count())
    }

    pub(super) fn get(&self, key: &RuleKey) -> Option<&Rule> {
        visits::count();
        let found =
            self.list.binary_search_by(|rule| (&rule.key().path, &rule.key().name).cmp(&(&key.path, &key.name)));
        found.ok().map(|at| &self.list[at])
    }

    /// The entry that stands for the origin in handshakes. All entries have the same [`OriginSettings`].
    pub(crate) fn first(&self) -> &Arc<Entry> {
        &self.list[0].entry
    }

    pub(super) fn uses(&self, policy: &PolicyName) -> bool {
        self.list.iter().any(|rule| rule.written().settings().policies.contains(policy))
    }
}

/// One for each of `drafts`.
fn neighbours(drafts: &[Draft<'_>], https: &[Arc<Rules>], policies: &NamedPolicies) -> Vec<Option<Arc<Neighbours>>> {
    let rules: Vec<(&RuleKey, &Route)> = drafts.iter().map(|draft| (draft.key, &*draft.route)).collect();
    let mut inheritances = inheritance::of_rules(&rules, https, policies).into_iter();

    let all = StrangerRule::before_each(&rules).into_iter().map(|stranger_rules| {
        let inheritance = inheritances.next().flatten();
        (inheritance.is_some() || !stranger_rules.is_empty())
            .then(|| Arc::new(Neighbours { inheritance, stranger_rules }))
    });
    all.collect()
}

impl Draft<'_> {
    /// `own` are the settings of the origin that this rule has, and `origin` those that it is served with. `closed` is the
    /// reason for which the whole origin is closed.
    fn finish(
        self,
        own: &OriginSettings,
        origin: &OriginSettings,
        closed: Option<String>,
        neighbours: Option<Arc<Neighbours>>,
        (policies, named): (&NamedPolicies, &[PolicyName]),
    ) -> Rule {
        let conflict = own.conflict_with(origin).map(|field| {
            format!("its {} differs from that of another rule of the origin: use the same for all", field.path())
        });
        let inheritance = neighbours.as_ref().and_then(|neighbours| neighbours.inheritance.as_ref());
        let inherited = inheritance.and_then(|inheritance| inheritance.applied_to(&self.route));
        let route = inherited.as_ref().unwrap_or(&self.route);
        let closed = route.settings().closed.as_ref().map(ToString::to_string).or(closed).or(conflict);

        let version = |lifted: &Lifted| {
            let changed = match closed.clone() {
                Some(reason) => Some(self.route.to_closed(reason)),
                None => policies.merged(self.key, route, lifted).or_else(|| inherited.clone()),
            };
            let mismatch = changed.as_ref().unwrap_or(&self.route).check(self.key).err();
            mismatch.map(|mismatch| self.route.to_closed(mismatch.to_string())).or(changed)
        };

        let (lifted, mut others) = policies.lifted(self.key, named);
        let mut changed = version(&lifted);
        others.retain(|_| changed.as_ref().is_none_or(|served| served.settings().closed.is_none()));
        let derive = |other: Lifted| {
            // Lifting a policy must not close the rule.
            let route = version(&other).filter(|it| it.settings().closed.is_none() || other.len() <= lifted.len());
            (other, route.or_else(|| changed.clone()).unwrap_or_else(|| Route::clone(&self.route)))
        };
        let mut derived = Vec::from_iter(others.into_iter().map(derive));

        if own != origin {
            derived.iter_mut().for_each(|(_, route)| route.set_origin_settings(origin));
            changed.get_or_insert_with(|| Route::clone(&self.route)).set_origin_settings(origin);
        }

        let (served, written) = match changed {
            Some(served) => (Cow::Owned(served), Some(Arc::new(self.route.into_owned()))),
            None => (self.route, None),
        };
        let derived = (lifted, derived);
        let is_same = |entry: &Entry| std::ptr::eq(&entry.route, &*served) || entry.route == *served;
        let entry = match self.previous.map(|rule| &rule.entry) {
            Some(entry) if is_same(entry) && entry.neighbours == neighbours && entry.derived_routes() == derived => {
                entry.clone()
            }
            previous => {
                let mut entry = Entry::new(self.key, served.into_owned(), previous);
                entry.neighbours = neighbours;
                Arc::new(entry.with_derived(derived))
            }
        };
        Rule { entry, written }
    }
}
