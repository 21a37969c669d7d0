//! `buffer` and `interim_responses`. They are read per request, which is free for a route without recent fields.

use super::RouteDocument;
use super::parsed::Parsed;

const BYTES_MAX: u64 = 1 << 30;

/// Which bodies of one direction are buffered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Buffering {
    Off,
    /// The default.
    Small,
    /// All, up to this many bytes.
    UpTo(u64),
}

impl RouteDocument {
    pub(crate) fn request_buffering(&self) -> Buffering {
        self.extension
            .at("buffer")
            .map_or(Buffering::Small, |buffer| buffering(buffer, "request", self.request_buffer_max()))
    }

    /// The largest request body that is read whole.
    pub(crate) fn request_buffer_max(&self) -> u64 {
        let configured = self.extension.at("buffer").and_then(|buffer| buffer.get("max"));
        configured.or(self.settings().max_body_bytes).unwrap_or(BYTES_MAX)
    }

    pub(crate) fn response_buffering(&self) -> Buffering {
        self.extension.at("buffer").map_or(Buffering::Small, |buffer| buffering(buffer, "response", BYTES_MAX))
    }

    /// Whether HTTP/1.1 clients get 1xx responses other than 100.
    #[inline]
    pub(crate) fn passes_interim_responses(&self) -> bool {
        self.extension.at("interim_responses").is_some_and(Parsed::is_on)
    }
}

/// Naming one direction leaves the other at its default.
fn buffering(buffer: &Parsed, direction: &str, default_max: u64) -> Buffering {
    let names_a_direction = !buffer["request"].is_unset() || !buffer["response"].is_unset();
    match if names_a_direction { &buffer[direction] } else { buffer } {
        Parsed::Unset => Buffering::Small,
        value if value.is_on() => Buffering::UpTo(buffer.get("max").unwrap_or(default_max)),
        _ => Buffering::Off,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::Buffering::{Off, Small, UpTo};
    use super::*;

    #[test]
    fn each_spelling_survives_the_store() {
        for (buffer, expected) in [
            ("true", (UpTo(BYTES_MAX), UpTo(BYTES_MAX))),
            ("false", (Off, Off)),
            (r#"{"max": 9}"#, (UpTo(9), UpTo(9))),
            (r#"{"response": false}"#, (Small, Off)),
            (r#"{"request": true}, "max_body_bytes": 7"#, (UpTo(7), Small)),
        ] {
            let route: RouteDocument = format!(r#"{{"to": "http://app:80", "buffer": {buffer}}}"#).parse().unwrap();
            let route: RouteDocument = route.to_json().parse().unwrap();
            assert_eq!((route.request_buffering(), route.response_buffering()), expected, "{buffer}");
            assert_eq!(route.feature_level(), 4);
        }
    }
}
