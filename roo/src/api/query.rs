//! What several calls take behind `?`.

use roo_kv::ReadLevel;
use serde::{Deserialize, Deserializer};

use crate::input::{boolean, json, quote};

/// `level=linearizable|leader|stale`.
#[derive(Debug, Default, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LevelName {
    #[default]
    Linearizable,
    Leader,
    Stale,
}

impl From<LevelName> for ReadLevel {
    fn from(name: LevelName) -> Self {
        match name {
            LevelName::Linearizable => Self::Linearizable,
            LevelName::Leader => Self::Leader,
            LevelName::Stale => Self::Stale,
        }
    }
}

/// `name=1` or `name=true`; without the name it is off.
pub(crate) fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        "" => Ok(true),
        text => boolean(text).map_err(serde::de::Error::custom),
    }
}

/// `text` is axum's prefix, the parameter if it is known, and the message of serde or of a standard parser.
pub(super) fn explain(text: &str) -> String {
    let text = text.split_once("query string: ").map_or(text, |(_, rest)| rest);
    let Some((name, message)) = text.split_once(": ").filter(|(name, _)| !name.contains(' ')) else {
        return format!("invalid query: {}", json::reword(text));
    };
    let problem = if ["invalid digit", "cannot parse integer"].iter().any(|start| message.starts_with(start)) {
        "expected a whole number of 0 or more".to_owned()
    } else if message.starts_with("number too") {
        "the number is too large".to_owned()
    } else if message.starts_with("provided string was not") {
        "expected true or false".to_owned()
    } else {
        json::reword(message)
    };
    format!("invalid query parameter {}: {problem}", quote(name))
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::*;

    #[derive(Debug, Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Sample {
        limit: u8,
        level: LevelName,
        #[serde(deserialize_with = "flag")]
        keys: bool,
    }

    fn parse(query: &str) -> Result<Sample, String> {
        let uri = format!("/?{query}").parse().expect("a URI");
        Query::try_from_uri(&uri).map(|Query(sample)| sample).map_err(|rejection| explain(&rejection.body_text()))
    }

    #[test]
    fn a_flag_takes_every_boolean() {
        for (query, expected) in [("keys", true), ("keys=True", true), ("keys=yes", true), ("keys=off", false)] {
            assert_eq!(parse(query).map(|sample| sample.keys), Ok(expected), "{query}");
        }
    }

    #[test]
    fn errors_name_the_parameter_and_the_fix() {
        for (query, expected) in [
            ("limit=ten", "invalid query parameter `limit`: expected a whole number of 0 or more"),
            ("limit=999", "invalid query parameter `limit`: the number is too large"),
            ("level=stael", "invalid query parameter `level`: unknown value `stael`; did you mean `stale`?"),
            ("keys=2", "invalid query parameter `keys`: invalid value `2`: expected true or false"),
            ("limti=1", "invalid query parameter `limti`: unknown field `limti`; did you mean `limit`?"),
            ("limit=1&limit=2", "invalid query: duplicate field `limit`"),
        ] {
            let error = parse(query).expect_err(query);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
