//! Password hashes and keys in the JSON of a route or a named policy: how they are redacted, and put back.

use std::collections::HashMap;

use roo_proxy::RouteDocument;
use roo_proxy::fields::{self, Field, Kind};
use roo_proxy::policy::visit_secrets;
use serde_json::Value;

/// Stands in for a secret.
const PLACEHOLDER: &str = "<redacted>";

/// A placeholder for which the stored document has no secret.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` stands for a stored secret, but there is none; write the password hash or the key itself")]
pub(crate) struct NotStored(String);

/// Replaces each secret of a canonical document with a placeholder, and returns the secrets. User names stay.
pub(crate) fn redact(document: &mut Value) -> Vec<String> {
    let mut secrets = Vec::new();
    for field in secret_fields() {
        visit(document, field, |text| {
            let placeholder = placeholder(field, text);
            secrets.push(std::mem::replace(text, placeholder));
        });
    }
    secrets
}

fn secret_fields() -> impl Iterator<Item = &'static Field> {
    fields::all().iter().filter(|field| field.is_secret())
}

fn placeholder(field: &Field, secret: &str) -> String {
    match secret.split_once(':') {
        Some((user, _)) if field.kind() == Kind::Users => format!("{user}:{PLACEHOLDER}"),
        _ => PLACEHOLDER.to_owned(),
    }
}

/// As [`visit_secrets`], for one field.
fn visit(document: &mut Value, field: &Field, mut visit: impl FnMut(&mut String)) {
    let mut open: Vec<_> =
        field.path().split('.').try_fold(document, |value, name| value.get_mut(name)).into_iter().collect();
    while let Some(value) = open.pop() {
        match value {
            Value::String(text) => visit(text),
            Value::Array(items) => open.extend(items.iter_mut().rev()),
            Value::Object(members) => open.extend(members.values_mut().rev()),
            _ => {}
        }
    }
}

/// `document` without its secrets.
pub(crate) fn redacted(mut document: Value) -> Value {
    redact(&mut document);
    document
}

/// The inverse of [`redact`].
pub(crate) fn restore(document: &mut Value, secrets: Vec<String>) {
    let mut secrets = secrets.into_iter();
    visit_secrets(document, |text: &mut String| *text = secrets.next().unwrap_or_default());
}

/// The document in `value`, if it has a placeholder: it was read without its secrets and is being written back.
pub(crate) fn with_placeholders(value: &[u8]) -> Option<Value> {
    let mut document = RouteDocument::unchecked_json(value).ok()?;
    let mut found = false;
    visit_secrets(&mut document, |text: &mut String| found |= text.ends_with(PLACEHOLDER));
    found.then_some(document)
}

/// The fields of `document` that have a placeholder.
pub(crate) fn fields_with_placeholders(document: &mut Value) -> Vec<&'static Field> {
    let has_placeholder = |field: &&Field| {
        let mut found = false;
        visit(document, field, |text| found |= text.ends_with(PLACEHOLDER));
        found
    };
    secret_fields().filter(has_placeholder).collect()
}

/// Replaces the placeholders in `document` with the secrets that they stand for in the same field of `stored`.
pub(crate) fn fill(document: &mut Value, mut stored: Value) -> Result<(), NotStored> {
    let mut outcome = Ok(());
    for field in secret_fields() {
        let mut secrets = HashMap::new();
        visit(&mut stored, field, |secret| drop(secrets.insert(placeholder(field, secret), secret.clone())));
        visit(document, field, |text| match secrets.remove(text.as_str()) {
            Some(secret) => *text = secret,
            None if text.ends_with(PLACEHOLDER) => outcome = Err(NotStored(text.chars().take(200).collect())),
            None => {}
        });
    }
    outcome
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stored() -> Value {
        json!({ "auth": { "basic": ["ann:hash-a", "bob:hash-b"], "jwt": { "key": "left:right" } } })
    }

    #[test]
    fn redaction_keeps_user_names_and_can_be_undone() {
        let mut document = stored();
        let secrets = redact(&mut document);
        let auth = json!({ "basic": ["ann:<redacted>", "bob:<redacted>"], "jwt": { "key": "<redacted>" } });
        assert_eq!(document["auth"], auth);
        restore(&mut document, secrets);
        assert_eq!(document, stored());
    }

    #[test]
    fn a_placeholder_gets_the_secret_of_the_same_user_only() {
        // Go's JSON encoder escapes angle brackets.
        let edited = br#"{"auth": {"basic": ["cy:hash-c", "bob:\u003credacted\u003e"], "jwt": {"key": "<redacted>"}}}"#;
        let mut document = with_placeholders(edited).expect("it has placeholders");
        fill(&mut document, stored()).expect("all are stored");
        assert_eq!(document["auth"], json!({ "basic": ["cy:hash-c", "bob:hash-b"], "jwt": { "key": "left:right" } }));
        assert!(fill(&mut json!({ "auth": { "basic": ["cy:<redacted>"] } }), stored()).is_err());
        assert_eq!(with_placeholders(stored().to_string().as_bytes()), None);
    }

    #[test]
    fn a_placeholder_holds_only_in_its_own_field() {
        for mut moved in
            [json!({ "auth": { "basic": ["<redacted>"] } }), json!({ "auth": { "jwt": { "key": "ann:<redacted>" } } })]
        {
            assert!(fill(&mut moved, stored()).is_err(), "{moved}");
        }
    }
}
