//! Called as `lobbyd`, the binary is an agent that also reads Lobby's environment variables.
//!
//! Names such as `HOST` and `PORT` mean other things elsewhere, so `roo agent` ignores them.

use std::ffi::OsString;
use std::net::Ipv6Addr;
use std::path::Path;

use super::{Args, LISTEN_PORT, given};
use crate::config::{SETTINGS, Surroundings};
use crate::input::{boolean, quote};

/// Lobby's variables and the settings that they stand for.
const VARIABLES: [(&str, &str); 13] = [
    ("HOSTNAME", "hostname"),
    ("LABELS", "labels"),
    ("LABELS_PATH", "labels-path"),
    ("RUNTIME_LABELS_FILENAME", "runtime-labels-file"),
    ("REGISTER", "register"),
    ("TTL", "discovery-ttl"),
    ("NATS_URL", "nats-url"),
    ("NATS_DISCOVERY_CHANNEL", "nats-subject"),
    ("KEEP_ALIVE", "nats-keep-alive"),
    ("NODE_EXPORTER_PORT", "node-exporter-port"),
    ("CALLBACK", "callback"),
    ("CALLBACK_COOLDOWN", "callback-cooldown"),
    ("CALLBACK_FIRST_RUN_DELAY", "callback-first-run-delay"),
];
const LABELS_PATH: &str = "/etc/lobby/labels";

pub(super) fn is_called() -> bool {
    std::env::args_os()
        .next()
        .is_some_and(|program| Path::new(&program).file_name().is_some_and(|name| name == "lobbyd"))
}

/// The arguments of the process; for `lobbyd`, those of `roo agent`.
pub(crate) fn arguments() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if is_called() {
        arguments.insert(1, "agent".into());
    }
    arguments
}

/// Fills in the settings that neither a flag nor a `ROO_` variable has set.
pub(super) fn apply_environment(args: &mut Args, surroundings: &dyn Surroundings) -> Result<(), String> {
    let env = |name: &str| given(&surroundings.env(name)).map(str::to_owned);
    // Go also reads `t` and `f` as booleans.
    let env = |name: &str| match (name, env(name)?) {
        ("REGISTER" | "DISABLE_API", text) if text.eq_ignore_ascii_case("t") => Some("true".to_owned()),
        ("REGISTER" | "DISABLE_API", text) if text.eq_ignore_ascii_case("f") => Some("false".to_owned()),
        (_, text) => Some(text),
    };

    if let Some(driver) = env("DRIVER").filter(|driver| !driver.eq_ignore_ascii_case("nats")) {
        return Err(format!("DRIVER: {} is not supported; use NATS, or join a cluster with ROO_JOIN", quote(&driver)));
    }

    for (variable, name) in VARIABLES {
        let is_set = |variable: String| env(&variable).or_else(|| env(&format!("{variable}_FILE"))).is_some();
        let value = env(variable).or_else(|| (variable == "LABELS_PATH").then(|| LABELS_PATH.to_owned()));
        if let Some(value) =
            value.filter(|_| !SETTINGS.iter().any(|setting| setting.name == name && is_set(setting.env())))
        {
            args.discovery.given.entry(name.to_owned()).or_insert(value);
        }
    }

    if given(&args.listen_token).is_none() {
        args.listen_token = env("TOKEN");
    }

    if given(&args.listen).is_none() {
        let is_off = env("DISABLE_API")
            .map(|text| boolean(&text))
            .transpose()
            .map_err(|error| format!("DISABLE_API: {error}"))?;
        let host = env("HOST").unwrap_or_else(|| "127.0.0.1".to_owned());
        let host = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
        let port = env("PORT").unwrap_or_else(|| LISTEN_PORT.to_string());
        args.listen = Some(if is_off == Some(true) { "off".to_owned() } else { format!("{host}:{port}") });
    }
    Ok(())
}
