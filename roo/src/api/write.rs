//! The write path of the API, with the checks of [`write_check`].

use std::fmt::Display;

use axum::body::Bytes;
use axum::http::StatusCode;
use roo_kv::{Key, Op, OpResult, Revision, Txn, TxnOutcome};
use roo_route::NewField;

use super::condition::{self, Condition};
use super::{Api, ApiError};
use crate::store::write_check::{self, Refusal};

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

    /// Runs `success`, which must not end with a read, if `condition` holds of `key`.
    pub(crate) async fn write_if(
        &self,
        key: &Key,
        condition: &Condition,
        success: Vec<Op>,
    ) -> Result<TxnOutcome, ApiError> {
        let txn = Txn { compare: condition.compare(key), success, failure: vec![Op::Get { key: key.clone() }] };
        let outcome = self.write(txn).await?;
        match outcome.results.last() {
            Some(OpResult::Get(current)) => Err(condition::failed(key, outcome.revision, current.as_ref())),
            _ => Ok(outcome),
        }
    }

    /// `refusal` if `condition` holds of `key`, and otherwise the error of the condition: that write would not have happened.
    pub(crate) async fn refuse_if(&self, key: &Key, condition: &Condition, refusal: ApiError) -> ApiError {
        self.write_if(key, condition, Vec::new()).await.err().unwrap_or(refusal)
    }

    pub(crate) async fn put(&self, key: Key, value: Bytes) -> Result<Revision, ApiError> {
        let success = vec![Op::Put { key, value, lease: None }];
        Ok(self.write(Txn { success, ..Txn::default() }).await?.revision)
    }

    /// The checks of [`write`](Self::write), for a key or prefix that a feature's own state writes.
    pub(crate) fn check_put(&self, key: &str) -> Result<(), ApiError> {
        write_check::put(&self.store, self.store_bytes, key).map_err(refused)
    }

    pub(crate) fn check_field(&self, owner: impl Display, field: NewField) -> Result<(), ApiError> {
        write_check::field(&self.store, owner, field).map_err(refused)
    }

    pub(crate) fn check_quota(&self) -> Result<(), ApiError> {
        write_check::quota(&self.store, self.store_bytes).map_err(refused)
    }
}

pub(crate) fn refused(refusal: Refusal) -> ApiError {
    match refusal {
        Refusal::Level(message) => ApiError::new(StatusCode::CONFLICT, "feature-level", message),
        Refusal::Full { .. } => {
            ApiError::new(StatusCode::INSUFFICIENT_STORAGE, "store-full", refusal.to_string()).hint(refusal.fix())
        }
    }
}
