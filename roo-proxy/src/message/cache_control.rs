//! The directives of `Cache-Control` and of similar headers.

/// The directives in one value of the header.
pub(crate) fn split_outside_quotes(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    // Unbalanced quotes must not hide a `private`.
    let has_pairs = value.iter().filter(|byte| **byte == b'"').count().is_multiple_of(2);
    let mut is_quoted = false;
    let parts = value.split(move |byte| {
        is_quoted ^= has_pairs && *byte == b'"';
        !is_quoted && b",;".contains(byte)
    });
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

/// Whether the directive has this name, with or without a value, as `Max-Age=60` has `max-age`.
pub(crate) fn is_named(directive: &[u8], name: &str) -> bool {
    let own = directive.split(|byte| *byte == b'=').next().unwrap_or_default();
    own.trim_ascii().eq_ignore_ascii_case(name.as_bytes())
}
