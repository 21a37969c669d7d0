//! The JSON text of a document.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use crate::RouteError;
use crate::parse::shortened;

/// Without its revocation lists.
const DOCUMENT_BYTES_MAX: usize = 64 * 1024;
/// With them. A value of the store has up to 1 MiB, and the route history must hold the document too.
const WITH_LISTS_BYTES_MAX: usize = 960 * 1024;

/// A stored value without byte order mark and surrounding white space.
pub(crate) fn text(bytes: &[u8]) -> Result<&str, RouteError> {
    if bytes.len() > DOCUMENT_BYTES_MAX {
        check_long(bytes)?;
    }
    std::str::from_utf8(bytes).map(trimmed).map_err(|_| RouteError::NotText)
}

/// `text` without a leading byte order mark and surrounding white space. The store does not decode its values, so a route
/// keeps the mark of the file that it came from. So does a key or a user that a script has copied from a file.
pub(crate) fn trimmed(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

/// The JSON of a value that may be invalid or too long; null if there is none.
pub(crate) fn salvaged(bytes: &[u8]) -> Value {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    parse(trimmed(text)).unwrap_or_default()
}

fn check_long(bytes: &[u8]) -> Result<(), RouteError> {
    let document = salvaged(bytes);
    let pem = ["ca", "crl"].into_iter().filter_map(|name| document["client_tls"][name].as_str());
    let blocks = pem.flat_map(|pem| pem.split("-----BEGIN ")).filter(|block| block.starts_with("X509 CRL"));
    let rest = bytes.len().saturating_sub(blocks.map(|block| Value::from(block).to_string().len()).sum());
    if rest > DOCUMENT_BYTES_MAX {
        return Err(RouteError::TooLong { bytes: rest });
    }
    if bytes.len() > WITH_LISTS_BYTES_MAX {
        let fault = format!(
            "the route is {} bytes long with its revocation lists, more than {WITH_LISTS_BYTES_MAX}: give only the newest list \
             of each CA, without expired certificates",
            bytes.len()
        );
        return Err(RouteError::ClientTls { fault });
    }
    Ok(())
}

/// Refuses a field that is given twice: keeping the last one could drop a restriction.
pub(crate) fn parse(text: &str) -> Result<Value, RouteError> {
    match serde_json::from_str(text) {
        Ok(Unique(value)) => Ok(value),
        Err(error) => Err(RouteError::Document { fault: format!("invalid JSON: {error}") }),
    }
}

/// Refuses YAML, and JSON that is not an object or that follows a comment.
pub(crate) fn check_is_url(text: &str) -> Result<(), RouteError> {
    let first = text.split_whitespace().next().unwrap_or_default();
    if first == "---" || first.strip_suffix(':').and_then(crate::fields::get).is_some() {
        let fault = "it is YAML: write a JSON object, or put the route in a file for `roo apply`";
        return Err(RouteError::Document { fault: fault.to_owned() });
    }
    let is_list = text.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with(['"', '{', ']']));
    if is_list || text.starts_with(['"', '\'', '#']) || text.starts_with("/*") || text.starts_with("// ") {
        let fault = r#"write a URL without quotes, or a JSON object such as {"to": ["http://a:80"]} without comments"#;
        return Err(RouteError::Document { fault: fault.to_owned() });
    }
    Ok(())
}

struct Unique(Value);

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Unique, D::Error> {
        deserializer.deserialize_any(UniqueVisitor).map(Unique)
    }
}

struct UniqueVisitor;

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Unique(item)) = access.next_element()? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some((name, Unique(value))) = access.next_entry::<String, _>()? {
            if object.contains_key(&name) {
                return Err(A::Error::custom(format!("the field {:?} is given twice", shortened(&name))));
            }
            object.insert(name, value);
        }
        Ok(object.into())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::Route;

    #[test]
    fn errors_name_the_place_and_the_fix() {
        let deep = format!(r#"{{"to":{}}}"#, "[".repeat(30_000));
        for (text, expected) in [
            (r#"{"to":"http://a",}"#, "invalid JSON: trailing comma at line 1 column 18"),
            ("{\n  // shop\n  \"to\":\"http://a\"}", "key must be a string at line 2 column 3"),
            ("{'to':'http://a'}", "key must be a string"),
            (r#"{"to":"http://a" "source":"x"}"#, "expected `,` or `}`"),
            (r#"{"to":"http://a"} x"#, "trailing characters"),
            ("{\"to\":\"http://a\",\"tls\":{\"ca\":\"a\nb\"}}", "control character"),
            (r#"{"to":"http://a""#, "EOF while parsing"),
            (&deep, "recursion limit exceeded"),
            (r#"{"to":"http://a","to":"http://b"}"#, r#"the field "to" is given twice at line 1"#),
            (r#"{"source":"x"}"#, r#""to" is missing"#),
            (r#"{"to":[{"weight":1}]}"#, r#""to[0].url" is missing"#),
            (r#"{"to":["http://a",{"url":"http://b","weight":"5"}]}"#, r#"to[1].weight is "5": write a whole number"#),
            (r#"{"to":"http://a","tls":{"insecure":"yes"}}"#, r#"tls.insecure is "yes": write true or false"#),
            (r#"{"to":"http://a","tls":true}"#, "tls is true: write an object"),
            (
                r#"{"to":"http://a","tls":{"verify":1}}"#,
                r#""tls.verify" is not a known field. Did you mean tls.insecure?"#,
            ),
            (r#"{"to":"http://a","request_id":true}"#, r#"request_id is true: write "keep" or "replace""#),
            (r#"{"to":"http://a","client_tls":{"min_version":1.1}}"#, r#"min_version is 1.1: write "1.2" or "1.3""#),
            (r#"["http://a"]"#, "a JSON object such as"),
        ] {
            let message = Route::parse(text.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(expected), "{text:.80}: {message}");
        }
    }
}
