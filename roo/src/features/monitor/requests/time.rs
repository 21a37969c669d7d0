//! The times of requests, and the periods that users ask for.

use std::time::{Duration, SystemTime};

use jiff::Timestamp;

use super::record::Micros;
use crate::input::{self, quote};

pub(crate) fn now() -> Micros {
    Timestamp::now().as_microsecond()
}

/// The time that lies `duration` in the past.
pub(super) fn ago(duration: Duration) -> Micros {
    now().saturating_sub(duration.as_micros().try_into().unwrap_or(Micros::MAX))
}

pub(super) fn of_system(time: SystemTime) -> Micros {
    Timestamp::try_from(time).unwrap_or_default().as_microsecond()
}

/// In RFC 3339. With a fixed number of digits, the text sorts by time.
pub(super) fn text(time: Micros) -> String {
    format!("{:.6}", Timestamp::from_microsecond(time).unwrap_or_default())
}

pub(super) fn of_text(text: &str) -> Option<Micros> {
    text.parse::<Timestamp>().ok().map(|time| time.as_microsecond())
}

/// Parses a duration before now, such as `2h`, or a time with its offset.
pub(crate) fn parse(text: &str) -> Result<Micros, String> {
    let time = input::duration(text).ok().map(ago).or_else(|| of_text(text.trim()));
    time.ok_or_else(|| {
        format!(
            "invalid time {}: write a duration such as 2h, or a time with its zone such as 2027-03-05T14:30Z or \
             2027-03-05T15:30+01:00",
            quote(text)
        )
    })
}
