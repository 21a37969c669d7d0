//! Where the nodes keep the state of OpenID Connect sessions that are renewed.

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// Encrypted records that all nodes share.
///
/// A name starts with the end of its session, as 13 digits of milliseconds since 1970. After that it may be deleted.
pub trait RenewalStore: Send + Sync {
    /// This node's copy of a record, and its revision. It must not wait for other nodes.
    fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<(Bytes, u64)>, RenewalStoreError>>;

    /// Stores a record if its current revision is `expected`, where `None` stands for no record. It must have a timeout.
    fn write<'a>(
        &'a self,
        name: &'a str,
        record: Bytes,
        expected: Option<u64>,
    ) -> BoxFuture<'a, Result<(), RenewalStoreError>>;
}

/// Why a call to a [`RenewalStore`] failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewalStoreError {
    /// Another write was first.
    #[error("the record has another revision")]
    Conflict,
    /// There is no room for a new record.
    #[error("the store is full")]
    Full,
    /// A write may still take effect.
    #[error("the store is not available")]
    Unavailable,
}
