//! What earlier versions have written to logs, snapshots and backups must be read for ever: the bytes of a sample of
//! everything, as they were when each was introduced. If this fails, the form has changed, and nodes would lose or
//! misread their data at an upgrade: put new kinds at the end, and give what has to change a new kind.
#![allow(clippy::unwrap_used)]

use std::fmt::Debug;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state::Meta;
use crate::types::command::{Command, Emptiness, Reply, Request, Requests, RestoreReply};
use crate::types::id::{LeaseId, Revision};
use crate::types::key::Key;
use crate::types::log::{EntryForm, LogIdForm, PayloadForm, VoteForm};
use crate::types::txn::{Compare, Entry, Expect, Fact, Op, OpResult, Operator, Test, Txn, TxnOutcome};

/// The value has these bytes, and they have this value.
fn is_stored_as<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, bytes: &str) {
    let found: String = postcard::to_vec(value).unwrap().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(found, bytes, "{value:?}");
    let bytes: Vec<u8> =
        (0..bytes.len()).step_by(2).map(|at| u8::from_str_radix(&bytes[at..at + 2], 16).unwrap()).collect();
    assert_eq!(&postcard::from_bytes::<T>(&bytes).unwrap(), value);
}

fn key(name: &str) -> Key {
    name.parse().unwrap()
}

fn txn() -> Txn {
    let (value, lease) = (Bytes::from_static(b"v"), LeaseId(7));
    let tests = [
        Test::Expect(Expect::Absent),
        Test::Expect(Expect::Present),
        Test::Expect(Expect::Revision(Revision(300))),
        Test::Value(value.clone()),
        Test::Version(1),
        Test::CreateRevision(Revision(2)),
        Test::Lease(Some(lease)),
        Test::Fact { operator: Operator::Less, fact: Fact::ModRevision(Revision(3)) },
    ];
    Txn {
        compare: tests.map(|test| Compare { key: key("k"), test }).into(),
        success: vec![
            Op::Get { key: key("a") },
            Op::Put { key: key("b"), value, lease: Some(lease) },
            Op::Delete { key: key("c") },
            Op::GetPrefix { prefix: "d/".to_owned(), limit: 4 },
            Op::DeletePrefix { prefix: "e/".to_owned() },
        ],
        failure: Vec::new(),
    }
}

#[test]
fn commands() {
    let (id, emptiness) = (LeaseId(7), Emptiness { own: vec!["o".to_owned()], counted: vec!["c".to_owned()] });
    let (records, revision) = (Bytes::from_static(b"r"), Revision(9));
    for (command, bytes) in [
        (
            Command::Txn(txn()),
            "0008016b0000016b0001016b0002ac02016b010176016b0201016b0302016b040107016b0503030305000161010162017601070201630302642f040402652f00",
        ),
        (Command::LeaseGrant { ttl_ms: 1000 }, "01e807"),
        (Command::LeaseGrantIn { ttl_ms: 1000, cluster: crate::ClusterId(5) }, "0ce80705"),
        (Command::LeaseRevoke { id }, "0207"),
        (Command::LeaseExpire { id }, "0307"),
        (Command::LeaseTimeOut { id, term: 5 }, "040705"),
        (Command::RestoreBegin { id: 1, emptiness: emptiness.clone() }, "050101016f010163"),
        (Command::RestorePart { id: 1, number: 2, records }, "0601020172"),
        (Command::RestoreEnd { id: 1, parts: 3, revision, last_lease: 4, emptiness }, "070103090401016f010163"),
        (Command::RestoreAbort { id: 1 }, "0801"),
        (Command::TrimHistory { below: revision }, "0909"),
        (Command::LeaveGap, "0a"),
        (Command::RaiseLevel { level: 2, marked: [5, 300].into() }, "0b020205ac02"),
        (Command::SetRemoved { node: crate::NodeId(300), is_removed: true }, "0dac0201"),
    ] {
        is_stored_as(&command, bytes);
    }
}

#[test]
fn replies() {
    let entry = Entry {
        value: Bytes::from_static(b"v"),
        create_revision: Revision(1),
        mod_revision: Revision(300),
        version: 2,
        lease: None,
    };
    let results = vec![
        OpResult::Get(Some(entry.clone())),
        OpResult::Put,
        OpResult::Delete { existed: true },
        OpResult::GetPrefix { entries: vec![(key("k"), entry)], more: false },
        OpResult::DeletePrefix { deleted: 5 },
    ];
    let (id, revision) = (LeaseId(7), Revision(9));
    for (reply, bytes) in [
        (
            Reply::Txn(TxnOutcome { succeeded: true, revision, results }),
            "000109050001017601ac0202000102010301016b017601ac020200000405",
        ),
        (Reply::LeaseGranted { id, ttl_ms: 1000 }, "0107e807"),
        (Reply::LeaseEnded, "02"),
        (Reply::LeaseNotFound { id }, "0307"),
        (Reply::Forgotten, "04"),
        (Reply::ReadsTooMuch { bytes: 1 }, "0501"),
        (Reply::DeletesTooMany, "06"),
        (Reply::LeaseEndedAt { revision }, "0709"),
        (Reply::LeaseKept, "08"),
        (Reply::Restore(RestoreReply::Done { revision }), "090109"),
        (Reply::HistoryTrimmed { oldest: revision }, "0a09"),
        (Reply::GapLeft, "0b"),
        (Reply::Level { level: 2 }, "0c02"),
    ] {
        is_stored_as(&reply, bytes);
    }
}

#[test]
fn entries_votes_and_facts() {
    let log_id = LogIdForm { term: 3, node: 1, index: 300 };
    let command = Command::LeaveGap;
    let request = Request { origin: 1, sequence: 2, settled_below: 1, command };
    is_stored_as(&EntryForm { log_id, payload: PayloadForm::Blank }, "0301ac0200");
    is_stored_as(
        &EntryForm { log_id, payload: PayloadForm::Requests(Requests([request].into())) },
        "0301ac0201010102010a",
    );
    is_stored_as(&VoteForm { term: 3, node: 1, committed: true }, "030101");
    is_stored_as(
        &Meta { applied: Some(log_id), revision: Revision(9), last_lease: 4, ..Meta::default() },
        "010301ac020000000904",
    );
}
