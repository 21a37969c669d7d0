//! Keeps executed examples on loopback without relying on Roo's own safeguards.
//!
//! A page is checked as text before any of it runs. Its commands may name only loopback addresses and reserved host
//! names, and must not fall back to a public CA. The stage adds a name server that resolves everything to loopback. Swarm
//! examples run in network namespaces without a default route.

use std::net::IpAddr;

use anyhow::Context as _;

use super::repository::{pages, read};
use super::swarm::commands;
use crate::support::page::{Block, SWARM_GUIDE, blocks};
use crate::support::{Result, ensure};

/// The last parts of dotted words that are not public host names: reserved domains and file extensions.
const SUFFIXES: [&str; 16] = [
    "localhost",
    "example",
    "roo",
    "backup",
    "cfg",
    "crt",
    "gz",
    "html",
    "json",
    "key",
    "log",
    "pem",
    "sock",
    "token",
    "yml",
    "txt",
];
/// Programs and settings that reach other machines or the host's Docker daemon.
const FORBIDDEN: [&str; 9] = [
    "wget",
    "ssh",
    "nc",
    "--swarm",
    "--docker-host",
    "--acme-staging",
    "--acme-probe",
    "--resolver",
    "--acme-resolver",
];

/// Fails if a block that the tests execute could send traffic beyond loopback.
pub fn check_page(page: &str, blocks: &[Block]) -> Result<()> {
    for block in blocks {
        let checked = match block.fence.as_str() {
            "sh" | "sh daemon" | "sh stopped" => check_script(&block.body),
            "sh swarm" if SWARM_GUIDE.contains(&page) => check_swarm_script(&block.body),
            _ => Ok(()),
        };
        checked.with_context(|| format!("{page}:{} could reach another machine", block.line))?;
    }
    Ok(())
}

pub fn check_script(script: &str) -> Result<()> {
    commands(script).iter().try_for_each(|command| check_command(command))
}

fn check_swarm_script(script: &str) -> Result<()> {
    for command in commands(script).iter().filter(|command| command.contains("docker stack deploy")) {
        ensure!(command.contains("ROO_ACME_DIRECTORY=internal"), "`{command}` uses the default CA");
    }
    Ok(())
}

fn check_command(command: &str) -> Result<()> {
    let arguments: Vec<&str> = command.split([' ', '=', '(', ')', ';']).collect();
    for argument in &arguments {
        let as_flag = argument.replace("ROO_", "--").replace('_', "-").to_lowercase();
        ensure!(!FORBIDDEN.contains(&as_flag.as_str()), "`{argument}` is not allowed");
    }
    ensure!(arguments.first() != Some(&"docker"), "it calls the host's Docker daemon");
    ensure!(!command.contains("roo run") || command.contains("--acme-directory"), "`roo run` uses the default CA");
    for word in command.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c)) {
        check_word(word)?;
    }
    for bracketed in command.split('[').skip(1).filter_map(|rest| rest.split(']').next()) {
        ensure!(bracketed.parse::<IpAddr>().map_or(true, |ip| ip.is_loopback()), "[{bracketed}] is not loopback");
    }
    let is_curl = arguments.contains(&"curl");
    for rest in command.split("://").skip(1) {
        let authority = rest.split(['/', ' ', '"', '\'']).next().unwrap_or_default();
        let host = authority.split(':').next().unwrap_or_default();
        let is_virtual = host.ends_with(".localhost") || host.ends_with(".service.roo");
        ensure!(
            is_virtual || is_own_port(authority),
            "`{authority}` is not a loopback address with a port of the test"
        );
        let is_pinned = command.contains(&format!("--resolve {authority}:127."));
        ensure!(!is_curl || !is_virtual || is_pinned, "curl would look up `{host}`");
    }
    for pair in arguments.windows(2).filter(|pair| ["--addr", "ROO_ADDR", "--peers"].contains(&pair[0])) {
        let addresses = pair[1].trim_start_matches("https://");
        ensure!(
            addresses.split(',').all(is_own_port),
            "`{}` is not a loopback address with a port of the test",
            pair[1]
        );
    }
    let has_target = command.contains("://") || command.contains("localhost:");
    ensure!(!is_curl || has_target, "curl has no loopback URL");
    Ok(())
}

/// Fails for an IPv4 address outside loopback and for anything that may be a public host name.
fn check_word(word: &str) -> Result<()> {
    if let Ok(ip) = word.parse::<IpAddr>() {
        ensure!(ip.is_loopback(), "{ip} is not loopback");
    } else if let Some((_, suffix)) = word.rsplit_once('.') {
        let is_key_or_label = word.starts_with("com.roo.") || word.starts_with("roo.");
        let is_name = suffix.starts_with(|c: char| c.is_ascii_alphabetic());
        ensure!(is_key_or_label || !is_name || SUFFIXES.contains(&suffix), "`{word}` may be a public host name");
    }
    Ok(())
}

/// Whether this is `host:port` on loopback, with a port that the stage replaces by a free one.
fn is_own_port(authority: &str) -> bool {
    let Some((host, port)) = authority.rsplit_once(':') else { return false };
    let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    is_loopback && port.parse::<u16>().is_ok_and(|port| port >= 1024)
}

#[test]
fn executed_examples_stay_on_loopback() -> Result<()> {
    pages()?.iter().try_for_each(|page| check_page(page, &blocks(&read(page)?)?))
}

#[test]
fn commands_that_could_leave_the_machine_are_refused() {
    for script in [
        "roo route add a.localhost http://192.0.2.1:9001",
        "roo route add a.localhost http://[2001:db8::1]:9001",
        "roo route add a.localhost http://3221225985:9001",
        "roo route add a.localhost http://backend:9001",
        "roo route add a.localhost http://backend.example:9001",
        "roo route add a.localhost http://127.0.0.1:22",
        "roo route add example.org http://127.0.0.1:9001",
        "roo dev --acme-dns rfc2136:192.0.2.53",
        "roo dev --acme-directory https://acme.example.org/directory",
        "roo dev --swarm",
        "export ROO_ACME_STAGING=true",
        "roo run --data-dir data",
        "roo status --addr 6299",
        "curl http://a.localhost:8080/",
        "curl a.example",
        "docker ps",
    ] {
        assert!(check_script(script).is_err(), "{script}");
    }
    assert!(check_swarm_script("docker stack deploy -c roo-docker-compose.yml roo").is_err());
    assert!(check_script("curl --resolve a.localhost:8080:127.0.0.1 http://a.localhost:8080/ > out.log").is_ok());
}
