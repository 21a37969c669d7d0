//! Durations: `30s`, `1m30s`, `1.5s`, `2d`.

use std::time::Duration;

use super::{scaled, shortened, split_number};

/// Parses one or more pairs of a decimal number and a unit, as Go does, or a bare number of seconds.
///
/// The units are `ns`, `us`, `ms`, `s`, `m`, `h`, `d` and `w`, or their English names. Case and spaces are ignored.
///
/// # Errors
///
/// If `text` is not a duration, or is too large for a [`Duration`].
pub fn duration(text: &str) -> Result<Duration, DurationError> {
    let nanos = nanoseconds(text.trim()).ok_or_else(|| DurationError::Invalid { text: shortened(text) })?;
    let second = u128::from(SECOND);
    let seconds = u64::try_from(nanos / second).map_err(|_| DurationError::TooLarge { text: shortened(text) })?;
    Ok(Duration::new(seconds, (nanos % second) as u32))
}

/// Why a text is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// Not numbers with known units.
    #[error("invalid duration `{}`: expected a value such as 30s, 500ms, 1m30s or 2d", text.escape_debug())]
    Invalid {
        /// The value as found.
        text: String,
    },
    /// More seconds than 64 bits hold.
    #[error("the duration `{}` is out of range: use a smaller value", text.escape_debug())]
    TooLarge {
        /// The value as found.
        text: String,
    },
}

const SECOND: u64 = 1_000_000_000;

fn nanoseconds(text: &str) -> Option<u128> {
    if let (seconds, "") = split_number(text) {
        return scaled(seconds, SECOND);
    }
    let (mut rest, mut sum) = (text, 0u128);
    while !rest.is_empty() {
        let (number, after) = split_number(rest);
        let after = after.trim_start();
        let (name, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        sum = sum.saturating_add(scaled(number, unit(name)?)?);
        rest = after.trim_start();
    }
    Some(sum)
}

/// Nanoseconds in a unit.
fn unit(name: &str) -> Option<u64> {
    // systemd and others read a capital M as months.
    if name == "M" {
        return None;
    }
    Some(match name.to_ascii_lowercase().as_str() {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" | "msec" | "millisecond" | "milliseconds" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND,
        "d" | "day" | "days" => 86_400 * SECOND,
        "w" | "week" | "weeks" => 604_800 * SECOND,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn common_forms_are_parsed() {
        for (text, millis) in [
            ("30", 30_000),
            ("0", 0),
            ("0.25", 250),
            ("500ms", 500),
            ("1.5s", 1_500),
            (".5s", 500),
            ("5.s", 5_000),
            ("1m30s", 90_000),
            ("1h 30m", 5_400_000),
            ("1h0m0.1s", 3_600_100),
            ("2d", 172_800_000),
            ("1.5d", 129_600_000),
            ("1w", 604_800_000),
            (" 30 S\r\n", 30_000),
            ("5 minutes", 300_000),
            ("2000\u{b5}s", 2),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused_with_examples() {
        for text in ["", " ", "s", ".", "soon", "-1s", "1m30", "1.2.3s", "1,5s", "1e3", "1y", "1M", "1 2s", "1s!"] {
            assert_eq!(duration(text), Err(DurationError::Invalid { text: text.into() }));
        }
        assert!(matches!(duration(&format!("{}d", "9".repeat(60))), Err(DurationError::TooLarge { .. })));
        let message = duration("\u{1b}x").expect_err("not a duration").to_string();
        assert!(message.contains(r"`\u{1b}x`") && message.contains("1m30s"), "{message}");
    }

    proptest! {
        #[test]
        fn debug_output_of_a_duration_is_parsed_exactly(seconds in 0u64..1 << 40, nanos in 0u32..1_000_000_000) {
            for expected in [Duration::new(seconds, nanos), Duration::new(0, nanos)] {
                prop_assert_eq!(duration(&format!("{expected:?}")), Ok(expected));
            }
        }
    }
}
