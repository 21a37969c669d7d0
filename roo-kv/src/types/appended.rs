//! Fields that a later release has appended to the very end of a message or a file.
//!
//! postcard ignores bytes after the last field that it knows, so earlier releases still read such a message.

use serde::{Deserialize, Deserializer};

/// For `deserialize_with`: the default value if the input ends before the field.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Ok(T::deserialize(input).unwrap_or_default())
}
