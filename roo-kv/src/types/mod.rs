//! The data types that all layers share: identifiers, keys, transactions, commands, events and errors.

pub(crate) mod appended;
pub(crate) mod call;
pub(crate) mod command;
pub(crate) mod error;
pub(crate) mod event;
pub(crate) mod id;
pub(crate) mod key;
pub(crate) mod lease;
pub(crate) mod level;
pub(crate) mod log;
pub(crate) mod membership;
pub(crate) mod status;
pub(crate) mod txn;
pub(crate) mod value_bytes;
pub(crate) mod wait;

#[cfg(test)]
mod stored_form_test;
