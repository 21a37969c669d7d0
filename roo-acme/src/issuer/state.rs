//! What a node remembers between looks at the schedule. All of it can be forgotten: the store knows better.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use crate::cert::Facts;
use crate::cert::inventory::{Inventory, Names};
use crate::cert::renewal::Renewal;
use crate::config::authority::Authority;
use crate::config::clock::Clock;
use crate::config::rate_limits::later;
use crate::issuer::dns_watch;
use crate::issuer::outcome::Outcome;
use crate::schedule::attempts::Attempts;
use crate::schedule::ca_selection::{Held, Scope};
use crate::schedule::queue::{Place, Queue};
use crate::schedule::request::Wishes;
use crate::schedule::wildcard::wildcard_above;
use crate::schedule::{Urgency, View, judge};

/// What a node remembers. Grows with the wanted names at most.
#[derive(Default)]
pub(crate) struct Memory {
    /// Whether names that are not wanted are to be looked after.
    pub(crate) retires: bool,
    pub(crate) clock: Clock,
    queue: Queue,
    /// The world as it was at the last look.
    seen: Option<World>,
    /// When that was, by our clock.
    seen_at: Option<Timestamp>,
    /// Names to be judged at the next look.
    changed: BTreeSet<String>,
    /// Certificates seen in the store that the inventory may not show yet, and when we saw them.
    fresh: BTreeMap<String, Facts>,
    fresh_since: Option<Instant>,
    attempts: BTreeMap<String, Attempts>,
    /// When to check the names that wait for a DNS switch; `None` if none does.
    watch_at: Option<Timestamp>,
    renewals: BTreeMap<String, Renewal>,
    /// CAs that do not tell when to renew, and until when they are not asked.
    silent: BTreeMap<String, Timestamp>,
    /// Names that wait for a CA's limits or pauses, and until when.
    holds: BTreeMap<String, Timestamp>,
    /// The [`World::terms`] of each name at the start of its last job. A hold ends when they change.
    terms: BTreeMap<String, (Option<Timestamp>, bool, bool)>,
    /// Rationed names without a certificate wait until then.
    rationed_from: Option<Timestamp>,
    /// When we looked first.
    since: Option<Timestamp>,
    /// Names that were not wanted when they were looked at, and when to look again.
    unused: BTreeMap<String, Timestamp>,
    /// Names of which something else than a certificate is kept, and when we asked for them.
    kept: BTreeSet<String>,
    kept_at: Option<Timestamp>,
    asked: BTreeSet<String>,
    /// Names already reported as impossible.
    reported: BTreeSet<String>,
}

/// What an issuer is told. A copy costs nothing.
#[derive(Clone, Default)]
pub(crate) struct World {
    pub(crate) wanted: Names,
    pub(crate) have: Inventory,
    pub(crate) wishes: Wishes,
}

impl World {
    /// The pending request for `name`, whether it is rationed, and whether an ACME CA issues for it.
    fn terms(&self, authority: &Authority, name: &str) -> (Option<Timestamp>, bool, bool) {
        (self.wishes.get(name).map(|wish| wish.at), self.wanted.is_rationed(name), authority.validates(name))
    }
}

impl Memory {
    /// Takes in how the world has changed; names that did not change are not looked at.
    pub(crate) fn look(&mut self, authority: &Authority, world: World) {
        let now = self.clock.now();
        self.seen_at = match self.seen_at.filter(|seen| later(now, CLOCK_STEP) < *seen) {
            Some(seen) => {
                tracing::info!(%now, before = %seen, "the clock was set back; checking all names again");
                *self = Self { retires: self.retires, clock: self.clock.clone(), ..Self::default() };
                Some(now)
            }
            None => self.seen_at.max(Some(now)),
        };
        self.since.get_or_insert(now);
        for name in &self.changed(now, &world) {
            self.judge(authority, name, &world);
        }
        self.seen = Some(world);
    }

