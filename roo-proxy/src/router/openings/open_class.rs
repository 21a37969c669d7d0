//! Tells which open rules bypass the same protected rules of other hosts, so that a search can ask one for all.
//!
//! A class is a hash of all that [`second_names`](super::second_names) reads of an open rule and of its origin. It decides
//! only about warnings.

use std::hash::{BuildHasher, Hash, Hasher, RandomState};
use std::sync::LazyLock;

use super::backend_index::{backends, forwards_openly};
use crate::router::rules::{Rule, Rules};

/// Random, so that the writer of a route cannot choose its class.
static HASH_KEYS: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Equal for the root rules of `a.test` and `b.test`, if both lead to one application and both hosts protect `/admin`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct OpenClass(u64);

/// A hash of the rules of an origin that do not forward openly. They take paths away from its open rules.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Counterparts(u64);

impl OpenClass {
    pub(super) fn of(rule: &Rule, counterparts: Counterparts) -> OpenClass {
        let mut hasher = HASH_KEYS.build_hasher();
        (counterparts, &rule.key().path, rule.settings().changes_path()).hash(&mut hasher);
        Vec::from_iter(backends(rule)).hash(&mut hasher);
        hash_applications(rule, &mut hasher);
        OpenClass(hasher.finish())
    }
}

impl Counterparts {
    pub(super) fn of(rules: &Rules) -> Counterparts {
        let mut hasher = HASH_KEYS.build_hasher();
        for rule in rules.iter().filter(|rule| !forwards_openly(rule)) {
            (&rule.key().path, &rule.settings().matching).hash(&mut hasher);
            hash_applications(rule, &mut hasher);
        }
        Counterparts(hasher.finish())
    }
}

fn hash_applications(rule: &Rule, hasher: &mut impl Hasher) {
    let applications = rule.entry.route.applications();
    Vec::from_iter(applications.map(|it| (it.destination.backend(), it.path, it.is_standby))).hash(hasher);
}
