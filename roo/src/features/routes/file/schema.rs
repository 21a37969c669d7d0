//! The JSON Schema of a route file, for editors. It is derived from the field table.

use roo_route::fields;
use serde_json::{Value, json};

pub(crate) fn schema() -> Value {
    let mut definitions = Value::Object(fields::schemas());
    if let Some(route) = definitions["RouteDocument"].as_object_mut() {
        route.remove("description");
    }
    adapt(&mut definitions);
    let section = |description: &str, entry: Value| json!({ "description": description, "type": ["object", "null"], "additionalProperties": entry });
    let route = json!({ "anyOf": [
        { "$ref": "#/definitions/RouteDocument" },
        { "$ref": "#/definitions/RouteDocument/properties/to" },
    ] });
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Roo route file",
        "type": "object",
        "properties": {
            "$schema": { "type": "string" },
            "routes": section("Routes by rule, such as shop.example/api", route),
            "policies": section("Named policies by name", json!({ "$ref": "#/definitions/PolicyDocument" })),
        },
        "patternProperties": { "^x-": true },
        "additionalProperties": false,
        "definitions": definitions,
    })
}

/// Moves the references, refuses unknown fields, and allows what [`typed`](super::typed) converts.
fn adapt(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(adapt),
        Value::Object(members) => {
            members.values_mut().for_each(adapt);
            if let Some(Value::String(target)) = members.get_mut("$ref") {
                *target = target.replace("#/components/schemas/", "#/definitions/");
            }
            if members.contains_key("properties") {
                members.insert("additionalProperties".to_owned(), false.into());
            }
            if let Some(Value::Array(words)) = members.get_mut("enum") {
                let numbers: Vec<f64> = words.iter().filter_map(|word| word.as_str()?.parse().ok()).collect();
                words.extend(numbers.into_iter().map(Value::from));
            }
            if let Some(entry) = members.get_mut("additionalProperties").filter(|entry| entry.is_object()) {
                *entry = json!({ "anyOf": [entry.take(), { "type": ["number", "boolean"] }] });
            }
        }
        _ => {}
    }
}