    /// The names that may stand elsewhere than at the last look.
    fn changed(&mut self, now: Timestamp, world: &World) -> BTreeSet<String> {
        if self.fresh_since.is_some_and(|since| since.elapsed() > FRESH_FOR) {
            self.changed.extend(std::mem::take(&mut self.fresh).into_keys());
            self.fresh_since = None;
        }
        let mut changed = std::mem::take(&mut self.changed);
        changed.extend(self.queue.wake(now));
        match &self.seen {
            Some(seen) => {
                changed.extend(seen.wishes.keys().chain(world.wishes.keys()).cloned());
                let wanted = world.wanted.changed_since(seen.wanted.version());
                match wanted.zip(world.have.changed_since(seen.have.version())) {
                    Some((wanted, have)) => changed.extend(wanted.chain(have).cloned()),
                    None => changed.extend(self.all(world)),
                }
            }
            None => changed.extend(self.all(world)),
        }
        // What becomes of a wildcard matters to the names below it.
        if changed.iter().any(|name| name.starts_with("*.")) {
            let below = |name: &&String| wildcard_above(name).is_some_and(|wildcard| changed.contains(&wildcard));
            let below: Vec<String> = world.wanted.keys().filter(below).cloned().collect();
            changed.extend(below);
        }
        changed
    }

    /// Puts a name into its place.
    fn judge(&mut self, authority: &Authority, name: &str, world: &World) {
        let now = self.clock.now();
        self.tidy(authority, name, world, now);
        let bypasses_acme = matches!(authority, Authority::Acme(_)) && !authority.validates(name);
        let judged = judge(
            &View {
                now,
                authority,
                wanted: &world.wanted,
                have: &world.have,
                fresh: &self.fresh,
                attempts: &self.attempts,
                renewals: &self.renewals,
                silent: &self.silent,
                since: self.since.unwrap_or(now),
                unused: &self.unused,
                kept: &self.kept,
                retires: self.retires,
                asked: &self.asked,
                wishes: &world.wishes,
                holds: &self.holds,
            },
            name,
        );
        self.queue.put(name, judged.unwrap_or(Place::Nowhere));
        if bypasses_acme || judged == Ok(Place::Due(Urgency::Wished)) {
            self.queue.exempt(name);
        }
        if let Err(why) = judged
            && self.reported.insert(name.to_owned())
        {
            tracing::warn!(name, reason = %why, "no certificate can be ordered for this name");
        }
    }

    /// All names that anything is known of.
    fn all(&self, world: &World) -> BTreeSet<String> {
        let told = world.wanted.keys().chain(world.have.keys()).chain(world.wishes.keys());
        told.chain(self.queue.names()).chain(&self.kept).cloned().collect()
    }

    /// Whether there is work.
    pub(crate) fn is_due(&self) -> bool {
        self.queue.peek(self.clock.now(), &BTreeSet::new()).is_some() || self.is_watch_due()
    }

    pub(crate) fn is_watch_due(&self) -> bool {
        self.watch_at.is_some_and(|at| at <= self.clock.now())
    }

    /// The names that wait for a DNS switch. Schedules their next check.
    pub(crate) fn start_watch(&mut self) -> Vec<String> {
        let watched = self.attempts.iter().filter(|(_, attempts)| attempts.is_watched());
        let names: Vec<String> = watched.map(|(name, _)| name.clone()).collect();
        self.watch_at = (!names.is_empty()).then(|| later(self.clock.now(), dns_watch::INTERVAL));
        names
    }

    /// Forgets the failures of `names`, so that they are read from the store again.
    pub(crate) fn forget_attempts(&mut self, names: Vec<String>) {
        for name in names {
            self.attempts.remove(&name);
            self.changed.insert(name);
        }
    }

    /// The name to work on next, while others are `busy`.
    pub(crate) fn next(&mut self, authority: &Authority, busy: &BTreeSet<String>) -> Option<String> {
        let name = self.queue.next(self.clock.now(), busy)?;
        self.terms.extend(self.seen.as_ref().map(|world| (name.clone(), world.terms(authority, &name))));
        Some(name)
    }

    /// Puts a rationed new name back while their share of the CA's limits is used up. Returns whether it did.
    pub(crate) fn defer_rationed(&mut self, name: &str) -> bool {
        let is_new =
            self.seen.as_ref().is_some_and(|world| !world.have.contains_key(name) && !world.wishes.contains_key(name));
        let Some(until) = self.rationed_from.filter(|until| is_new && *until > self.clock.now()) else { return false };
        self.queue.put(name, Place::At(until));
        true
    }

