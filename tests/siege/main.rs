//! A node under siege: real processes of Roo on loopback, and clients that flood, drip, stall and lie. What it may cost
//! is read from `/proc`; what must hold are conditions, and the figures are printed for people.
//!
//! One file per kind of hostility. `make soak` runs the same with the full numbers; see `options`.
//!
//! - all of it: `cargo test --workspace --test siege -- --nocapture --test-threads=1`

mod aborts;
mod changes;
mod cost;
mod downloads;
mod floods;
mod front;
mod good;
mod http2;
mod http3;
mod nginx;
mod noise;
mod options;
mod quorum;
mod slow;
mod slow_clients;

use roo_test_support::{self as support, cpu, frame, http3_client, shim};

/// The name that the node serves.
const HOST: &str = frame::HOST;
