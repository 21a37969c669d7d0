//! `buffer`: which bodies Roo reads ahead of their receiver.

use crate::view::view;
use crate::{Route, Switch};

const BYTES_MAX: u64 = 1 << 30;

/// The fields under `buffer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Buffer {
    request: Option<bool>,
    response: Option<bool>,
    max: Option<u64>,
}

view!(Buffer { request, response, max });

/// Which bodies of one direction are buffered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Buffering {
    /// None.
    Off,
    /// The default.
    Small,
    /// All, up to this many bytes.
    UpTo(u64),
}

impl Route {
    /// Which request bodies are buffered.
    #[inline]
    pub fn request_buffering(&self) -> Buffering {
        buffering(&self.settings().buffer, |buffer| buffer.request, || self.request_buffer_max())
    }

    /// The largest request body that is read whole.
    pub fn request_buffer_max(&self) -> u64 {
        let settings = self.settings();
        settings.buffer.on().and_then(|buffer| buffer.max).or(settings.max_body_bytes).unwrap_or(BYTES_MAX)
    }

    /// Which response bodies are buffered.
    #[inline]
    pub fn response_buffering(&self) -> Buffering {
        buffering(&self.settings().buffer, |buffer| buffer.response, || BYTES_MAX)
    }
}

fn buffering(
    switch: &Switch<Buffer>,
    direction: impl Fn(&Buffer) -> Option<bool>,
    default_max: impl Fn() -> u64,
) -> Buffering {
    let buffer = match switch {
        Switch::Unset => return Buffering::Small,
        Switch::Off => return Buffering::Off,
        Switch::On(buffer) => buffer,
    };

    // `{"request": true}` leaves responses at their default, whereas `{"max": "1MB"}` is for both directions.
    let names_a_direction = buffer.request.is_some() || buffer.response.is_some();
    match direction(buffer) {
        None if names_a_direction => Buffering::Small,
        Some(false) => Buffering::Off,
        None | Some(true) => Buffering::UpTo(buffer.max.unwrap_or_else(default_max)),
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
            let route: Route = format!(r#"{{"to": "http://app:80", "buffer": {buffer}}}"#).parse().unwrap();
            let route: Route = route.to_json().parse().unwrap();
            assert_eq!((route.request_buffering(), route.response_buffering()), expected, "{buffer}");
        }
    }
}
