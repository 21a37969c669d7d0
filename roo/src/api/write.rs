//! The write path of the API: the feature level and the quota, by the [row](keys::row) of each key.

use axum::body::Bytes;
use axum::http::StatusCode;
use roo_kv::{Key, Op, Revision, Txn, TxnOutcome};

use super::{Api, ApiError};
use crate::store::keys::{self, Writer};

impl Api {
    /// Runs a caller's transaction. Deletes are accepted at any level and in a full store.
    pub(crate) async fn write(&self, txn: Txn) -> Result<TxnOutcome, ApiError> {
        for op in txn.success.iter().chain(&txn.failure) {
            if let Op::Put { key, .. } = op {
                self.check_put(key.as_str())?;
            }
        }
        Ok(self.store.txn(txn).await?)
    }

    pub(crate) async fn put(&self, key: Key, value: Bytes) -> Result<Revision, ApiError> {
        let success = vec![Op::Put { key, value, lease: None }];
        Ok(self.write(Txn { success, ..Txn::default() }).await?.revision)
    }

    /// The checks of [`write`](Self::write), for a key or prefix that a feature's own state writes.
    pub(crate) fn check_put(&self, key: &str) -> Result<(), ApiError> {
        let row = keys::row(key);
        self.require_level(row.level)?;
        if row.writer == Writer::User { self.check_quota() } else { Ok(()) }
    }

    pub(crate) fn require_level(&self, level: u8) -> Result<(), ApiError> {
        let outcome = if level > 1 { self.store.require_feature_level(level) } else { Ok(()) };
        outcome.map_err(|error| ApiError::new(StatusCode::CONFLICT, "feature-level", error.to_string()))
    }

    pub(crate) fn check_quota(&self) -> Result<(), ApiError> {
        let (bytes, max) = (self.store.state_bytes(), self.store_bytes);
        if bytes < max {
            return Ok(());
        }
        let text = format!("the store has {bytes} bytes, and the limit for API writes is {max}; nothing was changed");
        Err(ApiError::new(StatusCode::INSUFFICIENT_STORAGE, "store-full", text)
            .hint("delete keys, or raise --store-bytes on all nodes if they have the memory"))
    }
}
