//! Parsers for values that people type: durations, sizes and PEM bundles. Flags, files, labels and the API all use these.
//! For a name that is not known, [`suggest`] finds what was meant.

mod anchors;
mod duration;
mod pem;
pub mod revocation_list;
mod size;
pub mod suggest;

pub use anchors::{TrustError, anchors};
pub use duration::{DurationError, duration};
pub use pem::revocation_lists;
pub use pem::{PemBundle, PemError, revocation_lists_pem};
pub use size::{SizeError, size};

/// The start of a refused value, short enough for an error message.
pub fn shortened(text: &str) -> String {
    text.chars().take(200).collect()
}

/// Splits `text` after its leading digits and decimal points.
fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()))
}

/// A decimal `number` times `unit`, rounded down and saturating. `None` if it is not a number.
fn scaled(number: &str, unit: u64) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let unit = u128::from(unit);
    let digit = |byte: u8| u128::from(byte - b'0');
    let whole = whole.bytes().fold(0u128, |sum, byte| sum.saturating_mul(10).saturating_add(digit(byte)));
    let fraction = fraction.bytes().rev().fold(0, |sum, byte| (sum + digit(byte) * unit) / 10);
    Some(whole.saturating_mul(unit).saturating_add(fraction))
}
