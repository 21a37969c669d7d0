//! The settings of what is told of requests: the access log, trace context.

use std::path::PathBuf;

use roo_proxy::{AccessFormat, AccessLog, AccessOnly, AccessTo, AddressMask, TraceContext};

use super::Reader;
use crate::input::{boolean, quote};

/// Reads them all; what is given without a place to write to is checked all the same.
pub(super) fn read(reader: &mut Reader<'_>) -> Option<AccessLog> {
    let to = reader.value("access-log", to);
    let format = reader.value("access-log-format", format);
    let only = reader.value("access-log-only", only);
    Some(AccessLog { to: to?, format, only, node: "".into() })
}

pub(super) fn is_file(text: &str) -> bool {
    matches!(to(text), Ok(Some(AccessTo::File(_))))
}

/// The mask for the record of failed and slow requests, if that is on. It keeps no more bits than the access log does.
pub(super) fn request_record(reader: &mut Reader<'_>, log_mask: Option<AddressMask>) -> Option<AddressMask> {
    let is_on: bool = reader.value("request-record", boolean);
    is_on.then(|| log_mask.map_or(AddressMask::NETWORKS, |mask| mask.and(AddressMask::NETWORKS)))
}

fn to(text: &str) -> Result<Option<AccessTo>, String> {
    match (text.to_ascii_lowercase().as_str(), boolean(text)) {
        ("none" | "disabled", _) | (_, Ok(false)) => Ok(None),
        ("stdout" | "-", _) => Ok(Some(AccessTo::Stdout)),
        ("stderr", _) | (_, Ok(true)) => {
            Err(format!("invalid destination {}: expected stdout, off or a file path", quote(text)))
        }
        _ => Ok(Some(AccessTo::File(PathBuf::from(text)))),
    }
}

fn format(text: &str) -> Result<AccessFormat, String> {
    match text.to_ascii_lowercase().as_str() {
        "json" => Ok(AccessFormat::Json),
        "clf" | "combined" => Ok(AccessFormat::Combined),
        "vcombined" => Ok(AccessFormat::VhostCombined),
        _ => Err(format!("invalid format {}: expected json, clf or vcombined", quote(text))),
    }
}

fn only(text: &str) -> Result<AccessOnly, String> {
    match (text.to_ascii_lowercase().as_str(), share(text)) {
        ("all", _) => Ok(AccessOnly::All),
        ("errors", _) => Ok(AccessOnly::Errors),
        (_, Some(share)) => Ok(AccessOnly::Sample(share)),
        _ => Err(format!("invalid value {}: expected all, errors, or a percentage from 0% to 100%", quote(text))),
    }
}

/// Reads the prefix lengths for IPv4 and IPv6, such as `24,48` or `/24, /48`.
pub(super) fn mask(text: &str) -> Result<Option<AddressMask>, String> {
    // `0` is no spelling of `off` here: who writes it wants to keep no bits.
    if text.trim() != "0" && boolean(text) == Ok(false) {
        return Ok(None);
    }

    let bits = |length: &str| length.trim().trim_start_matches('/').parse().ok();
    let mask = text.split_once(',').and_then(|(ipv4, ipv6)| AddressMask::new(bits(ipv4)?, bits(ipv6)?));
    let expected = "the prefix lengths for IPv4 (0 to 32) and IPv6 (0 to 128), such as 24,48, or off";
    mask.map(Some).ok_or_else(|| format!("invalid mask {}: expected {expected}", quote(text)))
}

/// Reads what becomes of trace context.
pub(super) fn trace(text: &str) -> Result<TraceContext, String> {
    match (text.to_ascii_lowercase().as_str(), share(text)) {
        ("off" | "false" | "no", _) => Ok(TraceContext::AsIs),
        (_, Some(sampled)) => Ok(TraceContext::TakePart { sampled }),
        _ => Err(format!("invalid value {}: expected off, or a percentage from 0% to 100%", quote(text))),
    }
}

/// A share such as `1%`, of a million.
fn share(text: &str) -> Option<u32> {
    let percent: f64 = text.strip_suffix('%')?.trim().parse().ok()?;
    (0.0..=100.0).contains(&percent).then(|| (percent * 10_000.0).round() as u32)
}
