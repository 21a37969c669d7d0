//! `/roo/v1/openapi.json`: the OpenAPI 3.1 document, assembled on first use from one YAML file per area, and from the
//! schemas of the types in [`schemas`].
//!
//! An area file has a `title`, `paths` and `components` as in OpenAPI, with these shorthands:
//!
//! | shorthand | expands to |
//! |---|---|
//! | `$ref: Name` | a reference to the component of that name, in any section |
//! | `json: SCHEMA` | `content` of type `application/json` |
//! | `required: all` | the names of all `properties` |
//! | `x-access: open`, `read`, `key`, `admin` or `export` | `security` and the responses 401 and 403 |
//! | `x-errors: {"400": [bad-query]}` | error responses with these codes; their body is the file's `errors`, or `Error` |
//! | `x-aliases: [PATH]` | copies of the path item |
//!
//! `intro` and `x-links: {WORDS: PAGE}` appear only in `docs/reference/api.md`, which `make api-reference` generates.

mod schemas;

use serde_json::{Map, Value, json};

pub(crate) use self::schemas::{Schemas, bodies};

/// The document with these area files, and the schemas that `add_schemas` adds.
pub(crate) fn assemble(areas: &[&str], add_schemas: fn(&mut Schemas)) -> Result<Value, String> {
    let parse = |text: &str| serde_saphyr::from_str::<Value>(text).map_err(|error| error.to_string());
    let mut document = parse(include_str!("document.yaml"))?;
    for area in areas {
        let area = parse(area)?;
        for (section, components) in entries(&area["components"]) {
            for (name, component) in entries(components) {
                document["components"][section][name] = component.clone();
            }
        }
        for (path, item) in entries(&area["paths"]) {
            let aliases = item["x-aliases"].as_array().into_iter().flatten().filter_map(Value::as_str);
            for (number, path) in std::iter::once(path.as_str()).chain(aliases).enumerate() {
                document["paths"][path] = path_item(&area, item, path, number);
            }
        }
    }
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    for (name, schema) in schemas::derived(add_schemas).chain(schemas::of_fields()) {
        let slot = &mut document["components"]["schemas"][&name];
        if !slot.is_null() && *slot != schema {
            return Err(format!("two different schemas have the name {name}"));
        }
        *slot = schema;
    }
    let components = document["components"].clone();
    expand(&mut document, &components);
    Ok(document)
}

/// The item of a path, or of its `alias`th alias.
fn path_item(area: &Value, item: &Value, path: &str, alias: usize) -> Value {
    let field = |(name, value): (&String, &Value)| match name.as_str() {
        "x-aliases" => None,
        "parameters" => path.contains('{').then(|| (name.clone(), value.clone())),
        _ => Some((name.clone(), operation(area, value.clone(), alias))),
    };
    Value::Object(entries(item).filter_map(field).collect())
}

fn operation(area: &Value, mut operation: Value, alias: usize) -> Value {
    let mut take = |name| operation.as_object_mut().and_then(|fields| fields.remove(name)).unwrap_or_default();
    let own_errors = take("x-errors");
    take("x-links");

    if alias > 0 {
        operation["operationId"] =
            format!("{}{}", operation["operationId"].as_str().unwrap_or_default(), alias + 1).into();
    }
    operation["tags"] = json!([area["title"]]);

    let access = operation["x-access"].clone();
    operation["security"] =
        if access == "open" { json!([]) } else { json!([{ "token": [access] }, { "session": [access] }]) };

    let refusals = match access.as_str() {
        Some("open") => json!({}),
        Some("read") => {
            json!({ "401": ["token-needed"], "403": ["wrong-token", "foreign-name", "from-a-page", "csrf"] })
        }
        _ => {
            json!({ "401": ["token-needed"], "403": ["wrong-token", "foreign-name", "from-a-page", "csrf", "not-allowed"] })
        }
    };
    let content =
        area.get("errors").cloned().unwrap_or_else(|| json!({ "application/json": { "schema": { "$ref": "Error" } } }));
    for (status, _) in entries(&refusals).chain(entries(&own_errors)) {
        let lists = [&refusals[status], &own_errors[status]].into_iter().filter_map(Value::as_array);
        let codes: Vec<&str> = lists.flatten().filter_map(Value::as_str).collect();
        let description = format!("`{}`", codes.join("`, `"));
        operation["responses"][status] = json!({ "description": description, "x-codes": codes, "content": content });
    }

    let other = "Any other error, such as 503 `no-leader` or 413 `too-large`.";
    operation["responses"]["default"] = json!({ "description": other, "content": content });
    operation
}

/// Replaces the shorthands `$ref`, `json` and `required`.
fn expand(value: &mut Value, components: &Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| expand(item, components)),
        Value::Object(fields) => {
            expand_fields(fields, components);
            fields.values_mut().for_each(|field| expand(field, components));
        }
        _ => {}
    }
}

fn expand_fields(fields: &mut Map<String, Value>, components: &Value) {
    if let Some(Value::String(name)) = fields.get_mut("$ref")
        && let Some((section, _)) = entries(components).find(|(_, section)| section.get(name.as_str()).is_some())
    {
        *name = format!("#/components/{section}/{name}");
    }
    // Both mean any value, but client generators do not read the boolean form.
    if let Some(items @ Value::Bool(true)) = fields.get_mut("items") {
        *items = json!({});
    }
    if let Some(schema) = fields.remove("json") {
        fields.entry("content").or_insert(Value::Null)["application/json"] = json!({ "schema": schema });
    }
    if fields.get("required").is_some_and(|required| required == "all") {
        let names = fields.get("properties").into_iter().flat_map(entries).map(|(name, _)| name.clone()).collect();
        fields.insert("required".to_owned(), names);
    }
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
