//! Reads and writes of keys, and transactions.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::store::Store;
use crate::types::command::{Command, Reply};
use crate::types::error::Error;
use crate::types::id::Revision;
use crate::types::key::Key;
use crate::types::txn::{
    Compare, Entry, Expect, Op, OpResult, Page, PutOptions, ReadLevel, Scan, TXN_BYTES_MAX, TXN_DELETES_MAX,
    TXN_OPS_MAX, TXN_RESULT_BYTES_MAX, Test, Txn, TxnOutcome, VALUE_BYTES_MAX,
};

impl Store {
    /// The entry under a key.
    ///
    /// # Errors
    /// [`Error`]; a stale read fails only if the node has failed.
    pub async fn get(&self, key: &Key, level: ReadLevel) -> Result<Option<Entry>, Error> {
        Ok(self.get_at(key, level).await?.0)
    }

    /// The entry under a key, and the revision of the store at which it was looked up.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn get_at(&self, key: &Key, level: ReadLevel) -> Result<(Option<Entry>, Revision), Error> {
        self.catch_up(level).await?;
        self.node.reader.look(|view| view.entry(key.as_str()))
    }

    pub(super) async fn catch_up(&self, level: ReadLevel) -> Result<(), Error> {
        if level == ReadLevel::Stale { self.node.lifecycle.check_running() } else { self.catch_up_boxed(level).await }
    }

    fn catch_up_boxed(&self, level: ReadLevel) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.node.reader.catch_up(level))
    }

    /// A page of entries, as they were at one revision.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn scan(&self, range: Scan, level: ReadLevel) -> Result<Page, Error> {
        self.catch_up(level).await?;
        self.node.reader.look(|view| view.page(&range))
    }

    /// Writes a key and returns the revision of the write. Once it returns, the write survives the loss of any
    /// minority of the nodes.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the expectation does not hold, [`Error::LeaseNotFound`], [`Error::TooLarge`].
    /// If the future is dropped the write may or may not happen.
    pub async fn put(&self, key: Key, value: Bytes, options: PutOptions) -> Result<Revision, Error> {
        let txn = Txn {
            compare: expectation(&key, options.expect),
            failure: vec![Op::Get { key: key.clone() }],
            success: vec![Op::Put { key, value, lease: options.lease }],
        };
        let outcome = self.txn(txn).await?;
        if outcome.succeeded { Ok(outcome.revision) } else { Err(conflict(&outcome)) }
    }

    /// Removes a key; `None` if it was not there.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    pub async fn delete(&self, key: &Key, expect: Option<Expect>) -> Result<Option<Revision>, Error> {
        let txn = Txn {
            compare: expectation(key, expect),
            success: vec![Op::Delete { key: key.clone() }],
            failure: vec![Op::Get { key: key.clone() }],
        };
        let outcome = self.txn(txn).await?;
        if !outcome.succeeded {
            return Err(conflict(&outcome));
        }
        let existed = outcome.results.first() == Some(&OpResult::Delete { existed: true });
        Ok(existed.then_some(outcome.revision))
    }

    /// Runs a transaction. One that only reads is a linearizable read: it does not go through the log.
    ///
    /// # Errors
    /// As [`put`](Self::put), except that conditions that do not hold are an outcome, not an error.
    pub async fn txn(&self, txn: Txn) -> Result<TxnOutcome, Error> {
        self.txn_within(txn, TXN_OPS_MAX, TXN_BYTES_MAX).await
    }

    /// As [`txn`](Self::txn), with up to 500,000 operations and 48 MiB. Other writes wait while it is replicated and
    /// applied, so use it only for rare changes that must be atomic. Nodes of every feature level can apply it.
    ///
    /// # Errors
    /// As [`txn`](Self::txn).
    pub async fn large_txn(&self, txn: Txn) -> Result<TxnOutcome, Error> {
        // With the encoding of each operation, the log entry still fits in one message between nodes.
        self.txn_within(txn, 500_000, 48 << 20).await
    }

    async fn txn_within(&self, mut txn: Txn, ops_max: usize, bytes_max: usize) -> Result<TxnOutcome, Error> {
        check_size(&txn, ops_max, bytes_max)?;
        if txn.compare.is_empty() {
            // It can't fail, so nobody needs to be sent what would happen then.
            txn.failure.clear();
        }
        let reply = if txn.only_reads() {
            self.catch_up(ReadLevel::Linearizable).await?;
            self.node.reader.look(|view| view.read(&txn))?
        } else {
            self.node.proposer.write(Command::Txn(txn)).await?
        };
        match reply {
            Reply::Txn(outcome) => Ok(outcome),
            Reply::LeaseNotFound { id } => Err(Error::LeaseNotFound { id }),
            Reply::DeletesTooMany => Err(Error::TooManyDeletes { max: TXN_DELETES_MAX }),
            Reply::ReadsTooMuch { bytes } => Err(Error::TooLarge {
                what: "what the transaction reads",
                bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
                max: TXN_RESULT_BYTES_MAX,
            }),
            _ => Err(Error::OutcomeUnknown),
        }
    }
}

pub(super) fn expectation(key: &Key, expect: Option<Expect>) -> Vec<Compare> {
    expect.into_iter().map(|expect| Compare { key: key.clone(), test: Test::Expect(expect) }).collect()
}

fn conflict(outcome: &TxnOutcome) -> Error {
    let current = match outcome.results.first() {
        Some(OpResult::Get(Some(entry))) => Some(entry.mod_revision),
        _ => None,
    };
    Error::Conflict { current }
}

fn check_size(txn: &Txn, ops_max: usize, bytes_max: usize) -> Result<(), Error> {
    let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if count > ops_max {
        return Err(Error::TooManyOps { count, max: ops_max });
    }
    for op in txn.success.iter().chain(&txn.failure) {
        if let Op::Put { value, .. } = op
            && value.len() > VALUE_BYTES_MAX
        {
            return Err(Error::TooLarge { what: "the value", bytes: value.len(), max: VALUE_BYTES_MAX });
        }
    }
    let bytes = txn.weight();
    if bytes > bytes_max {
        return Err(Error::TooLarge { what: "the transaction", bytes, max: bytes_max });
    }
    Ok(())
}
