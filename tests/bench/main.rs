//! Roo beside its peers, measured in one run: `cargo bench -p roo-tests --bench peers -- [PART]... [OPTION]...`, or all of
//! it by `make bench`.
//!
//! `proxy` compares CPU time per request with the newest installed nginx, HAProxy, Traefik and Caddy, `http3` with the last
//! two, and `access-log` with the first two while all write a log. `memory` compares their memory at rest, and `instructions`
//! counts those of a request and its system calls. `names` has many routes and certificates beside HAProxy and Caddy, `certificates` asks the
//! resolver itself, and `issuing` orders certificates beside Caddy. `store` writes and reads beside etcd, and `cluster` times
//! a new route and the loss of a leader. `keys`, `overwrites`, `watchers` and `learners`, together `scale`, measure what many
//! of these cost. `policies` compares routes with policies to nginx and Traefik, and `tcp` TCP forwarding to HAProxy.
//! `everyday` compares CPU time, latency and bytes of pages, compression and files with nginx, HAProxy and Caddy.
//! `application` does so for forms, uploads, gRPC, WebSockets and events, and also runs `php`.
//! `visitors` times new visitors while other clients keep the core full.
//! `sso` compares a request with a session to a bare route, and to Traefik with oauth2-proxy.
//! `sampling` counts the instructions of the traffic history. `domains` times a customer's first response beside Caddy.
//! `php` compares requests to PHP-FPM with nginx, and `cache` hits with nginx and Varnish.
//! `discovery` measures registrations, renewals and an agent's memory, and `wake` the start of a sleeping container.
//! `growth` compares the cost of one route, rule or file among few and among many.
//! Everything runs on loopback, rounds of the programs alternate, and what is printed is a section for
//! BENCHMARKS.md. `ROO_BIN` names the binary; without it the release build of this workspace is used.
//!
//! `--baseline BINARY` measures a second binary of Roo in the same rounds, such as a build without a profile. `--alone` leaves
//! out all peers, which is how `make pgo` trains.

mod application;
mod cache;
mod caddy;
mod certificates;
mod client;
mod cluster;
mod contest;
mod discovery;
mod disk;
mod domains;
mod etcd;
mod everyday;
mod footprint;
mod growth;
mod handshakes;
mod haproxy;
mod http3;
mod idle;
mod instructions;
mod issuing;
mod keys;
mod latency;
mod learners;
mod load;
mod machine;
mod names;
mod nginx;
mod options;
mod overwrites;
mod php;
mod policies;
mod ports;
mod proxy;
mod roo;
mod sampling;
mod series;
mod sso;
mod store;
mod tcp;
mod traefik;
mod wake;
mod watchers;

use std::process::ExitCode;

use anyhow::Context as _;
use options::{Options, Part};
use proxy::Setup;
use roo_test_support::{self as support, certificate, cpu, peers, program, server, table};
use support::Result;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> ExitCode {
    let options = match Options::parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(mistake) => return usage(&mistake),
    };
    if let Err(missing) = options.check() {
        return usage(&missing);
    }
    // Whichever ends first, the other is dropped, and with it every child process.
    let outcome = tokio::select! {
        outcome = run(&options) => outcome,
        outcome = interrupted() => outcome,
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn usage(text: &str) -> ExitCode {
    eprintln!("bench: {text}");
    ExitCode::from(2)
}

/// Runs the parts that were asked for, and prints the section for BENCHMARKS.md as it grows: what a part has measured is not
/// lost with the next one.
async fn run(options: &Options) -> Result<()> {
    // Data on the disk that holds the build: the system's directory for temporary files may be in memory.
    tempfile::env::override_temp_dir(env!("CARGO_TARGET_TMPDIR").as_ref())
        .map_err(|dir| anyhow::anyhow!("the directory for temporary files is fixed to {}", dir.display()))?;
    println!("{}", machine::heading(options)?);
    for part in Part::ALL.into_iter().filter(|part| options.wants(*part)) {
        if let Some(peer) = part.compared_with().filter(|peer| !options.peers.has(*peer)) {
            println!("\nThe part `{}` is left out: it needs {}.", part.name(), peer.name());
            continue;
        }
        let section = match part {
            Part::Proxy => proxy::run(options, Setup::Default).await,
            Part::Everyday => everyday::run(options).await,
            Part::Visitors => everyday::visitors::run(options).await,
            Part::Application => application::run(options).await,
            Part::Http3 => proxy::run(options, Setup::Http3).await,
            Part::Memory => footprint::run(options).await,
            Part::AccessLog => proxy::run(options, Setup::AccessLog).await,
            Part::Instructions => instructions::run().await,
            Part::Sampling => sampling::run().await,
            Part::Policies => policies::run(options).await,
            Part::Sso => sso::run(options).await,
            Part::Tcp => tcp::run(options).await,
            Part::Php => php::run(options).await,
            Part::Cache => cache::run(options).await,
            Part::Wake => wake::run(options).await,
            Part::Discovery => discovery::run(options).await,
            Part::Growth => growth::run(options).await,
            Part::Names => names::run(options).await,
            Part::Certificates => certificates::run(options),
            Part::Issuing => issuing::run(options).await,
            Part::Domains => domains::run(options).await,
            Part::Store => store::run(options).await,
            Part::Cluster => cluster::run(options).await,
            Part::Keys => keys::run(options).await,
            Part::Overwrites => overwrites::run(options).await,
            Part::Watchers => watchers::run(options).await,
            Part::Learners => learners::run(options).await,
        };
        println!("{}", section.with_context(|| format!("the part `{}`", part.name()))?);
    }
    Ok(())
}

/// Waits for a signal that asks to end.
async fn interrupted() -> Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => {}
        outcome = tokio::signal::ctrl_c() => outcome?,
    }
    anyhow::bail!("interrupted")
}