    /// When there is work, if there is none now and nothing changes.
    pub(crate) fn wakes_at(&self) -> Option<Timestamp> {
        let now = self.clock.now();
        self.queue.wakes_at(now).into_iter().chain(self.watch_at.filter(|at| *at > now)).min()
    }

    /// Whether it is time to ask the store what is kept of names.
    pub(crate) fn wants_kept(&self, now: Timestamp) -> bool {
        let again = |at: Timestamp| at.saturating_add(KEPT_AGAIN).is_ok_and(|again| again <= now);
        self.kept_at.is_none_or(again)
    }

    /// Takes note of the names of which something is kept, and of those that are marked as not wanted.
    pub(crate) fn note_kept(&mut self, names: Vec<String>, marked: Vec<String>, now: Timestamp) {
        self.changed.extend(std::mem::take(&mut self.kept));
        self.changed.extend(names.iter().chain(&marked).cloned());
        self.kept = names.into_iter().collect();
        self.kept_at = Some(now);
        for name in marked {
            // Looked at now: the mark is taken back, or tells when to look again.
            self.unused.entry(name).or_insert(now);
        }
    }

    /// Takes note of the CAs that do not tell when to renew.
    pub(crate) fn note_silent(&mut self, authority: &Authority, silent: BTreeMap<String, Timestamp>) {
        if self.silent == silent {
            return;
        }
        self.silent = silent;
        let checks: Vec<String> = self.queue.checks().cloned().collect();
        let world = self.seen.clone().unwrap_or_default();
        for name in &checks {
            self.judge(authority, name, &world);
        }
    }

    /// A handshake waits for `name`.
    pub(crate) fn asked_for(&mut self, name: String) {
        if self.asked.len() < ASKED_MAX {
            self.changed.insert(name.clone());
            self.asked.insert(name);
        }
    }

    /// Takes note of what became of a job for `name`.
    pub(crate) fn note(&mut self, authority: &Authority, name: String, outcome: Outcome) {
        if name.starts_with("*.") {
            self.changed.insert(name.clone());
        }
        self.remember(name.clone(), outcome);
        let world = self.seen.clone().unwrap_or_default();
        self.judge(authority, &name, &world);
        // What the store shows may lag behind what was done: not again before the next look.
        if self.queue.is_due(&name) {
            self.queue.put(&name, Place::Nowhere);
            self.changed.insert(name);
        }
    }

    fn remember(&mut self, name: String, outcome: Outcome) {
        match outcome {
            Outcome::Current { facts, attempts, renewal } => {
                self.note_attempts(&name, attempts.map(|attempts| *attempts));
                self.unused.remove(&name);
                if let Some(renewal) = renewal {
                    self.renewals.insert(name.clone(), renewal);
                }
                self.note_facts(name, facts);
            }
            Outcome::Issued { facts } => {
                self.note_attempts(&name, None);
                self.renewals.remove(&name);
                self.unused.remove(&name);
                self.queue.hold_all(None);
                self.note_facts(name, Some(facts));
            }
            Outcome::Failed { attempts, pause_until } => {
                if pause_until.is_some() {
                    self.queue.hold_all(pause_until);
                }
                self.note_attempts(&name, Some(attempts));
            }
            Outcome::Held(held) => self.hold(name, &held),
            Outcome::Unused { look_at } => drop(self.unused.insert(name, look_at)),
            Outcome::Retired => {
                self.unused.remove(&name);
                self.kept.remove(&name);
                self.attempts.remove(&name);
            }
            Outcome::ClaimLost => {}
        }
    }

    fn note_facts(&mut self, name: String, facts: Option<Facts>) {
        if let Some(facts) = facts {
            self.fresh.insert(name, facts);
            self.fresh_since = Some(Instant::now());
        }
    }

    fn note_attempts(&mut self, name: &str, attempts: Option<Attempts>) {
        if attempts.as_ref().is_some_and(Attempts::is_watched) {
            self.watch_at.get_or_insert(later(self.clock.now(), dns_watch::INTERVAL));
        }
        match attempts {
            Some(attempts) => self.attempts.insert(name.to_owned(), attempts),
            None => self.attempts.remove(name),
        };
    }

