//! Names below a wildcard that can have no certificate: each that is visited gets one of its own.
//!
//! Anybody can make up names, and CAs limit the certificates of a domain. So visits bring a few new names a week to each
//! domain, and names that nobody visits any more are let go.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// The names of one registered domain that were visited. Stored, so that all nodes serve and renew them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Visited {
    names: BTreeMap<String, Visits>,
}

/// When somebody came for a name, to the day.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Visits {
    #[serde(with = "timestamp")]
    first: Timestamp,
    #[serde(with = "timestamp")]
    last: Timestamp,
}

/// What a visit has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noted {
    /// The name is new.
    New,
    /// It was visited before, but not today.
    Again,
    /// Nothing that is worth to be stored.
    Nothing,
    /// The name would be new, and there were as many this week as there may be.
    Full,
}

impl Visited {
    /// The stored form, behind a version byte.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(self)
    }

    /// Reads any stored version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        record::decode(bytes)
    }

    /// The names that somebody has visited in the last 30 days.
    pub fn names(&self, now: Timestamp) -> impl Iterator<Item = &String> {
        self.names.iter().filter(move |(_, visits)| now.duration_since(visits.last) < KEPT).map(|(name, _)| name)
    }

    /// Takes note of a visit at `now`, if the name is known or fewer than `new_max` have come in the last seven days.
    pub fn note(&mut self, name: &str, new_max: usize, now: Timestamp) -> Noted {
        self.tidy(now);
        self.admit(name, new_max, now)
    }

    /// As [`note`](Self::note), but forgets no name, for a `now` that may be wrong.
    pub fn admit(&mut self, name: &str, new_max: usize, now: Timestamp) -> Noted {
        if self.names.contains_key(name) {
            return if self.keep(name, now) { Noted::Again } else { Noted::Nothing };
        }
        // Either way round: clocks may have been wrong.
        let is_new = |visits: &&Visits| now.duration_since(visits.first).abs() < WEEK;
        if self.names.values().filter(is_new).count() >= new_max {
            return Noted::Full;
        }
        self.names.insert(name.to_owned(), Visits { first: now, last: now });
        Noted::New
    }

    /// Takes note of a visit to a name that has a certificate, which counts as none of the new ones. Whether that is worth to be
    /// stored.
    pub fn keep(&mut self, name: &str, now: Timestamp) -> bool {
        match self.names.get_mut(name) {
            // Never back: of two clocks the one behind must not let a name go.
            Some(visits) if now.duration_since(visits.last) < DAY => return false,
            Some(visits) => visits.last = now,
            None => {
                let first = now.saturating_sub(WEEK).unwrap_or(now);
                self.names.insert(name.to_owned(), Visits { first, last: now });
            }
        }
        true
    }

    /// Lets a name go until its next visit, which counts as no new one. Whether that changes anything.
    pub fn let_go(&mut self, name: &str, now: Timestamp) -> bool {
        let long_ago = now.saturating_sub(KEPT).unwrap_or(now);
        let visits = self.names.get_mut(name).filter(|visits| visits.last > long_ago);
        visits.map(|visits| visits.last = long_ago).is_some()
    }

    /// Forgets who was let go long ago. Not at once: whoever comes back soon counts as no new one.
    fn tidy(&mut self, now: Timestamp) {
        self.names.retain(|_, visits| now.duration_since(visits.last) < KEPT * 2);
    }
}

const DAY: SignedDuration = SignedDuration::from_hours(24);
const WEEK: SignedDuration = SignedDuration::from_hours(7 * 24);
const KEPT: SignedDuration = SignedDuration::from_hours(30 * 24);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn day(day: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + day * 86_400).unwrap()
    }

    #[test]
    fn a_few_new_names_a_week_are_taken_in() {
        let mut visited = Visited::default();
        assert_eq!(visited.note("a.shop.example", 2, day(0)), Noted::New);
        assert_eq!(visited.note("b.shop.example", 2, day(3)), Noted::New);
        assert_eq!(visited.note("c.shop.example", 2, day(4)), Noted::Full);
        assert_eq!(visited.note("a.shop.example", 2, day(4)), Noted::Again);
        assert_eq!(visited.note("a.shop.example", 2, day(4)), Noted::Nothing);
        assert_eq!(visited.note("c.shop.example", 2, day(7)), Noted::New, "a week after the first");
        assert_eq!(visited.note("d.shop.example", 0, day(90)), Noted::Full);
    }

    #[test]
    fn who_is_not_visited_is_let_go() {
        let mut visited = Visited::default();
        visited.note("a.shop.example", 9, day(0));
        visited.note("b.shop.example", 9, day(0));
        assert!(visited.keep("a.shop.example", day(20)) && !visited.keep("a.shop.example", day(20)));
        let names = |visited: &Visited, at| visited.names(day(at)).cloned().collect::<Vec<_>>();
        assert_eq!(names(&visited, 29), ["a.shop.example", "b.shop.example"]);
        assert_eq!(names(&visited, 30), ["a.shop.example"]);
        assert_eq!(names(&visited, 50), Vec::<String>::new());
        assert_eq!(visited.note("b.shop.example", 0, day(50)), Noted::Again, "it was known a while ago");
        assert_eq!(visited.note("c.shop.example", 9, day(85)), Noted::New);
        assert_eq!(visited.names.len(), 2, "what was let go long ago is forgotten");
        assert!(visited.let_go("c.shop.example", day(85)) && !visited.let_go("c.shop.example", day(85)));
        assert_eq!((names(&visited, 85).len(), visited.note("c.shop.example", 0, day(86))), (0, Noted::Again));
    }

    #[test]
    fn what_is_served_already_takes_no_place() {
        let mut visited = Visited::default();
        assert!(visited.keep("a.shop.example", day(0)) && visited.keep("b.shop.example", day(0)));
        assert_eq!(visited.note("c.shop.example", 1, day(0)), Noted::New);
        assert_eq!(visited.names(day(0)).count(), 3);
    }

    #[test]
    fn wrong_clocks_neither_hold_places_nor_let_names_go() {
        let mut visited = Visited::default();
        assert_eq!(visited.note("a.shop.example", 1, day(1_000)), Noted::New);
        assert_eq!(visited.note("b.shop.example", 1, day(0)), Noted::New);
        assert!(!visited.keep("a.shop.example", day(0)));
        assert_eq!(visited.names(day(1)).count(), 2);
    }

    #[test]
    fn decodes_the_first_released_format() {
        let stored = br#"{"names":{"a.shop.example":{"first":"2026-01-02T03:04:05Z","last":"2026-02-02T03:04:05Z"}}}"#;
        let stored = [&[1], &stored[..]].concat();
        assert_eq!(Visited::decode(&stored).unwrap().encode(), stored);
    }
}
