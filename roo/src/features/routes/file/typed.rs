//! Gives single values the type of their field. In YAML, variables and arguments, `1.3` and `on` have none of their own.

use roo_route::fields::{self, Field, Kind};
use serde_json::Value;

/// Converts what is in `value`. What does not fit its field stays, for the parser to refuse.
pub(crate) fn convert(field: Option<&'static Field>, value: &mut Value) {
    let Some(field) = field else { return };
    match (field.kind(), &mut *value) {
        (_, Value::Array(items)) => items.iter_mut().for_each(|item| convert(Some(field), item)),
        (kind, Value::Object(members)) => {
            for (name, member) in members {
                let child = match kind {
                    Kind::Destinations if name == "weight" => fields::get("weight"),
                    Kind::Matches => fields::get("match").and_then(|parent| parent.child(name)),
                    Kind::Map | Kind::MultiMap => Some(field),
                    _ => field.child(name),
                };
                convert(child, member);
            }
        }
        (Kind::Number { .. }, Value::String(text)) => {
            if let Ok(number) = text.trim().trim_end_matches(".0").parse::<i64>() {
                *value = number.into();
            }
        }
        (Kind::Flag | Kind::Switch | Kind::FlagOrText, Value::String(text)) => {
            if let Some(flag) = roo_docker::parse_bool(text) {
                *value = flag.into();
            }
        }
        (Kind::Map | Kind::MultiMap, Value::Bool(flag)) => *value = flag.to_string().into(),
        _ => {}
    }
}