    /// A name waits, and maybe others with it.
    fn hold(&mut self, name: String, held: &Held) {
        tracing::debug!(name, until = %held.until, why = held.why, "no order yet");
        match held.scope {
            Scope::Name => {}
            Scope::Rationed => self.rationed_from = Some(held.until),
            Scope::Domain => self.queue.hold_domain(&name, held.until, self.clock.now()),
            Scope::New => self.queue.hold_new(held.until),
            Scope::All => self.queue.hold_all(Some(held.until)),
        }
        // New names keep their place in the turn of domains.
        if held.scope == Scope::Name || !self.queue.is_new(&name) {
            self.holds.insert(name, held.until);
        }
    }

    /// Forgets what has no use any more.
    fn tidy(&mut self, authority: &Authority, name: &str, world: &World, now: Timestamp) {
        let (wanted, have) = (world.wanted.contains_key(name), world.have.get(name));
        let fresh = self.fresh.get(name);
        let shown = |fresh: &Facts| have.is_some_and(|have| have.not_before >= fresh.not_before);
        if fresh.is_some_and(|fresh| !wanted || shown(fresh)) {
            self.fresh.remove(name);
        }
        if !wanted {
            self.renewals.remove(name);
            self.reported.remove(name);
            self.terms.remove(name);
            if !world.wishes.contains_key(name) {
                self.attempts.remove(name);
            }
            if have.is_none() && !self.kept.contains(name) {
                self.unused.remove(name);
            }
        }
        if !wanted || have.is_some() {
            self.asked.remove(name);
        }
        let has_other_terms = || self.terms.get(name).is_some_and(|terms| *terms != world.terms(authority, name));
        if self.holds.get(name).is_some_and(|until| !wanted || *until <= now || has_other_terms()) {
            self.holds.remove(name);
        }
    }
}

/// A clock that is set back by more has told wrong times before.
const CLOCK_STEP: Duration = Duration::from_mins(1);

/// How long the inventory may lag behind the store before we believe it more than our memory.
const FRESH_FOR: Duration = Duration::from_secs(60);

/// How often to look for what was left behind of names.
const KEPT_AGAIN: Duration = Duration::from_hours(24);

