//! Fields that a later release has appended to the very end of a file.
//!
//! A file that an earlier release has written ends before such a field.

use serde::{Deserialize, Deserializer};

/// For `deserialize_with`: the default value if the input ends before the field.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Ok(T::deserialize(input).unwrap_or_default())
}
