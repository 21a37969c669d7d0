//! Roo: a Raft-clustered HTTPS reverse proxy with ACME, for Docker Swarm and beyond.
//!
//! This crate is the program: configuration, wiring, the API and the command line. It connects the library crates, which
//! `ARCHITECTURE.md` lists.
//!
//! Layers, lowest first: `error`, `opaque`, `task`, `input`, `http_client`, `model`, `metrics`, `config`, `process`, `otlp`,
//! `store`, `context`, `api`, `cli`, `features`, `app`.
//!
//! Large futures are boxed where they cross from one crate to another. Rust compiles a future in the crate that polls
//! it. Without boxing, that work would move into the `roo` crate, which already needs the most memory to compile.

mod api;
mod app;
mod cli;
mod config;
mod context;
mod error;
mod features;
mod http_client;
mod input;
mod metrics;
mod model;
mod opaque;
mod otlp;
mod process;
mod store;
mod task;

use std::process::ExitCode;

/// jemalloc, because it can tell what holds memory.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Runs the command that the process's arguments name.
pub fn main() -> ExitCode {
    if let Some(outcome) = process::run_role() {
        return app::cli::exit_code(outcome);
    }

    features::discovery::docker::install_pem_reader();
    app::cli::main()
}
