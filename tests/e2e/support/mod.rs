//! What tests start, ask and wait for.

pub mod api;
pub mod cli;
pub mod cluster;
pub mod context;
pub mod counter;
pub mod dns;
pub mod events;
pub mod files;
pub mod fpm;
pub mod https;
pub mod knot;
pub mod page;
pub mod pebble;
pub mod pki;
pub mod ports;
pub mod process;
pub mod reference;
pub mod upstream;
pub mod wait;

pub use anyhow::{Result, bail, ensure};
