//! What the audit log says of a transaction, whose path names no key.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use roo_kv::{Op, TXN_OPS_MAX, Txn};

/// Bytes of the names in a line, of which each gets the same part: no number of long ones can push another out.
const NAMES_BYTES_MAX: usize = 64 << 10;

/// A place for it among the extensions of a request. It outlasts a handler whose caller hangs up.
#[derive(Debug, Clone, Default)]
pub(crate) struct Steps(Arc<Mutex<Told>>);

/// What is known; nothing of other calls.
#[derive(Debug, Default)]
pub(super) struct Told {
    /// Operations of the longer branch.
    pub(super) ops: Option<usize>,
    /// What it writes, as `put KEY`, `delete KEY` or `delete-prefix PREFIX`; behind `else` if its conditions fail.
    pub(super) changes: Vec<String>,
    /// Whether its conditions have held.
    pub(super) succeeded: Option<bool>,
}

impl Steps {
    /// It is about to be carried out.
    pub(crate) fn begin(&self, txn: &Txn) {
        let ops = Some(txn.success.len().max(txn.failure.len()));
        *self.lock() = Told { ops, changes: changes(txn), succeeded: None };
    }

    /// For a call that is no transaction of the caller's keys: what it changes, such as `set notify`.
    pub(crate) fn describe(&self, changes: Vec<String>) {
        self.lock().changes = changes;
    }

    /// It was carried out.
    pub(crate) fn end(&self, succeeded: bool) {
        self.lock().succeeded = Some(succeeded);
    }

    pub(super) fn take(&self) -> Told {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Told> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn changes(txn: &Txn) -> Vec<String> {
    // The store refuses one that has more.
    let all = || {
        let branches = [("", &txn.success), ("else ", &txn.failure)].into_iter();
        branches
            .flat_map(|(branch, ops)| ops.iter().take(TXN_OPS_MAX).filter_map(move |op| Some((branch, change(op)?))))
    };
    let part = NAMES_BYTES_MAX / all().count().max(1);
    let told = |(branch, (verb, name)): (&str, (&str, &str))| match name.len() > part {
        true => [branch, verb, &name[..name.floor_char_boundary(part)], "…"].concat(),
        false => [branch, verb, name].concat(),
    };
    all().map(told).collect()
}

/// What an operation does, and to which name.
fn change(op: &Op) -> Option<(&'static str, &str)> {
    match op {
        Op::Put { key, .. } => Some(("put ", key.as_str())),
        Op::Delete { key } => Some(("delete ", key.as_str())),
        Op::DeletePrefix { prefix } => Some(("delete-prefix ", prefix)),
        Op::Get { .. } | Op::GetPrefix { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_push_no_change_out() {
        let delete = |key: &str| Op::Delete { key: key.parse().expect("a key") };
        let (success, failure) = (vec![delete(&"€".repeat(300)); 10 * TXN_OPS_MAX], vec![delete("hidden")]);
        let changes = changes(&Txn { success, failure, ..Txn::default() });
        assert_eq!(changes.len(), TXN_OPS_MAX + 1);
        assert_eq!(changes[0], format!("delete {}…", "€".repeat(42)));
        assert_eq!(changes[TXN_OPS_MAX], "else delete hidden");
    }
}
