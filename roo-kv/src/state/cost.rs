//! How much work a command is, told before it is done.

use super::layout::entry_key;
use super::tree::Tree;
use crate::types::command::Command;
use crate::types::key::Key;
use crate::types::txn::Op;

/// To find a key, and to note what has happened to it, takes about as long as to copy so many bytes.
const KEY_EFFORT: usize = 1 << 10;

/// Roughly the bytes that are moved to carry a command out on these records; `usize::MAX` if it may touch any number of them.
pub(crate) fn effort(records: &Tree, command: &Command) -> usize {
    let of_key = |key: &Key| KEY_EFFORT + records.get(&entry_key(key.as_str())).map_or(0, <[u8]>::len);
    let of_op = |op: &Op| match op {
        Op::Get { key } | Op::Put { key, .. } | Op::Delete { key } => of_key(key),
        Op::GetPrefix { .. } | Op::DeletePrefix { .. } => usize::MAX,
    };
    match command {
        Command::Txn(txn) => {
            let compared = txn.compare.iter().map(|compare| of_key(&compare.key));
            let steps = txn.success.iter().chain(&txn.failure).map(of_op);
            compared.chain(steps).fold(command.weight(), usize::saturating_add)
        }
        Command::LeaseGrant { .. }
        | Command::LeaseGrantIn { .. }
        | Command::LeaveGap
        | Command::RaiseLevel { .. }
        | Command::SetRemoved { .. }
        | Command::RestorePart { .. } => KEY_EFFORT + command.weight(),
        Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. }
        | Command::LeaseTimeOut { .. }
        | Command::TrimHistory { .. }
        | Command::RestoreBegin { .. }
        | Command::RestoreEnd { .. }
        | Command::RestoreAbort { .. } => usize::MAX,
    }
}
