//! One node's counts of a route's requests, by minute.
//!
//! A recovery sets the counts so far aside. If two requests, and over 5 %, fail within a minute of the recovery, that is a
//! *relapse*, and the earlier counts apply again. Otherwise each lucky check would hide that a site fails half of its
//! requests. The 5 % keep a busy site's usual errors from bringing a finished outage back.

use super::Millis;
use super::share::{MINUTE, Minute, RECENT_MINUTES_MAX, Share, is_high_share};

const RELAPSE_FAILURES: u64 = 2;
const RELAPSE_WITHIN: Millis = MINUTE;

/// Oldest first. Only minutes with requests take memory.
#[derive(Default)]
pub(super) struct Minutes {
    counts: Vec<Counts>,
    /// The counts from before `recovered_at`, for as long as a relapse can follow.
    set_aside: Vec<Counts>,
    recovered_at: Millis,
}

struct Counts {
    /// See [`Minute::age`].
    time: Millis,
    successes: u32,
    failures: u32,
}

impl Minutes {
    /// Successes after a failure are kept apart, because they begin a clean run.
    pub(super) fn add_successes(&mut self, count: u32, time: Millis) {
        match self.counts.last_mut() {
            Some(newest) if newest.failures == 0 && newest.time / MINUTE >= time / MINUTE => {
                newest.successes = newest.successes.saturating_add(count);
                newest.time = newest.time.max(time);
            }
            _ => self.push(Counts { time, successes: count, failures: 0 }),
        }
    }

    pub(super) fn add_failures(&mut self, count: u32, time: Millis) {
        self.push(Counts { time, successes: 0, failures: count });
        merge_minutes(&mut self.counts);
    }

    /// A request that is counted late belongs to the newest minute.
    fn push(&mut self, mut counts: Counts) {
        let newest = self.counts.last().map_or(0, |newest| newest.time);
        if newest / MINUTE < counts.time / MINUTE {
            self.forget_old(counts.time);
        }
        counts.time = counts.time.max(newest);
        self.counts.push(counts);
    }

    /// Records a recovery at `time`.
    pub(super) fn set_aside_until(&mut self, time: Millis) {
        self.expire_recovery(time);
        self.recovered_at = self.recovered_at.max(time);

        self.set_aside.extend(self.counts.extract_if(.., |counts| counts.time <= time));
        self.set_aside.retain(|counts| counts.time + RECENT_MINUTES_MAX as Millis * MINUTE > time);
        merge_minutes(&mut self.set_aside);
    }

    /// Whether the failures in `minutes`, which may come from several nodes, undo the last recovery.
    pub(super) fn is_relapse<'a>(&self, minutes: impl IntoIterator<Item = &'a Minute>, now: Millis) -> bool {
        let recovery_age = now.saturating_sub(self.recovered_at);

        let mut successes = 0;
        let mut failures = 0;
        for minute in minutes.into_iter().filter(|minute| minute.age <= recovery_age) {
            successes += u64::from(minute.successes);
            failures += u64::from(minute.failures);
        }

        recovery_age <= RELAPSE_WITHIN && failures >= RELAPSE_FAILURES && is_high_share(failures, successes + failures)
    }

    pub(super) fn can_relapse(&self) -> bool {
        !self.set_aside.is_empty()
    }

    pub(super) fn undo_recovery(&mut self) {
        self.counts.splice(..0, std::mem::take(&mut self.set_aside));
    }

    pub(super) fn expire_recovery(&mut self, now: Millis) {
        if now > self.recovered_at + RELAPSE_WITHIN {
            self.set_aside = Vec::new();
        }
    }

    pub(super) fn forget_before(&mut self, time: Millis) {
        self.counts.retain(|counts| counts.time >= time);
    }

    /// Forgets the minutes that are not recent even by this node's requests alone.
    pub(super) fn forget_old(&mut self, now: Millis) {
        self.expire_recovery(now);

        let share = Share::of(&self.to_ages(now), now);
        // The node that adds up all counts begins its minutes at another second.
        let margin = if share.is_clean_run { 0 } else { MINUTE };
        self.forget_before(now.saturating_sub(share.age_max + margin));
    }

    pub(super) fn has_failures(&self) -> bool {
        self.counts.iter().any(|counts| counts.failures > 0)
    }

    pub(super) fn to_ages(&self, now: Millis) -> Vec<Minute> {
        let to_minute =
            |it: &Counts| Minute { age: now.saturating_sub(it.time), successes: it.successes, failures: it.failures };
        self.counts.iter().map(to_minute).collect()
    }
}

/// Leaves one entry for each minute.
fn merge_minutes(counts: &mut Vec<Counts>) {
    counts.dedup_by(|later, earlier| {
        if later.time / MINUTE != earlier.time / MINUTE {
            return false;
        }

        if later.failures > 0 || earlier.failures == 0 {
            earlier.time = later.time;
        }
        earlier.successes = earlier.successes.saturating_add(later.successes);
        earlier.failures = earlier.failures.saturating_add(later.failures);
        true
    });
}
