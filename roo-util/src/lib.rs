//! What several of Roo's crates share. Nothing here knows about routes, certificates or the store.
//!
//! Layers, lowest first: `text`, `backoff`, `error_chain`, `log_throttle`, `unfinished_file`, `any_certificate`, `outgoing`.

pub mod outgoing;
pub mod text;

mod any_certificate;
mod backoff;
mod error_chain;
mod log_throttle;
mod unfinished_file;

pub use any_certificate::AnyCertificate;
pub use backoff::Backoff;
pub use error_chain::with_sources;
pub use log_throttle::LogThrottle;
pub use unfinished_file::UnfinishedFile;
