//! Sizes in bytes: `65536`, `64k`, `512MB`, `1GiB`.

use super::{scaled, shortened, split_number};

/// Parses a number of bytes with an optional unit: `k`, `m`, `g` or `t`, followed by nothing, `b`, `i` or `ib`.
///
/// All units are powers of 1024, as in Docker's `--memory` and in nginx. Case and spaces are ignored.
///
/// # Errors
///
/// If `text` is not a size, or is too large for 64 bits.
pub fn size(text: &str) -> Result<u64, SizeError> {
    let bytes = bytes(text.trim()).ok_or_else(|| SizeError::Invalid { text: shortened(text) })?;
    u64::try_from(bytes).map_err(|_| SizeError::TooLarge { text: shortened(text) })
}

/// Why a text is not a size.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    /// Not a number with a known unit.
    #[error("invalid size `{}`: expected a value such as 65536, 64k, 512MB or 1GiB", text.escape_debug())]
    Invalid {
        /// The value as found.
        text: String,
    },
    /// More bytes than 64 bits hold.
    #[error("the size `{}` is out of range: use a smaller value", text.escape_debug())]
    TooLarge {
        /// The value as found.
        text: String,
    },
}

fn bytes(text: &str) -> Option<u128> {
    let (number, unit) = split_number(text.strip_prefix('+').unwrap_or(text));
    let shift = match unit.trim_start().to_ascii_lowercase().as_str() {
        // In `65.536` the point may separate thousands.
        "" | "b" | "byte" | "bytes" if !number.contains('.') => 0,
        "k" | "kb" | "ki" | "kib" => 10,
        "m" | "mb" | "mi" | "mib" => 20,
        "g" | "gb" | "gi" | "gib" => 30,
        "t" | "tb" | "ti" | "tib" => 40,
        _ => return None,
    };
    scaled(number, 1 << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_forms_are_parsed() {
        for (text, bytes) in [
            ("0", 0),
            ("65536", 65_536),
            ("+1024", 1_024),
            ("100B", 100),
            ("64k", 64 << 10),
            ("64 KiB\n", 64 << 10),
            ("512MB", 512 << 20),
            ("512Mi", 512 << 20),
            ("1GiB", 1 << 30),
            ("1.5g", 3 << 29),
            ("2T", 2 << 40),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", "k", "-1", "65.536", "1,5G", "1e6", "12x", "1G1M", "lots"] {
            assert_eq!(size(text), Err(SizeError::Invalid { text: text.into() }));
        }
        assert!(matches!(size("18446744073709551616"), Err(SizeError::TooLarge { .. })));
        assert!(matches!(size("99999999999T"), Err(SizeError::TooLarge { .. })));
    }
}
