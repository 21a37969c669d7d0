//! Builds a JSON document from flags, by dotted field names.

use std::fmt;

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::error::Failure;
use crate::input::quote;

#[derive(Debug, Default)]
pub(crate) struct Fields(Value);

impl Fields {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_null()
    }

    /// Sets a field. A parent that is not an object, such as `true`, becomes one.
    pub(super) fn set(&mut self, name: &str, value: Value) {
        let mut field = &mut self.0;
        for part in name.split('.') {
            if !field.is_object() {
                *field = json!({});
            }
            field = &mut field[part];
        }
        *field = value;
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        name.split('.').try_fold(&self.0, |parent, part| parent.get(part))
    }

    pub(crate) fn option(&mut self, name: &str, value: &Option<impl Serialize>) {
        if let Some(value) = value {
            self.set(name, json!(value));
        }
    }

    pub(super) fn list(&mut self, name: &str, items: &[String]) {
        self.option(name, &Some(items).filter(|items| !items.is_empty()));
    }

    /// Sets an object with one value per name.
    pub(super) fn map(&mut self, name: &str, pairs: &[(String, String)]) -> Result<(), Failure> {
        let mut map = Map::new();
        for (key, value) in pairs {
            if map.insert(key.clone(), json!(value)).is_some() {
                return Err(Failure::Usage(format!("{} is given twice for `{name}`; give it once", quote(key))));
            }
        }
        self.option(name, &Some(map).filter(|map| !map.is_empty()));
        Ok(())
    }

    /// Sets an object with a list of values per name.
    pub(super) fn multimap(&mut self, name: &str, pairs: &[(String, String)]) {
        let values = |key: &String| pairs.iter().filter(|pair| pair.0 == *key).map(|pair| pair.1.as_str()).collect();
        let map: Map<String, Value> = pairs.iter().map(|(key, _)| (key.clone(), values(key))).collect();
        self.option(name, &Some(map).filter(|map| !map.is_empty()));
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Parses `Name: value` or `name=value`.
pub(super) fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once([':', '=']).ok_or("expected `Name: value` or `name=value`")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

/// Parses `name=value`, where the name may have colons, as that of a claim may.
pub(super) fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected `name=value`")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}
