//! Which peers the benchmarks select, and how they report the others.

use std::process::Command;

use crate::support::context::Context;
use crate::support::peers::{Peer, Places, Selection};
use crate::support::{Result, ensure};

/// Installs shell scripts as `(path, body)`.
fn places(context: &Context, programs: &[(&str, &str)]) -> Result<Places> {
    for (path, body) in programs {
        std::fs::write(context.path("script"), format!("#!/bin/sh\n{body}\n"))?;
        // A file that this process has written may still be open in a child of another test, and then cannot be run.
        let status = Command::new("install").arg("-D").args([context.path("script"), context.path(path)]).status()?;
        ensure!(status.success(), "cannot install {path}");
    }
    Ok(Places { system: vec![context.path("bin"), context.path("sbin")], tools: context.path("tools") })
}

#[test]
fn the_newest_working_copy_is_selected_and_the_others_are_named() -> Result<()> {
    let context = Context::new();
    let programs = [
        ("sbin/nginx", "echo nginx version: nginx/1.32.0 >&2"),
        ("tools/nginx/bin/nginx", "echo nginx version: nginx/1.31.1 >&2"),
        ("sbin/haproxy", "echo HAProxy version 2.6.12-1+deb12u1 2023/12/16"),
        ("tools/traefik/bin/traefik", "echo libssl.so.3.5: cannot open shared object file >&2; exit 127"),
        ("bin/caddy", "echo 2.6.2"),
        ("tools/caddy/bin/caddy", "echo v2.11.2 h1:abc"),
    ];
    let places = places(&context, &programs)?;
    let selection = Selection::new(&places, &[]);
    assert_eq!(
        selection.report(),
        "- Peers: nginx 1.32.0 (system), HAProxy 2.6.12 (system), Caddy 2.11.2 (conda-forge)\n\
         - Left out: nginx 1.31.1 (conda-forge): not the newest; \
         Traefik from conda-forge: not installed (run `misc/install.sh bench` with micromamba); \
         Caddy 2.6.2 (system): not the newest\n"
    );
    assert_eq!(Peer::ALL.map(|peer| selection.has(peer)), [true, true, false, true]);
    assert_eq!(places.copies(Peer::Caddy).pop().map(|copy| copy.path), Some(context.path("tools/caddy/bin/caddy")));
    Ok(())
}

#[test]
fn missing_and_excluded_peers_are_reported_with_their_reason() -> Result<()> {
    let context = Context::new();
    let places = places(&context, &[("sbin/nginx", "echo nginx/1.22.1"), ("bin/caddy", "echo 2.6.2")])?;
    assert_eq!(
        Selection::new(&places, &[Peer::Traefik, Peer::Caddy]).report(),
        "- Peers: nginx 1.22.1 (system)\n\
         - Left out: nginx from conda-forge: not installed (run `misc/install.sh bench` with micromamba); \
         HAProxy: not installed (run `misc/install.sh bench`); Traefik: by --without; Caddy: by --without\n"
    );
    assert!(Selection::new(&places, &Peer::ALL).report().starts_with("- Peers: none\n"));
    Ok(())
}
