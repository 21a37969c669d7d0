#![allow(clippy::unwrap_used)]

use jiff::Timestamp;
use proptest::prelude::*;

use super::attempts::Attempts;
use super::failure::{ERROR_BYTES_MAX, FailedAttempt, Failure, FailureKind, one_line};
use super::request::Wish;
use crate::config::challenge::Challenge;

fn failure(kind: FailureKind) -> Failure {
    Failure::new("no route to host".to_owned(), kind, None)
}

fn seconds_until_next(attempts: &Attempts) -> i64 {
    attempts.next_at.as_second() - attempts.last_at.as_second()
}

#[test]
fn an_outage_does_not_lengthen_the_waits_for_refusals() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let mut attempts = None;
    for _ in 0..50 {
        let failure = failure(FailureKind::Unreachable);
        attempts = Some(Attempts::after_failure(attempts.as_ref(), &failure, now));
    }
    assert_eq!(seconds_until_next(attempts.as_ref().unwrap()), 15 * 60);
    let refused = failure(FailureKind::Refused);
    let attempts = Attempts::after_failure(attempts.as_ref(), &refused, now);
    assert_eq!(seconds_until_next(&attempts), 30);
    assert_eq!((attempts.failures, attempts.refusals), (51, 1));
}

#[test]
fn another_kind_of_challenge_follows_soon_but_only_once() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let by = |challenge| {
        let failure = Failure { challenge: Some(challenge), ..failure(FailureKind::Refused) };
        FailedAttempt { challenge_types: 2, ..FailedAttempt::new(failure, now, 0.0) }
    };
    let first = Attempts::after(None, &by(Challenge::Http01));
    assert_eq!((seconds_until_next(&first), first.challenge), (5, Some(Challenge::Http01)));
    let second = Attempts::after(Some(&first), &by(Challenge::TlsAlpn01));
    assert_eq!((seconds_until_next(&second), second.challenge), (150, Some(Challenge::TlsAlpn01)));
    // What is no failure of a challenge does not forget it.
    let third = Attempts::after_failure(Some(&second), &failure(FailureKind::Unreachable), now);
    assert_eq!(third.challenge, Some(Challenge::TlsAlpn01));
    assert_eq!(Attempts::decode(&third.encode()).unwrap(), third);
}

#[test]
fn a_ca_is_left_after_a_few_failures_or_at_once_when_it_refuses() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let (here, there) = ("https://a.example/d", "https://b.example/d");
    let at = |ca: &str, kind| Failure { ca: Some(ca.to_owned()), ..failure(kind) };
    let held = |attempts: &Attempts, ca| attempts.held_until(ca).map(|until| until.as_second() - now.as_second());
    let mut attempts = Attempts::after_failure(None, &failure(FailureKind::Refused), now);
    assert_eq!(held(&attempts, here), None, "that was the name's own fault");
    for expected in [0, 0, 20] {
        attempts = Attempts::after_failure(Some(&attempts), &at(here, FailureKind::Unreachable), now);
        assert_eq!((held(&attempts, here), held(&attempts, there)), (Some(expected), None));
    }
    attempts = Attempts::after_failure(Some(&attempts), &at(there, FailureKind::Refused), now);
    assert_eq!((held(&attempts, here), held(&attempts, there)), (Some(20), Some(150)));
    assert_eq!(Attempts::decode(&attempts.encode()).unwrap(), attempts);
}

#[test]
fn a_clock_that_was_ahead_holds_nobody_back_for_longer_than_the_failure_did() {
    let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).unwrap();
    let ahead = at(400 * 86_400);
    let refused = Failure { ca: Some("https://a.example/d".to_owned()), ..failure(FailureKind::Refused) };
    let written = Attempts::after_failure(None, &refused, ahead);
    let read = Attempts::decode(&written.encode()).unwrap().corrected(at(0));
    let held = read.held_until("https://a.example/d").unwrap();
    assert!(read.next_at <= at(31) && held <= at(31) && read.last_at == at(0), "{read:?}");
    // What a clock that is right has written stays, whenever it is read.
    for later in [0, 10, 1_000] {
        let written = Attempts::after_failure(None, &refused, at(0));
        assert_eq!(written.clone().corrected(at(later)), written);
    }
}

#[test]
fn a_failure_holds_back_the_wish_that_was_tried_alone() {
    let at = |second: i64| Timestamp::from_second(1_800_000_000 + second).unwrap();
    let wish = |second| Wish { at: at(second), revoke: None };
    // The clock of the node that was asked may be ahead or behind.
    for asked in [-3_000, 3_000] {
        let failed = Attempts::after_failure(None, &failure(FailureKind::Refused), at(0));
        assert!(failed.count_for(None) && !failed.count_for(Some(&wish(asked))));
        let tried = Attempts { wish: Some(at(asked)), ..failed };
        assert!(tried.count_for(Some(&wish(asked))) && !tried.count_for(Some(&wish(asked + 1))));
        assert_eq!(Attempts::decode(&tried.encode()).unwrap(), tried);
    }
}

#[test]
fn retry_after_is_obeyed_when_it_is_later_and_sane() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let mut refused = failure(FailureKind::Refused);
    for (retry_after, expected) in [(5, 30), (3600, 3600), (86_400 * 365, 86_400 * 7)] {
        refused.retry_at = Some(Timestamp::from_second(1_800_000_000 + retry_after).unwrap());
        let attempts = Attempts::after_failure(None, &refused, now);
        assert_eq!(seconds_until_next(&attempts), expected);
    }
}

#[test]
fn decodes_the_first_released_format() {
    let stored = b"\x01{\"failures\":3,\"refusals\":2,\"last_error\":\"no such name\",\
        \"last_at\":\"2026-01-02T03:04:05Z\",\"next_at\":\"2026-01-02T03:16:35Z\"}";
    let attempts = Attempts::decode(stored).unwrap();
    assert_eq!((attempts.failures, attempts.refusals), (3, 2));
    assert_eq!(seconds_until_next(&attempts), 750);
    assert_eq!(Attempts::decode(&attempts.encode()).unwrap(), attempts);
}

proptest! {
    #[test]
    fn errors_become_one_bounded_line(error in ".{0,3000}") {
        let line = one_line(&error);
        prop_assert!(line.len() <= ERROR_BYTES_MAX);
        prop_assert!(!line.contains(char::is_control));
    }

    #[test]
    fn decoding_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = Attempts::decode(&bytes);
        let _ = crate::Certificate::decode(&bytes);
    }
}
