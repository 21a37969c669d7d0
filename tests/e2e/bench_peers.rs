//! Which peers the benchmarks select, how they report the others, and how they print a ratio.

#[path = "../bench/series.rs"]
#[expect(dead_code, reason = "only the benchmarks use the rest")]
mod series;

use std::process::Command;

use self::series::{Series, figure};
use crate::support::context::Context;
use crate::support::peers::{Peer, Places, Selection};
use crate::support::{Result, ensure};

const DEBUG_NGINX: &str =
    r#"echo nginx/1.31.1 >&2; [ "$1" != -V ] || echo configure arguments: --with-debug --with-threads >&2"#;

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
        ("tools/nginx-release/bin/nginx", "echo nginx version: nginx/1.31.1 >&2"),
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
         - Left out: nginx 1.31.1 (built from source): not the newest; \
         conda-nginx from conda-forge: not installed (run `misc/install.sh bench` with micromamba); \
         Traefik from conda-forge: not installed (run `misc/install.sh bench` with micromamba); \
         Caddy 2.6.2 (system): not the newest\n"
    );
    assert_eq!(Peer::ALL.map(|peer| selection.has(peer)), [true, false, true, false, true]);
    assert_eq!(places.copies(Peer::Caddy).pop().map(|copy| copy.path), Some(context.path("tools/caddy/bin/caddy")));
    Ok(())
}

#[test]
fn missing_and_excluded_peers_are_reported_with_their_reason() -> Result<()> {
    let context = Context::new();
    let places = places(&context, &[("sbin/nginx", "echo nginx/1.22.1"), ("bin/caddy", "echo 2.6.2")])?;
    assert_eq!(
        Selection::new(&places, &[Peer::CondaNginx, Peer::Traefik, Peer::Caddy]).report(),
        "- Peers: nginx 1.22.1 (system)\n\
         - Left out: conda-nginx: on request; HAProxy: not installed (run `misc/install.sh bench`); \
         Traefik: on request; Caddy: on request\n"
    );
    assert!(Selection::new(&places, &Peer::ALL).report().starts_with("- Peers: none\n"));
    Ok(())
}

#[test]
fn a_debug_build_of_nginx_is_refused_even_if_it_is_newer() -> Result<()> {
    let context = Context::new();
    let only_debug = places(&context, &[("sbin/nginx", DEBUG_NGINX)])?;
    assert!(!Selection::new(&only_debug, &[]).has(Peer::Nginx));
    assert_eq!(
        only_debug.check_nginx().unwrap_err(),
        "missing: nginx without `--with-debug` (nginx 1.31.1 (system) is a debug build; run `misc/install.sh bench`)"
    );

    let both = places(&context, &[("tools/nginx-release/bin/nginx", "echo nginx/1.22.1 >&2")])?;
    assert_eq!(both.check_nginx(), Ok(()));
    let report = Selection::new(&both, &[]).report();
    let expected = "- Peers: nginx 1.22.1 (built from source)\n- Left out: nginx 1.31.1 (system): a debug build;";
    assert!(report.starts_with(expected), "{report}");
    Ok(())
}

#[test]
fn the_nginx_of_conda_forge_runs_beside_the_other_although_it_is_a_debug_build() -> Result<()> {
    let context = Context::new();
    let programs = [("tools/nginx/bin/nginx", DEBUG_NGINX), ("tools/nginx-release/bin/nginx", "echo nginx/1.22.1 >&2")];
    let places = places(&context, &programs)?;

    let selection = Selection::new(&places, &[]);
    assert_eq!(selection.nginx_builds(), [Peer::Nginx, Peer::CondaNginx]);
    let report = selection.report();
    let expected = "- Peers: nginx 1.22.1 (built from source), conda-nginx 1.31.1 (conda-forge)\n";
    assert!(report.starts_with(expected), "{report}");

    assert_eq!(Selection::new(&places, &Peer::of_program("nginx")).nginx_builds(), []);
    Ok(())
}

fn ratio(roo: &[f64], peer: &[f64]) -> String {
    Series::from_iter(roo.iter().copied()).over(&peer.iter().copied().collect()).to_string()
}

#[test]
fn a_ratio_is_level_if_the_range_of_its_rounds_includes_1() {
    assert_eq!(ratio(&[91.0, 95.0, 108.0], &[100.0; 3]), "level (0.91–1.08)");
    assert_eq!(ratio(&[91.0, 95.0, 99.9], &[100.0; 3]), "level (0.91–1.00)");
    assert_eq!(ratio(&[91.0, 95.0, 99.0], &[100.0; 3]), "0.95 (0.91–0.99)");
    assert_eq!(ratio(&[101.0, 105.0, 120.0], &[100.0; 3]), "1.05 (1.01–1.20)");
    assert_eq!(ratio(&[100.0], &[100.0]), "1.00", "one round has no range");
}

#[test]
fn a_ratio_is_that_of_the_medians_beside_it() {
    // The median of the rounds' ratios is 1.10.
    assert_eq!(ratio(&[5.5, 12.0, 22.0], &[5.0, 8.0, 20.0]), "1.50 (1.10–1.50)");
}

#[test]
fn figures_are_formatted_as_in_the_published_tables() {
    let figures = [3.784, 46.21, 649.4, 22_605.0, 1_234_567.0, f64::NAN].map(figure);
    assert_eq!(figures, ["3.78", "46.2", "649", "22,605", "1,234,567", ""]);
}