/// Names that handshakes wait for; more than that is a flood, and order of service is lost anyway.
const ASKED_MAX: usize = 1024;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;
    use crate::Certificate;
    use crate::config::authority::AcmeConfig;
    use crate::schedule::failure::{Failure, FailureKind};

    fn failed(waits_hours: i64) -> Outcome {
        let retry_at = Timestamp::now().checked_add(jiff::SignedDuration::from_hours(waits_hours)).unwrap();
        let failure = Failure::new(String::new(), FailureKind::Refused, Some(retry_at));
        Outcome::Failed { attempts: Attempts::after_failure(None, &failure, Timestamp::now()), pause_until: None }
    }

    fn due(memory: &mut Memory, wanted: &[&str]) -> (Vec<String>, Option<Timestamp>) {
        let mut next = memory.seen.as_ref().map(|seen| seen.wanted.clone()).unwrap_or_default();
        let gone: Vec<String> = next.keys().filter(|name| !wanted.contains(&name.as_str())).cloned().collect();
        for name in gone {
            next.remove_mut(&name);
        }
        for name in wanted {
            next.insert_mut((*name).to_owned(), None);
        }
        memory.look(&Authority::Internal, World { wanted: next, ..World::default() });
        let mut busy = BTreeSet::new();
        while let Some(name) = memory.next(&Authority::Internal, &busy) {
            busy.insert(name);
        }
        (busy.into_iter().collect(), memory.wakes_at())
    }

    #[test]
    fn a_refusal_of_one_name_leaves_the_others_alone() {
        let mut memory = Memory::default();
        assert_eq!(due(&mut memory, &["a.example"]).0, ["a.example"]);
        memory.note(&Authority::Internal, "a.example".to_owned(), failed(1));
        assert_eq!(due(&mut memory, &["a.example", "b.example"]).0, ["b.example"]);
    }

    #[test]
    fn a_pause_holds_all_names_back() {
        let mut memory = Memory::default();
        let until = Timestamp::now().checked_add(jiff::SignedDuration::from_secs(60)).unwrap();
        let held = Held { until, scope: Scope::All, why: String::new() };
        memory.note(&Authority::Internal, "a.example".to_owned(), Outcome::Held(held));
        assert_eq!(due(&mut memory, &["a.example", "e.example"]), (Vec::new(), Some(until)));
    }

    #[test]
    fn the_internal_ca_waits_only_for_its_own_failures() {
        let public = Authority::from(AcmeConfig::lets_encrypt());
        let in_house = Authority::from(AcmeConfig { extra_roots_pem: Some(Vec::new()), ..AcmeConfig::lets_encrypt() });
        let until = Timestamp::now().checked_add(jiff::SignedDuration::from_hours(1)).unwrap();
        let held = |scope| Outcome::Held(Held { until, scope, why: String::new() });
        let refused = |pause_until| {
            let failure = Failure::new(String::new(), FailureKind::Refused, Some(until));
            let attempts = Attempts { at_acme: true, ..Attempts::after_failure(None, &failure, Timestamp::now()) };
            Outcome::Failed { attempts, pause_until }
        };
        let cases = [
            (&in_house, refused(None), true),
            (&in_house, refused(Some(until)), true),
            (&in_house, held(Scope::Name), true),
            (&in_house, held(Scope::Domain), true),
            (&in_house, held(Scope::New), true),
            (&in_house, held(Scope::All), true),
            (&public, held(Scope::Name), false),
            (&public, failed(1), false),
        ];
        for (number, (before, outcome, is_due)) in cases.into_iter().enumerate() {
            let (mut memory, mut world) = (Memory::default(), World::default());
            world.wanted.insert_mut("nas.lan".to_owned(), None);
            memory.look(before, world.clone());
            memory.next(before, &BTreeSet::new());
            memory.note(before, "nas.lan".to_owned(), outcome);
            memory.look(before, world.clone());
            assert!(!memory.is_due(), "case {number}");
            memory.judge(&public, "nas.lan", &world);
            assert_eq!(memory.is_due(), is_due, "case {number}");
        }
    }

    #[test]
    fn a_new_name_among_thousands_is_looked_at_alone() {
        let (mut memory, mut world) = (Memory::default(), World::default());
        for number in 0..5_000 {
            world.wanted.insert_mut(format!("{number}.example"), None);
        }
        memory.look(&Authority::Internal, world.clone());
        world.wanted.insert_mut("new.example".to_owned(), None);
        assert_eq!(memory.changed(Timestamp::now(), &world), BTreeSet::from(["new.example".to_owned()]));
    }

    #[test]
    fn what_a_clock_that_is_set_back_has_told_is_forgotten() {
        let ahead = Arc::new(AtomicBool::new(true));
        let told = ahead.clone();
        let year = jiff::SignedDuration::from_hours(365 * 24);
        let time =
            move || if told.load(Relaxed) { Timestamp::now().saturating_add(year).unwrap() } else { Timestamp::now() };
        let mut memory = Memory { clock: Clock::new(time), ..Memory::default() };
        assert_eq!(due(&mut memory, &["a.example"]).0, ["a.example"]);
        let failure = Failure::new(String::new(), FailureKind::Refused, None);
        let attempts = Attempts::after_failure(None, &failure, memory.clock.now());
        memory.note(&Authority::Internal, "a.example".to_owned(), Outcome::Failed { attempts, pause_until: None });
        assert!(due(&mut memory, &["a.example"]).0.is_empty());
        ahead.store(false, Relaxed);
        assert_eq!(due(&mut memory, &["a.example"]).0, ["a.example"]);
    }

    #[test]
    fn what_was_seen_in_the_store_is_not_due_although_the_inventory_lags() {
        let mut memory = Memory::default();
        let certificate = Certificate::decode(include_bytes!("../../fixtures/certificate-v1.record")).unwrap();
        let mut facts = certificate.facts();
        facts.authority = "internal".to_owned();
        facts.not_before = Timestamp::now();
        facts.not_after = Timestamp::now().checked_add(jiff::SignedDuration::from_hours(2000)).unwrap();
        assert_eq!(due(&mut memory, &["a.example"]).0, ["a.example"]);
        memory.note(&Authority::Internal, "a.example".to_owned(), Outcome::Issued { facts });
        assert!(due(&mut memory, &["a.example"]).0.is_empty());
        // Forgotten with the name itself.
        assert!(due(&mut memory, &[]).0.is_empty());
        assert_eq!(due(&mut memory, &["a.example"]).0, ["a.example"]);
    }
}
