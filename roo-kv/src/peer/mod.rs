//! The link between nodes: HTTP/2 over mutual TLS 1.3 on the Raft port.
//!
//! A node has up to three connections to each peer (`Channel`), so that heartbeats and votes never wait behind log entries
//! or calls.

mod abortable_body;
pub(crate) mod address_book;
mod alerts;
mod dial;
mod duplicates;
pub(crate) mod identity;
mod levels;
mod message;
mod names;
mod network;
mod pool;
mod rejections;
mod server;
mod silence;
mod stalls;
mod tls;
mod transfers;

#[cfg(test)]
pub(crate) use dial::Connection;
pub(crate) use dial::{Channel, Dial, LocalDialer, Spawner, TlsDialer};
pub(crate) use duplicates::Processes;
pub(crate) use levels::Levels;
#[cfg(test)]
pub(crate) use message::encode;
pub(crate) use message::{
    Answer, AppendAnswer, AppendForm, Ask, Availability, Envelope, GrantAnswer, Hello, HelloAnswer, History,
    LeaseAnswer, Proposed, ReadAnswer, Refusal, SnapshotHead, StandingForm, StreamAnswer, Summary, Timeline,
    TransferAnswer, VoteAsk, decode,
};
pub(crate) use names::Names;
pub(crate) use network::Network;
pub(crate) use pool::{LinkError, Links};
pub(crate) use rejections::Strangers;
pub(crate) use server::{AlpnHandler, Handler, Messages, serve};
#[cfg(test)]
pub(crate) use server::{Body, respond};
pub(crate) use silence::{Payload, Transfer};
pub(crate) use stalls::Stalls;
pub(crate) use tls::Credentials;
pub(crate) use transfers::Transfers;
