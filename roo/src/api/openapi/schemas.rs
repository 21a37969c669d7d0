//! The schemas of the document that are derived from Rust types.

use roo_route::fields;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::model;

/// The generators of the schemas of request and response bodies.
pub(crate) struct Schemas {
    pub(crate) requests: SchemaGenerator,
    pub(crate) responses: SchemaGenerator,
}

/// A function that adds the schemas of these types, and of the types that they contain.
macro_rules! bodies {
    (requests: [$($request:ty),* $(,)?], responses: [$($response:ty),* $(,)?] $(,)?) => {
        |schemas: &mut $crate::api::openapi::Schemas| {
            $(schemas.requests.subschema_for::<$request>();)*
            $(schemas.responses.subschema_for::<$response>();)*
        }
    };
}
pub(crate) use bodies;

/// Each schema with the name of its type. A type that is in requests and in responses appears twice.
pub(super) fn derived(add: fn(&mut Schemas)) -> impl Iterator<Item = (String, Value)> {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(drop_number_format));
    let requests = settings.clone().for_deserialize().into_generator();
    let responses = settings.for_serialize().with_transform(RecursiveTransform(as_sent)).into_generator();
    let mut all = Schemas { requests, responses };
    let add_shared = bodies! { requests: [], responses: [model::Done, model::Error, model::Written] };
    add_shared(&mut all);
    add(&mut all);
    all.requests.take_definitions(true).into_iter().chain(all.responses.take_definitions(true))
}

/// The schemas that come from the table of route fields.
pub(super) fn of_fields() -> Map<String, Value> {
    let mut schemas = fields::schemas();
    for (name, path) in [("Ejection", "ejection"), ("Maintenance", "maintenance")] {
        schemas.extend(fields::get(path).map(|field| (name.to_owned(), field.schema())));
    }
    let optional = json!({ "oneOf": [{ "$ref": "RouteDocument" }, { "type": "null" }] });
    schemas.insert("OptionalRouteDocument".to_owned(), optional);
    schemas
}

/// OpenAPI has no formats such as `uint64`.
fn drop_number_format(schema: &mut Schema) {
    if schema.get("format").and_then(Value::as_str).is_some_and(|format| format.starts_with("uint")) {
        schema.remove("format");
    }
}

/// In a response, an optional field is absent instead of null, and defaults only serve the CLI.
fn as_sent(schema: &mut Schema) {
    schema.remove("default");
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (name, field) in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
        if let Some(field) = field.as_object_mut()
            && field.remove("x-nullable").is_none()
            && !required.contains(&json!(name))
        {
            drop_null(field);
        }
    }
}

fn drop_null(field: &mut Map<String, Value>) {
    if let Some(Value::Array(types)) = field.get("type")
        && let [only, null] = &types[..]
        && null == "null"
    {
        field.insert("type".to_owned(), only.clone());
    } else if let Some(Value::Array(choices)) = field.get("anyOf")
        && let [Value::Object(only), null] = &choices[..]
        && null["type"] == "null"
    {
        field.extend(only.clone());
        field.remove("anyOf");
    }
}
