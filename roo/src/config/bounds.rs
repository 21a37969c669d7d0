//! What clients and destinations may use: numbers and times.

use std::ops::RangeInclusive;
use std::time::Duration;

use roo_proxy::{Limits, Machine, Timeouts};

use super::{Reader, duration};
use crate::input::{quote, size};

/// Longer than that is a mistake.
const TIME_MAX: Duration = Duration::from_hours(7 * 24);
/// From one request, or all of what it buffers, no more than that.
const HEADER_BYTES: RangeInclusive<usize> = 1_024..=1_048_576;
/// Roo's own entries count, too.
const STORE_BYTES_MIN: usize = 16 << 20;
/// Every node holds them in memory.
const SITE_BYTES: RangeInclusive<usize> = 1 << 20..=1 << 30;
/// Less would hold only a few fast transfers.
const MEMORY_BUDGET_MIN: usize = 16 << 20;
const CONNECTIONS: RangeInclusive<usize> = 1..=10_000_000;

pub(super) fn memory_budget(reader: &mut Reader<'_>, machine: &Machine) -> usize {
    let parse =
        |text: &str| if size(text)? == 0 { Ok(usize::MAX) } else { bytes(text, MEMORY_BUDGET_MIN..=usize::MAX) };
    reader.read("memory-budget", parse).unwrap_or_else(|| machine.budget_bytes())
}

pub(super) fn cache_bytes(reader: &mut Reader<'_>, machine: &Machine) -> usize {
    let parse = |text: &str| bytes(text, 1_000_000..=usize::MAX);
    reader.read("cache-bytes", parse).unwrap_or_else(|| machine.cache_bytes())
}

pub(super) fn limits(reader: &mut Reader<'_>, machine: &Machine) -> Limits {
    let parse = |text: &str| count(text, CONNECTIONS);
    let affordable = reader.default("connections", parse).min(machine.connections());
    Limits {
        connections: reader.read("connections", parse).unwrap_or(affordable),
        header_bytes: reader.value("header-bytes", |text| bytes(text, HEADER_BYTES)),
        ..Limits::default()
    }
}

pub(super) fn timeouts(reader: &mut Reader<'_>) -> Timeouts {
    Timeouts {
        header: reader.value("header-timeout", timeout),
        idle: reader.value("idle-timeout", timeout),
        body: reader.value("body-timeout", timeout),
        tunnel: reader.value("tunnel-timeout", timeout),
        connect: reader.value("connect-timeout", timeout),
        response: reader.value("response-timeout", timeout),
        idle_upstream: reader.value("upstream-idle-timeout", timeout),
        ..Timeouts::default()
    }
}

/// How far callers may fill the store: by default a quarter of the memory. Around small values there is twice as much.
pub(super) fn store_bytes(reader: &mut Reader<'_>, machine: &Machine) -> usize {
    let given = reader.read("store-bytes", |text| bytes(text, STORE_BYTES_MIN..=usize::MAX));
    given.unwrap_or(machine.memory / 4).max(STORE_BYTES_MIN)
}

pub(super) fn site_bytes(reader: &mut Reader<'_>, machine: &Machine) -> usize {
    let parse = |text: &str| bytes(text, SITE_BYTES);
    let affordable = reader.default("site-bytes", parse).min(machine.site_bytes());
    reader.read("site-bytes", parse).unwrap_or(affordable)
}

pub(super) fn count(text: &str, range: RangeInclusive<usize>) -> Result<usize, String> {
    match text.parse() {
        Ok(count) if range.contains(&count) => Ok(count),
        _ => Err(format!("invalid value {}: expected a number from {} to {}", quote(text), range.start(), range.end())),
    }
}

fn bytes(text: &str, range: RangeInclusive<usize>) -> Result<usize, String> {
    match usize::try_from(size(text)?).unwrap_or(usize::MAX) {
        bytes if bytes < *range.start() => {
            Err(format!("{} is below the minimum of {} bytes", quote(text), range.start()))
        }
        bytes if bytes > *range.end() => Err(format!("{} is above the maximum of {} bytes", quote(text), range.end())),
        bytes => Ok(bytes),
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        time if time.is_zero() => {
            Err("a timeout cannot be 0; write a duration such as 30s, or 7d for the maximum".to_owned())
        }
        time if time > TIME_MAX => Err(format!("{} is longer than the maximum of 7d", quote(text))),
        time => Ok(time),
    }
}
