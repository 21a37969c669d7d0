//! Whether this node belongs to the cluster, as the leader says, and what follows if it does not. Pure.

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
}

/// What the leader has said so far.
#[derive(Debug, Default)]
pub(crate) struct Words {
    was_member: bool,
}

impl Words {
    pub(crate) fn hear_member(&mut self) {
        self.was_member = true;
    }

    /// A process that has never been a member was started after the removal, so it always joins again.
    pub(crate) fn hear_absent(&self, absence: Absence) -> Belonging {
        match absence {
            Absence::Requested if self.was_member => Belonging::StayOut,
            Absence::Requested | Absence::NotRequested => Belonging::JoinAgain,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recorded_removal_keeps_a_running_node_out() {
        let mut words = Words::default();
        assert_eq!(words.hear_absent(Absence::Requested), Belonging::JoinAgain, "after a restart");

        words.hear_member();
        assert_eq!(words.hear_absent(Absence::Requested), Belonging::StayOut);
        assert_eq!(words.hear_absent(Absence::NotRequested), Belonging::JoinAgain);
    }
}
