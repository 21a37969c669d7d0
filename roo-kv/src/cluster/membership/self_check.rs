//! Whether this node belongs to the cluster, as the leader says, and what follows if it does not. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Belonging {
    /// It is a member.
    Member,
    /// It was away, and was removed for that: it asks to be taken in again.
    JoinAgain,
    /// Somebody removed it while it was there: it stays out until it is started anew.
    StayOut,
}

/// Why this node is no member.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Absence {
    /// The cluster has recorded a `roo node remove` for this node.
    Requested,
    /// The node was silent for too long, or the other nodes were restored from a time before it joined.
    NotRequested,
    /// The cluster's feature level is too low for such records. A member that is silent for `dead_after` is removed.
    Unknown { dead_after: Option<Duration> },
}

/// What the leader has said so far.
#[derive(Debug, Default)]
pub(crate) struct Words {
    last_member: Option<Instant>,
    stays_out: bool,
}

impl Words {
    pub(crate) fn hear_member(&mut self, now: Instant) {
        *self = Self { last_member: Some(now), stays_out: false };
    }

    /// A process that has never been a member was started after the removal, so it always joins again.
    pub(crate) fn hear_absent(&mut self, absence: Absence, now: Instant) -> Belonging {
        let Some(last_member) = self.last_member else { return Belonging::JoinAgain };
        self.stays_out = match absence {
            Absence::Requested => true,
            Absence::NotRequested => false,
            // A node that has talked to the leader lately cannot have been removed for its silence.
            Absence::Unknown { dead_after } => {
                self.stays_out || dead_after.is_none_or(|silence| now.duration_since(last_member) < silence)
            }
        };
        if self.stays_out { Belonging::StayOut } else { Belonging::JoinAgain }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNKNOWN: Absence = Absence::Unknown { dead_after: Some(Duration::from_secs(600)) };

    fn member_at(now: Instant) -> Words {
        let mut words = Words::default();
        words.hear_member(now);
        words
    }

    #[test]
    fn only_a_recorded_removal_keeps_a_node_out_whatever_its_clock_says() {
        let start = Instant::now();
        for seconds in [0, 10_000] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(member_at(start).hear_absent(Absence::Requested, now), Belonging::StayOut);
            assert_eq!(member_at(start).hear_absent(Absence::NotRequested, now), Belonging::JoinAgain);
        }
        assert_eq!(Words::default().hear_absent(Absence::Requested, start), Belonging::JoinAgain, "after a restart");
    }

    #[test]
    fn without_records_the_time_since_the_last_contact_decides() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(member_at(start).hear_absent(UNKNOWN, at(600)), Belonging::JoinAgain);

        let mut by_hand = member_at(start);
        assert_eq!(by_hand.hear_absent(UNKNOWN, at(2)), Belonging::StayOut);
        assert_eq!(by_hand.hear_absent(UNKNOWN, at(10_000)), Belonging::StayOut, "however long it runs");

        let never = Absence::Unknown { dead_after: None };
        assert_eq!(member_at(start).hear_absent(never, at(10_000)), Belonging::StayOut, "nobody else removes it");
    }
}
