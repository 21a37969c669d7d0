//! What a set may do with an entry, by the entry's owner.

use roo_kv::Key;

use super::Planner;
use crate::features::routes::apply::current::Owner;
use crate::features::routes::apply::model::{EntryKind, EntryProblem};

#[derive(Clone, Copy)]
pub(super) enum Action {
    Add,
    /// The set takes over an entry of another owner.
    Adopt,
    Change,
    Remove,
}

impl Action {
    /// As the API has it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Action::Add => "add",
            Action::Adopt => "adopt",
            Action::Change => "change",
            Action::Remove => "remove",
        }
    }
}

impl Planner<'_> {
    /// What to do with a listed entry. `None` if the entry is unchanged or in conflict. It has no `owner` if it is not stored.
    pub(super) fn action(
        &mut self,
        kind: EntryKind,
        name: &str,
        owner: Option<Owner>,
        is_same: bool,
    ) -> Option<Action> {
        let conflict = match owner {
            None => return Some(Action::Add),
            Some(Owner::Manual) if self.input.request.adopt => return Some(Action::Adopt),
            Some(Owner::Labels(source)) if self.input.caller.outranks_labels() => {
                self.draft.warnings.replaces_labels(kind, name, &source);
                return Some(Action::Adopt);
            }
            // Also if the entry is the same, because it would disappear with its service.
            Some(Owner::Labels(source)) => format!(
                "it comes from the labels of {source}; remove the label or this entry, or retry in 10 s if you have just \
                 stopped it"
            ),
            Some(owner) if is_same => {
                self.draft.unchanged += 1;
                self.draft.warnings.stays_with(kind, name, &owner, self.input.set);
                return None;
            }
            Some(Owner::Set(other)) if other == self.input.set => return Some(Action::Change),
            Some(Owner::Set(other)) => {
                format!("it belongs to the set `{other}`; change it there, or remove it from there first")
            }
            Some(Owner::Manual) => format!(
                "it was written manually and differs; replace it with `roo apply --adopt`, or remove it with `roo {kind} rm`"
            ),
        };

        self.draft.conflicts.push(EntryProblem::new(kind, name, conflict));
        None
    }

    /// Whether to remove an entry that is not listed.
    pub(super) fn is_pruned(&mut self, key: &Key, owner: impl Fn() -> Owner) -> bool {
        let caller = self.input.caller.permissions();
        let is_own = caller.may_read(key) && caller.may_write(key) && owner().is_set(self.input.set);
        if is_own && !self.input.request.prune {
            self.draft.warnings.stays_unlisted();
        }
        is_own && self.input.request.prune
    }
}
